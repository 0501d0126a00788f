"""Connections to other stores: certificates, the proxy, session tokens, addressing and regions."""

import base64
import contextlib
import datetime
import select
import socket
import socketserver
import ssl
import threading

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from features.transfers import add_remote, caught_up, content, imported
from harness.cluster import Cluster
from harness.processes import run
from harness.s3 import ROOT_KEYS, keys_of
from harness.tools import tool
from identity.nginx import nginx


@pytest.fixture(scope="module")
def store(ashlar):
    with Cluster(ashlar, nodes=1, drives=4, settings=Cluster.settings + 's3.domain = "s3.localhost"\n') as store:
        store.s3().create_bucket(Bucket="there")
        store.s3().put_object(Bucket="there", Key="a b/c", Body=b"data")
        yield store


def self_signed(folder, name, *flags):
    """The files that `openssl req -x509` makes by default: the certificate is marked as a CA."""
    chain, key = folder / f"{name}.pem", folder / f"{name}.key"
    command = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}"]
    run(tool("openssl"), *command, *flags, "-keyout", key, "-out", chain)
    return chain, key


def in_front(store, port, files=None, more=""):
    tls = f" ssl; ssl_certificate {files[0]}; ssl_certificate_key {files[1]}" if files else ""
    passing = f"location / {{ proxy_pass {store.url()}; proxy_set_header Host $http_host; {more} }}"
    return nginx(store, port, f"server {{ listen 127.0.0.1:{port}{tls}; {passing} }}")


def refusal(cluster, url, *flags):
    keys = ["--access-key", ROOT_KEYS[0], "--secret-file", cluster.file("secret", ROOT_KEYS[1])]
    done = cluster.run("remote", "add", "refused", url, *keys, *flags)
    assert done.returncode == 1, done
    return done.stderr


@pytest.mark.parametrize("flags", [[], ["-addext", "subjectAltName=DNS:localhost"]])
def test_a_self_signed_certificate_is_trusted_for_its_name(store, folder, free_ports, flags):
    (chain, key), port = self_signed(folder, "localhost", *flags), free_ports()
    pem, url, file = chain.read_text(), f"https://localhost:{port}", folder / "ca"
    with in_front(store, port, (chain, key)):
        for saved in (ssl.PEM_cert_to_DER_cert(pem), pem.encode("utf-16"), key.read_bytes() + chain.read_bytes()):
            file.write_bytes(saved)
            assert add_remote(store, "tls", url, ROOT_KEYS, "--ca-file", file, "--replace")["ca"] == pem
        assert "not valid for name" in refusal(store, f"https://127.0.0.1:{port}", "--ca-file", chain)
        assert "--ca-file" in refusal(store, url)
        assert "not trusted" in refusal(store, url, "--ca-file", self_signed(folder, "localhost", *flags)[0])
        for wrong in (key, store.file("empty", "")):
            assert "no certificate" in refusal(store, url, "--ca-file", wrong)


@pytest.mark.parametrize(("year", "reason"), [(2020, "Expired"), (2090, "NotValidYet")])
def test_the_dates_of_a_trusted_certificate_are_checked(store, folder, free_ports, year, reason):
    (chain, key), port = self_signed(folder, "localhost"), free_ports()
    name, private = (
        x509.Name.from_rfc4514_string("CN=localhost"),
        serialization.load_pem_private_key(key.read_bytes(), None),
    )
    builder = x509.CertificateBuilder(name, name, private.public_key(), 1)
    begin, end = (datetime.datetime(year, month, 1, tzinfo=datetime.UTC) for month in (1, 2))
    dated = builder.not_valid_before(begin).not_valid_after(end).sign(private, hashes.SHA256())
    chain.write_bytes(dated.public_bytes(serialization.Encoding.PEM))
    with in_front(store, port, (chain, key)):
        assert reason in refusal(store, f"https://localhost:{port}", "--ca-file", chain)


class Forwarding(socketserver.BaseRequestHandler):
    """A proxy that leads every tunnel to one port of loopback, and every plain request to another."""

    def handle(self):
        head = self.request.recv(65536)
        self.server.seen.add(tuple(head.split()[:2]))
        if base64.b64encode(self.server.password) not in head:
            self.request.sendall(b"HTTP/1.1 407 No\r\nContent-Length: 0\r\n\r\n")
            return
        is_tunnel = head.startswith(b"CONNECT")
        with socket.create_connection(("127.0.0.1", self.server.ports[is_tunnel])) as far, contextlib.suppress(OSError):
            if is_tunnel:
                self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                far.sendall(head)
            other = {self.request: far, far: self.request}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)


def test_a_proxy_and_a_client_certificate(store, new_cluster, folder, free_ports, resources):
    served, port = self_signed(folder, "s", "-addext", "subjectAltName=DNS:store.test,DNS:localhost"), free_ports()
    chain, key = self_signed(folder, "client")
    proxy = resources.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarding))
    proxy.daemon_threads, proxy.seen, proxy.ports, proxy.password = (
        True,
        set(),
        (store.nodes[0].port, port),
        b"ann:p@ss",
    )
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    resources.callback(proxy.shutdown)
    settings = f'outbound.proxy = "http://ann:p%40ss@127.0.0.1:{proxy.server_address[1]}"\n'
    settings += f'outbound.client_certificates = [{{ hosts = ["test"], certificate = "{chain}", key = "{key}" }}]\n'
    settings += 'outbound.no_proxy = ["0.0.0.0"]\n'
    node = new_cluster(nodes=1, drives=4, settings=Cluster.settings + settings)
    with in_front(store, port, (served[0], f"{served[1]}; ssl_client_certificate {chain}; ssl_verify_client on")):
        for scheme in ("http", "https"):
            add_remote(node, scheme, f"{scheme}://store.test", ROOT_KEYS, "--ca-file", served[0])
            imported(node, f"{scheme}/there", "--to", scheme)
            assert content(node.s3(), scheme, "a b/c") == b"data"
        assert {(b"GET", b"http://store.test/"), (b"CONNECT", b"store.test:443")} <= proxy.seen
        proxy.password = b"another"
        message = refusal(node, "https://store.test")
        assert "proxy authorization required" in message and "ann" not in message.replace("cannot", "")
        add_remote(node, "direct", store.url().replace("127.0.0.1", "0.0.0.0"))
        # Loopback passes no proxy, and this name gets no client certificate.
        assert "400" in refusal(node, f"https://localhost:{port}", "--ca-file", served[0])


def test_a_syntax_error_does_not_quote_the_password_of_the_proxy(ashlar, store):
    config = store.file("broken.toml", 'outbound.proxy = "http://ann:canary@127.0.0.1:1\n')
    message = run(ashlar, "server", "--config", config, check=False).stderr
    assert "line 1" in message and "canary" not in message


def test_temporary_keys_and_virtual_hosted_style(store, free_ports):
    keys, port = keys_of(store.client("sts", ROOT_KEYS).get_session_token()), free_ports()
    store.secrets.append(keys[2])
    flags = ["--virtual-hosted", "--session-token-file", store.file("token", keys[2] + "\r\n")]
    with in_front(store, port, more="if ($uri ~ ^/(there|copy)) { return 403; }"):
        assert keys[2] not in str(add_remote(store, "hosted", f"http://s3.localhost:{port}", keys, *flags))
        imported(store, "hosted/there", "--to", "hosted")
        store.cli("bucket", "replicate", "hosted", "--to", "hosted/copy")
        caught_up(store, "hosted")
    assert content(store.s3(), "copy", "a b/c") == b"data"
    assert "needs a host name" in refusal(store, store.url(), "--virtual-hosted")


def test_a_redirect_changes_the_region_and_never_the_host(store, free_ports):
    port, redirect = free_ports(), f"{{ return 301 {store.url()}$request_uri; }}"
    rules = f"add_header x-amz-bucket-region eu-west-9 always; if ($http_authorization !~ /eu-west-9/) {redirect}"
    store.s3().create_bucket(Bucket="elsewhere")
    with in_front(store, port, more=f"{rules} if ($uri ~ ^/elsewhere) {redirect}"):
        add_remote(store, "regional", f"http://127.0.0.1:{port}")
        imported(store, "regional/there", "--to", "regional")
        store.refused("use the URL of the region eu-west-9", "import", "regional/elsewhere", "--to", "redirected")
    assert content(store.s3(), "regional", "a b/c") == b"data"
