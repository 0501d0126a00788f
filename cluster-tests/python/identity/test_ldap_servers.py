"""LDAP servers that are busy, silent or down, and their certificates."""

import socket
import ssl
import types
import uuid

import pytest

from harness.cluster import Cluster
from harness.processes import run
from harness.tls import certificate
from harness.tools import tool
from identity.providers import BASE, PASSWORD, Directory, ldap_login, person

ANN = f"{person('ann')}\nentryUUID: {uuid.UUID(int=1)}"


@pytest.fixture
def cluster(new_cluster):
    return new_cluster(nodes=1, drives=6)


def add(cluster, ca, *urls, options=()):
    cluster.cli(
        "idp",
        "add-ldap",
        "dir",
        "--replace",
        "--user-base",
        BASE,
        "--ca-file",
        ca,
        *options,
        *(f"--url={url}" for url in urls),
    )
    cluster.cli("idp", "map", "dir", "--everyone", "--policy", "readonly")


def refusal(cluster, password=PASSWORD, name="ann"):
    answer = ldap_login(cluster, name, password)
    return None if len(answer) == 3 else answer[0]


def replica(cluster, name):
    """A directory in a folder of its own, whose entries can choose the result of their binds."""
    (folder := cluster.folder / name).mkdir()
    for file in certificate(cluster.folder):
        (folder / file.name).symlink_to(file)
    place = types.SimpleNamespace(folder=folder, free_ports=cluster.free_ports, secrets=cluster.secrets)
    place.file = lambda file, text: cluster.file(f"{name}/{file}", text)
    directory = Directory(place, "modulepath /usr/lib/ldap\nmoduleload retcode\n")
    overlay = f'overlay retcode\nretcode-parent "ou=codes,{BASE}"\nretcode-indir on\n'
    directory.config.write_text(directory.config.read_text() + overlay)
    return directory


def answering(entry, code):
    return entry.replace("\nobjectClass:", f"\nerrCode: {code}\nerrOp: bind\nobjectClass: errAuxObject\nobjectClass:")


def test_busy_is_no_wrong_password(cluster):
    directory = replica(cluster, "only")
    with directory.running(answering(ANN, 51), answering(person("ben"), 52), answering(person("locked"), 53)):
        add(cluster, directory.chain, directory.url)
        assert {refusal(cluster) for _ in range(12)} == {"IDPCommunicationError"}
        assert "busy" in ldap_login(cluster, "ann", PASSWORD)[1]
        assert [refusal(cluster, name=name) for name in ("ben", "locked")] == ["IDPCommunicationError", "AccessDenied"]
    with directory.running(ANN):
        assert refusal(cluster) is None


def test_a_login_moves_to_the_next_server_unless_the_password_is_wrong(cluster):
    first, second = replica(cluster, "first"), replica(cluster, "second")
    with first.running(answering(ANN, 51), person("ben").replace(PASSWORD, "changed")):
        with second.running(ANN, person("ben")):
            add(cluster, first.chain, first.url, second.url)
            assert refusal(cluster, name="ben") == "AccessDenied"
            # The first guess reaches both servers, and counts once.
            assert {refusal(cluster, "guess") for _ in range(9)} == {"AccessDenied"}
            assert refusal(cluster) is None
        assert refusal(cluster, "changed", "ben") is None
        cluster.refused(second.url, "idp", "test", "dir")
    code, message = ldap_login(cluster, "ann", PASSWORD)
    assert code == "IDPCommunicationError" and first.url in message and second.url in message
    cluster.refused("of its own", "idp", "add-ldap", "list", "--user-base", BASE, "--url", f"{first.url},{second.url}")


def test_a_silent_server_delays_one_login(cluster):
    directory = Directory(cluster)
    with directory.running(ANN), socket.create_server(("127.0.0.1", 0)) as silent:
        add(cluster, directory.chain, f"ldap://127.0.0.1:{silent.getsockname()[1]}", directory.url, options=["--force"])
        assert [refusal(cluster), refusal(cluster)] == [None, None]
        silent.setblocking(False)
        with silent.accept()[0] as connection:
            connection.settimeout(10)
            assert connection.recv(1000) and not connection.recv(1), "the node has closed the connection"
        with pytest.raises(BlockingIOError):
            silent.accept()


@pytest.mark.parametrize("scheme", ["ldap", "ldaps"])
def test_a_self_signed_certificate_in_der_and_a_client_certificate(new_cluster, folder, scheme):
    client, key = certificate(folder)
    entry = f'{{ hosts = ["127.0.0.1"], certificate = "{client}", key = "{key}" }}'
    cluster = new_cluster(nodes=1, drives=6, settings=f"{Cluster.settings}outbound.client_certificates = [{entry}]\n")
    request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=ldap", "-keyout", "key.pem"]
    names = "subjectAltName=IP:127.0.0.1,DNS:ldap.localhost"
    run(tool("openssl"), *request, "-addext", names, "-out", "cert.pem", cwd=cluster.folder)
    directory = Directory(cluster, f"TLSCACertificateFile {client}\nTLSVerifyClient demand\n")
    directory.url = directory.url.replace("ldap", scheme)
    (der := folder / "server.cer").write_bytes(ssl.PEM_cert_to_DER_cert(directory.chain.read_text()))
    with directory.running(ANN):
        add(cluster, der, directory.url)
        assert refusal(cluster) is None
        command = ["idp", "add-ldap", "other", "--user-base", BASE, "--url"]
        cluster.refused("certificate", *command, directory.url, "--ca-file", client)
        # The server's certificate lacks the first name, and the client's is not sent to the second.
        for host, reason in (("localhost", "not valid for name"), ("ldap.localhost", "cannot be used")):
            cluster.refused(reason, *command, directory.url.replace("127.0.0.1", host), "--ca-file", der)
