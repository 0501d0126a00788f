"""The manual's recipes for nginx and HAProxy, run as they stand there, with this machine's addresses."""

import re
import socket
import ssl

import pytest

from harness import ROOT
from harness.processes import server
from harness.s3 import ROOT_KEYS, error, policy
from harness.tls import certificate
from harness.tools import tool
from harness.wait import until
from identity.nginx import nginx


@pytest.fixture
def cluster(new_cluster):
    """These tests change the settings of a node, so each has its own cluster."""
    return new_cluster()


def recipe(cluster, port, language):
    """The proxy's configuration, and that of the node."""
    manual = (ROOT / "docs/operations/proxies.md").read_text()
    node, proxy = re.search(rf"```toml\n([^`]*)```\s*```{language}\n([^`]*)```", manual).groups()
    chain, key = certificate(cluster.folder)
    proxy = re.sub(r".*n[23]\.example\.net.*\n", "", proxy)
    for old, new in {
        "n1.example.net:9000": cluster.url(2).removeprefix("http://"),
        "listen 443": f"listen 127.0.0.1:{port}",
        "bind :443": f"bind 127.0.0.1:{port}",
        "/etc/ssl/s3/chain.pem": chain,
        "/etc/ssl/s3/key.pem": key,
        "/etc/ssl/s3/chain-and-key.pem": cluster.file("both.pem", chain.read_text() + key.read_text()),
    }.items():
        proxy = proxy.replace(old, str(new))
    return proxy, node.replace("10.0.5.0/28", "127.0.0.1")


def public_read(cluster, port, bucket, source, claimed):
    """The status of an anonymous read from this loopback address, which claims to be another; None if no node is up."""
    trust = ssl.create_default_context(cafile=certificate(cluster.folder)[0])
    plain = socket.create_connection(("127.0.0.1", port), source_address=(source, 0))
    with trust.wrap_socket(plain, server_hostname="127.0.0.1") as stream:
        stream.sendall(f"GET /{bucket}/a/key HTTP/1.1\r\nHost: s3\r\nX-Forwarded-For: {claimed}\r\n\r\n".encode())
        return int(answer.split()[1]) if (answer := stream.recv(4096)) else None


def check_recipe(cluster, port, bucket):
    cluster.bucket(bucket)
    insecure = {"Principal": "*", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
    office = {"Principal": "*", "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.7"}}}
    rules = policy(("Deny", "s3:*", f"{bucket}/*", insecure), ("Allow", "s3:GetObject", f"{bucket}/*", office))
    cluster.s3().put_bucket_policy(Bucket=bucket, Policy=rules)
    until("the node to serve", lambda: public_read(cluster, port, bucket, "127.0.0.7", "127.0.0.8"), equals=200)
    assert public_read(cluster, port, bucket, "127.0.0.8", "127.0.0.7") == 403
    s3 = cluster.s3(url=f"https://127.0.0.1:{port}", verify=str(certificate(cluster.folder)[0]))
    key, body = "a b+c//%41/../é", bytes(3 << 20)
    s3.put_object(Bucket=bucket, Key=key, Body=body, Metadata={"with_underscore": "x"})
    assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
    assert s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["Location"].startswith("https://")
    assert error(cluster.s3().get_object, Bucket=bucket, Key="a/key") == "AccessDenied"


def test_behind_nginx(cluster):
    port = cluster.free_ports()
    text, settings = recipe(cluster, port, "nginx")
    plain = re.sub(r".*ssl_certificate.*\n", "", text).replace(" ssl;", ";")
    for trusted in (False, True):
        if trusted:
            cluster.restart(2, settings)
        with nginx(cluster, port, plain):
            cluster.refused("without a proxy", "user", "list", keys=ROOT_KEYS, url=f"http://127.0.0.1:{port}")
    with nginx(cluster, port, text):
        check_recipe(cluster, port, "nginx")


def test_behind_haproxy(cluster):
    port = cluster.free_ports()
    text, settings = recipe(cluster, port, "haproxy")
    cluster.restart(2, settings)
    command = [tool("haproxy"), "-db", "-f", cluster.file("haproxy.cfg", text)]
    with server(command, port, cluster.folder / "haproxy.log"):
        check_recipe(cluster, port, "haproxy")
