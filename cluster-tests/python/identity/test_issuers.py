"""The tokens and documents of Keycloak, AD FS, Entra ID and Kubernetes, from a stand-in."""

import datetime
import http.server
import itertools
import json
import threading
import time
import urllib.parse
import uuid
import xml.etree.ElementTree as ET

import pytest
import urllib3
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

from harness.cluster import Cluster
from harness.releases import released_build
from harness.s3 import error, keys_of
from harness.wait import until
from identity.providers import AUDIENCE, BASE, ROLE
from rights.issuer import encoded
from rights.site import Site

DISCOVERY = "/.well-known/openid-configuration"
# Nothing listens there.
PUBLIC = "https://sso.localhost:{port}/realms/corp"
INVALID = "InvalidIdentityToken"
GROUPS = [str(uuid.UUID(int=number)) for number in range(300)]


@pytest.fixture(scope="module")
def site(ashlar):
    with Site(ashlar) as running:
        running.bucket("data")
        yield running


def add(site, issuer, *options):
    site.cli("idp", "add-oidc", name := next(site.names), "--issuer", issuer, *options)
    site.cli("idp", "map", name, "--everyone", "--policy", "readonly")
    return name


@pytest.fixture
def inner(site):
    """A server with the keys of `site.issuer`. Like Kubernetes, it has one media type for each document."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            kind, document = {"/keys": ("jwk-set+json", keys), DISCOVERY: ("json", server.discovery)}[self.path]
            self.send_response(200 if f"application/{kind}" in self.headers["Accept"] else 406)
            self.end_headers()
            self.wfile.write(json.dumps(document).encode())

    keys = urllib3.request("GET", site.issuer.url).json()
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.discovery = {"issuer": server.url, "jwks_uri": f"{server.url}/keys"}
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


def test_keys_are_asked_for_by_their_media_type(site, inner):
    site.reads(site.login(add(site, inner.url, "--audience", AUDIENCE), iss=inner.url), "data")


@pytest.mark.parametrize("field", ["issuer", "access_token_issuer", None])
def test_a_discovery_url_apart_from_the_issuer(site, inner, field):
    public = PUBLIC.format(port=site.free_ports())
    options = ["--audience", AUDIENCE, "--discovery-url", inner.url + DISCOVERY]
    if field:
        inner.discovery["issuer"] = "another"
        site.refused("calls itself `another`", "idp", "add-oidc", "wrong", "--issuer", public, *options)
        inner.discovery[field] = public
    name = add(site, public, *options)
    assert [error(site.login, provider=name, iss=issuer) for issuer in (public, inner.url)] == [None, INVALID]


def test_with_a_key_url_the_issuer_is_only_a_name(site, inner):
    name = add(site, "kubernetes/serviceaccount", "--audience", AUDIENCE, "--keys-url", f"{inner.url}/keys")
    site.reads(site.login(name, iss="kubernetes/serviceaccount"), "data")


@pytest.mark.parametrize("length", [66, 65])
def test_es512_with_a_key_file_that_is_replaced(site, length):
    """A coordinate of 65 bytes lacks its leading zero."""
    keys = (ec.derive_private_key(number, ec.SECP521R1()) for number in itertools.count(2))
    old, new = itertools.islice((key for key in keys if key.public_key().public_numbers().x < 1 << 520), 2)

    def refusal(key):
        claims = {"iss": "file", "aud": AUDIENCE, "sub": "ann", "exp": time.time() + 600}
        signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "ES512"}, claims))
        r, s = utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(hashes.SHA512())))
        token = f"{signed}.{encoded(r.to_bytes(66) + s.to_bytes(66))}"
        return error(site.client("sts").assume_role_with_web_identity, **ROLE, WebIdentityToken=token)

    for key, other in ((old, new), (new, old)):
        point = key.public_key().public_numbers()
        jwk = {"kty": "EC", "crv": "P-521", "x": encoded(point.x.to_bytes(length)), "y": encoded(point.y.to_bytes(66))}
        file = site.file("keys.json", "\ufeff" + json.dumps({"keys": [jwk]}))
        site.cli(
            "idp", "add-oidc", "file", "--replace", "--issuer", "file", "--audience", AUDIENCE, "--keys-file", file
        )
        site.cli("idp", "map", "file", "--everyone", "--policy", "readonly")
        assert [refusal(other), refusal(key)] == [INVALID, None]
    site.refused("test it with a token", "idp", "test", "file")


def test_unusable_settings_are_refused(site):
    command = ["idp", "add-oidc", "bad", "--force", "--issuer", site.issuer.url, "--audience", AUDIENCE]
    site.secrets.append("canary-of-key")
    for reason, text in (
        ("is empty", ""),
        ("JWK set", "-----BEGIN PUBLIC KEY-----"),
        ("no RSA", '{"keys": []}'),
        ("incomplete", '{"keys": [{"kty": "RSA", "n": "xjlCRBqk", "e": "AQAB"}]}'),
        ("private key", '{"keys": [{"kty": "RSA", "n": "AQAB", "d": "canary-of-key"}]}'),
    ):
        site.refused(reason, *command, "--keys-file", site.file("keys.json", text))
    for flag in ("--keys-url", "--discovery-url"):
        site.refused("password", *command, flag, site.issuer.url.replace("//", "//ann:canary-of-key@"))
    site.refused("no authorized party", *command, "--console", "--authorized-party", "other")


def test_an_authorized_party_admits_no_other_client(site):
    tokens = [("account", "app"), (None, "app"), ("account", "other"), ("app", "other"), ("app", None)]
    for options, admitted in (
        (["--authorized-party", "app"], tokens[:2]),
        (["--authorized-party", "app", "--audience", "account"], tokens[:1]),
        (["--audience", "app"], tokens[3:]),
    ):
        name = add(site, site.issuer.url, *options)
        assert [(aud, azp) for aud, azp in tokens if not error(site.login, provider=name, aud=aud, azp=azp)] == admitted
    wide = site.run("idp", "add-oidc", "wide", "--issuer", site.issuer.url, "--audience", "account", check=True)
    assert "--authorized-party" in wide.stderr


def by_group(effect, operator, group):
    return effect, "s3:GetObject", "data/*", {"Condition": {operator: {"jwt:groups": group}}}


@pytest.mark.parametrize("count", [40, 41, 200, 300])
def test_many_groups_keep_the_rights_of_a_mapped_one(site, count):
    provider = site.provider()
    site.map(provider, GROUPS[0], by_group("Allow", "ForAnyValue:StringEquals", GROUPS[0]))
    site.map(provider, GROUPS[0], by_group("Deny", "StringNotEquals", GROUPS[0]))
    site.reads(session := site.login(provider, groups=GROUPS[:count]), "data")
    assert len(session[2]) < 3000
    site.map(provider, GROUPS[0], by_group("Deny", "ForAnyValue:StringEquals", GROUPS[count - 1]))
    site.reads(session, "data", "AccessDenied")

    site.map(provider := site.provider(), GROUPS[0], by_group("Allow", "ForAllValues:StringEquals", GROUPS[0]))
    site.reads(site.login(provider, groups=GROUPS[:count]), "data", "AccessDenied")


def test_many_groups_are_those_of_their_own_login(site):
    site.map(provider := site.provider(), "staff", by_group("Deny", "ForAnyValue:StringEquals", "interns"))
    groups = ["staff", *GROUPS[:199]]
    intern, session = site.login(provider, groups=[*groups, "interns"]), site.login(provider, groups=groups)
    site.login(provider, groups=groups[::-1])
    site.reads(intern, "data", "AccessDenied")
    site.reads(session, "data")
    site.reads(site.session(session), "data")
    account = keys_of(site.admin("CreateServiceAccount", keys=session))
    site.reads(site.login(provider, groups=[*groups, "interns"]), "data", "AccessDenied")
    site.reads(account, "data")


@pytest.mark.parametrize(("kind", "field"), [("WebIdentity", "WebIdentityToken"), ("ClientGrants", "Token")])
def test_a_session_of_a_day_is_shortened(site, kind, field):
    """The request is minio-py's, which has everything in the query."""
    add(site, site.issuer.url, "--audience", kind)
    site.secrets.append(token := site.issuer.token("ann", aud=kind, groups=GROUPS[:200]))
    query = urllib.parse.urlencode({"Action": f"AssumeRoleWith{kind}", field: token, "DurationSeconds": 86400})
    answer = urllib3.request("POST", f"{site.url()}?{query}")
    assert answer.status == 200, answer.data
    result = ET.fromstring(answer.data).find(f"{{*}}AssumeRoleWith{kind}Result")
    assert result.findtext(f"{{*}}SubjectFrom{kind}Token") == "ann"
    end = datetime.datetime.fromisoformat(result.findtext(".//{*}Expiration"))
    assert 43_100 < end.timestamp() - time.time() <= 43_200


@pytest.mark.release(part="services")
def test_options_that_older_nodes_would_ignore_need_feature_level_6(ashlar, folder, resources, site):
    cluster = resources.enter_context(Cluster(released_build(folder, "dd5d760"), nodes=1, drives=6))
    cluster.program, url = str(ashlar), site.issuer.url
    cluster.restart(0)
    until("the cluster", lambda: cluster.run("user", "list").returncode, equals=0)
    oidc = ["idp", "add-oidc", "corp", "--issuer", url, "--audience", AUDIENCE]
    file = cluster.file("keys.json", urllib3.request("GET", url).data.decode())
    for option in (("--authorized-party", "app"), ("--discovery-url", url), ("--keys-url", url), ("--keys-file", file)):
        cluster.refused("feature level 6", *oidc, *option)
    urls = ["--url", f"ldap://127.0.0.1:{cluster.free_ports()}"] * 2
    cluster.refused("feature level 6", "idp", "add-ldap", "dir", "--user-base", BASE, *urls)
    assert "keys" not in cluster.cli(*oidc)["oidc"]
