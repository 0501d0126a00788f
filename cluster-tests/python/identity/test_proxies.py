"""The manual's recipes for nginx and HAProxy, run as they stand there, with this machine's addresses."""

import re
import socket
import ssl

from logins import certificate
from world import ROOT, ROOT_KEYS, error, policy, server, until


def recipe(world, language):
    """The proxy's configuration, and that of the node."""
    manual = (ROOT / "docs/operations/proxies.md").read_text()
    node, proxy = re.search(rf"```toml\n([^`]*)```\s*```{language}\n([^`]*)```", manual).groups()
    chain, key = certificate(world.folder)
    proxy = re.sub(r".*n[23]\.example\.net.*\n", "", proxy)
    for old, new in {
        "n1.example.net:9000": world.url(2).removeprefix("http://"),
        "listen 443": f"listen 127.0.0.1:{world.port + 22}",
        "bind :443": f"bind 127.0.0.1:{world.port + 22}",
        "/etc/ssl/s3/chain.pem": chain,
        "/etc/ssl/s3/key.pem": key,
        "/etc/ssl/s3/chain-and-key.pem": world.file("both.pem", chain.read_text() + key.read_text()),
    }.items():
        proxy = proxy.replace(old, str(new))
    return proxy, node.replace("10.0.5.0/28", "127.0.0.1")


def nginx(world, text):
    temporary = "".join(
        f"{kind}_temp_path {world.folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    config = "daemon off; master_process off; "
    config += f"pid {world.folder}/nginx.pid; events {{}} http {{ access_log off; {temporary} {text} }}"
    command = ["nginx", "-e", "stderr", "-c", world.file("nginx.conf", config)]
    return server(command, world.port + 22, world.folder / "nginx.log")


def public_read(world, bucket, source, claimed):
    """The status of an anonymous read from this loopback address, which claims to be another; None if no node is up."""
    trust = ssl.create_default_context(cafile=certificate(world.folder)[0])
    plain = socket.create_connection(("127.0.0.1", world.port + 22), source_address=(source, 0))
    with trust.wrap_socket(plain, server_hostname="127.0.0.1") as stream:
        stream.sendall(f"GET /{bucket}/a/key HTTP/1.1\r\nHost: s3\r\nX-Forwarded-For: {claimed}\r\n\r\n".encode())
        return int(answer.split()[1]) if (answer := stream.recv(4096)) else None


def check_recipe(world, bucket):
    world.bucket(bucket)
    insecure = {"Principal": "*", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
    office = {"Principal": "*", "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.7"}}}
    rules = policy(("Deny", "s3:*", f"{bucket}/*", insecure), ("Allow", "s3:GetObject", f"{bucket}/*", office))
    world.s3().put_bucket_policy(Bucket=bucket, Policy=rules)
    until("the node to serve", lambda: public_read(world, bucket, "127.0.0.7", "127.0.0.8") == 200)
    assert public_read(world, bucket, "127.0.0.8", "127.0.0.7") == 403
    s3 = world.s3(url=f"https://127.0.0.1:{world.port + 22}", verify=str(certificate(world.folder)[0]))
    key, body = "a b+c//%41/../é", bytes(3 << 20)
    s3.put_object(Bucket=bucket, Key=key, Body=body, Metadata={"with_underscore": "x"})
    assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
    assert s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["Location"].startswith("https://")
    assert error(world.s3().get_object, Bucket=bucket, Key="a/key") == "AccessDenied"


def behind_nginx(world):
    text, settings = recipe(world, "nginx")
    plain = re.sub(r".*ssl_certificate.*\n", "", text).replace(" ssl;", ";")
    for trusted in (False, True):
        if trusted:
            world.restart(2, settings)
        with nginx(world, plain):
            world.refused("without a proxy", "user", "list", keys=ROOT_KEYS, url=f"http://127.0.0.1:{world.port + 22}")
    with nginx(world, text):
        check_recipe(world, "nginx")


def behind_haproxy(world):
    text, settings = recipe(world, "haproxy")
    world.restart(2, settings)
    with server(
        ["haproxy", "-db", "-f", world.file("haproxy.cfg", text)], world.port + 22, world.folder / "haproxy.log"
    ):
        check_recipe(world, "haproxy")
    world.restart(2, "")


PARTS = [behind_nginx, behind_haproxy]
