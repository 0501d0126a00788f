"""A real Kubernetes API server as the issuer, and minio-py as the client."""

import contextlib
import datetime
import ssl
import types

import pytest
import urllib3

from harness.cluster import Cluster
from harness.processes import run, server
from harness.s3 import error, keys_of
from harness.tls import certificate
from harness.tools import tool
from harness.wait import until
from identity.providers import PASSWORD, ROLE, directory

pytestmark = pytest.mark.release(part="services")
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


@contextlib.contextmanager
def kubernetes(cluster, client_ca, algorithm, issuer=None):
    """An API server with a self-signed certificate, and the service accounts `app` and `other`."""
    (folder := cluster.folder / "kubernetes").mkdir()
    port = cluster.free_ports(3)
    url, store, peer = f"https://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}", f"http://127.0.0.1:{port + 2}"
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1"
    run(tool("openssl"), *request.split(), "-keyout", "key.pem", "-out", "cert.pem", cwd=folder)
    run(tool("openssl"), "genpkey", "-algorithm", *algorithm, "-out", "signing.pem", cwd=folder)
    run(tool("openssl"), "pkey", "-in", "signing.pem", "-pubout", "-out", "public.pem", cwd=folder)
    (folder / "tokens").write_text("admin,admin,1,system:masters\n")
    etcd = f"--listen-client-urls={store} --advertise-client-urls={store} --listen-peer-urls={peer}"
    options = f"""--etcd-servers={store} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port}
        --endpoint-reconciler-type=none --tls-cert-file=cert.pem --tls-private-key-file=key.pem
        --client-ca-file={client_ca} --token-auth-file=tokens --authorization-mode=RBAC
        --service-account-issuer={issuer or url} --service-account-key-file=public.pem
        --service-account-signing-key-file=signing.pem"""
    pool = urllib3.PoolManager(ca_certs=folder / "cert.pem", headers={"Authorization": "Bearer admin"})

    def call(path, **body):
        return pool.request("POST" if body else "GET", url + path, json=body or None)

    def token(account, audience="ashlar"):
        answer = call(f"{ACCOUNTS}/{account}/token", spec={"audiences": [audience], "expirationSeconds": 86400})
        cluster.secrets.append(answer.json()["status"]["token"])
        return cluster.secrets[-1]

    with (
        server([tool("etcd"), *etcd.split()], port + 1, folder / "etcd.log", cwd=folder),
        server([tool("kube-apiserver"), *options.split()], port, folder / "api.log", cwd=folder),
    ):
        for path in ("/readyz", "/api/v1/namespaces/default"):
            until(path, lambda path=path: call(path).status, 120, equals=200)
        assert [call(ACCOUNTS, metadata={"name": name}).status for name in ("app", "other")] == [201, 201]
        yield types.SimpleNamespace(url=url, ca=folder / "cert.pem", call=call, token=token)


def allow_discovery(api, kind, name, pool):
    role = {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"}
    path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    api.call(path, metadata={"name": "ashlar"}, roleRef=role, subjects=[{"kind": kind, "name": name}])
    until("the binding", lambda: pool.request("GET", f"{api.url}/openid/v1/jwks").status, equals=200)


def adding(issuer):
    return ["idp", "add-oidc", "k8s", "--replace", "--issuer", issuer, "--audience", "ashlar", "--groups-claim", "sub"]


def assert_only_app_logs_in(cluster, api):
    cluster.cli("idp", "map", "k8s", "--group", "system:serviceaccount:default:app", "--policy", "readonly")
    log_in = cluster.client("sts").assume_role_with_web_identity
    cluster.reads(keys_of(log_in(**ROLE, WebIdentityToken=api.token("app"))), "data")
    assert error(log_in, **ROLE, WebIdentityToken=api.token("other")) == "IDPRejectedClaim"
    assert error(log_in, **ROLE, WebIdentityToken=api.token("app", "vault")) == "InvalidIdentityToken"


def test_a_public_issuer_and_minio_py(new_cluster, folder):
    # Only the release tests have this package.
    from minio import Minio, credentials

    (cluster := new_cluster(nodes=1, drives=6)).bucket("data")
    with kubernetes(cluster, certificate(folder)[0], ["RSA"]) as api:
        cluster.refused("--ca-file", *adding(api.url))
        cluster.refused("--keys-file", *adding(api.url), "--ca-file", api.ca)
        allow_discovery(api, "Group", "system:unauthenticated", urllib3.PoolManager(ca_certs=api.ca))
        cluster.cli(*adding(api.url), "--ca-file", api.ca)
        assert_only_app_logs_in(cluster, api)
        token = {"access_token": api.token("app"), "expires_in": 86400}
    with directory(cluster):
        for provider in (
            credentials.WebIdentityProvider(jwt_provider_func=lambda: token, sts_endpoint=cluster.url()),
            credentials.ClientGrantsProvider(jwt_provider_func=lambda: token, sts_endpoint=cluster.url()),
            credentials.LdapIdentityProvider(cluster.url(), "ann", PASSWORD, duration_seconds=86400),
        ):
            client = Minio(cluster.url().removeprefix("http://"), secure=False, credentials=provider)
            assert client.get_object("data", "a/key").data == b"data"
            end = provider.retrieve().expiration.replace(tzinfo=datetime.UTC)
            assert 43_100 < (end - datetime.datetime.now(datetime.UTC)).total_seconds() <= 43_200


def test_a_private_issuer_with_es512_and_a_client_certificate(new_cluster, folder):
    client, key = certificate(folder)
    entry = f'{{ hosts = ["127.0.0.1"], certificate = "{client}", key = "{key}" }}'
    cluster = new_cluster(nodes=1, drives=6, settings=f"{Cluster.settings}outbound.client_certificates = [{entry}]\n")
    cluster.bucket("data")
    issuer = f"https://kubernetes.localhost:{cluster.free_ports()}"
    with kubernetes(cluster, client, ["EC", "-pkeyopt", "ec_paramgen_curve:P-521"], issuer) as api:
        allow_discovery(api, "User", "test", urllib3.PoolManager(ca_certs=api.ca, cert_file=client, key_file=key))
        (der := folder / "ca.der").write_bytes(ssl.PEM_cert_to_DER_cert(api.ca.read_text()))
        for source in (
            ["--keys-file", cluster.file("keys.json", api.call("/openid/v1/jwks").data.decode())],
            ["--keys-url", f"{api.url}/openid/v1/jwks", "--ca-file", der],
            ["--discovery-url", f"{api.url}/.well-known/openid-configuration", "--ca-file", der],
        ):
            cluster.cli(*adding(issuer), *source)
            assert_only_app_logs_in(cluster, api)
