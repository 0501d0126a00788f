"""Logins at real servers: slapd, and oidc-provider from npm."""

import base64
import contextlib
import json
import shutil
import subprocess
import time
import urllib.parse
import urllib.request
import xml.etree.ElementTree as ET

import urllib3
from local import ROLE
from world import ROOT, error, keys_of, policy, server, until

AUDIENCE = "urn:ashlar"
BASE = "dc=example,dc=net"
PASSWORD = "canary of ann+&"


def oidc_server(world):
    folder = ROOT / "target/oidc"
    shutil.copytree(ROOT / "cluster-tests/identity/oidc", folder, dirs_exist_ok=True)
    for command in (
        ["npm", "install", "--silent", "--no-package-lock"],
        ["npx", "eslint", "server.js", "eslint.config.js"],
    ):
        subprocess.run(command, cwd=folder, check=True)
    return lambda: server(["node", folder / "server.js", world.port + 20], world.port + 20, world.folder / "oidc.log")


def oidc_token(world, person, audience=AUDIENCE):
    basic = base64.b64encode(f"{person}:secret".encode()).decode()
    form = urllib.parse.urlencode({"grant_type": "client_credentials", "resource": audience}).encode()
    request = urllib.request.Request(
        f"http://127.0.0.1:{world.port + 20}/token", form, {"Authorization": f"Basic {basic}"}
    )
    with urllib.request.urlopen(request) as answer:
        world.secrets.append(json.load(answer)["access_token"])
    return world.secrets[-1]


def oidc(world):
    world.bucket("company")
    start, log_in = oidc_server(world), world.client("sts").assume_role_with_web_identity
    add = ["idp", "add-oidc", "corp", "--issuer", f"http://127.0.0.1:{world.port + 20}", "--audience", AUDIENCE]
    world.refused("cannot be used", *add)
    with start():
        world.say(*add, "--policy-claim", "policy")
        world.refused("--replace", *add)
        ann, ben, cem = (oidc_token(world, person) for person in ("ann", "ben", "cem"))
        assert error(log_in, **ROLE, WebIdentityToken=ann) == "IDPRejectedClaim"
        own = {"Condition": {"StringEquals": {"jwt:preferred_username": "ann"}}}
        world.say("policy", "put", "company", world.file("p.json", policy(("Allow", "s3:GetObject", "company/*", own))))
        world.say("idp", "map", "corp", "--group", "staff", "--policy", "company")
        tested = world.say("idp", "test", "corp", "--token-file", world.file("token", ann + "\r\n"))
        assert (tested["policies"], tested["ignored"]) == (
            [{"policy": "company", "source": "group staff"}],
            ["unmapped"],
        )
        header, claims, signature = ann.split(".")
        for token, code in (
            (ben, "IDPRejectedClaim"),
            (oidc_token(world, "ann", "urn:other"), "InvalidIdentityToken"),
            (f"{header}.{cem.split('.')[1]}.{signature}", "InvalidIdentityToken"),
            (f"eyJhbGciOiJub25lIn0.{claims}.", "InvalidIdentityToken"),
        ):
            assert error(log_in, **ROLE, WebIdentityToken=token) == code
        assert error(world.client("sts", node=1).assume_role_with_web_identity, **ROLE, WebIdentityToken=cem) is None

    # The provider is down: node 0 has its keys, node 2 has not.
    session = keys_of(log_in(**ROLE, WebIdentityToken=ann))
    elsewhere = world.client("sts", node=2).assume_role_with_web_identity
    assert error(elsewhere, **ROLE, WebIdentityToken=ann) == "IDPCommunicationError"
    world.reads(session, "company")
    users = [user["id"] for user in world.say("user", "list")["users"]]
    assert "oidc:corp:ann" in users and "oidc:corp:ben" not in users
    account = world.say("service-account", "create", keys=session)
    assert account["expires_ms"] < (time.time() + 31 * 86400) * 1000
    world.refused("at most 30d", "service-account", "create", "--expires-in", "31d", keys=session)
    world.refused(
        "own key", "service-account", "create", keys=keys_of(world.client("sts", session).assume_role(**ROLE))
    )
    world.refused("identity provider", "user", "key", "add", "--user", "oidc:corp:ann")
    world.reads(keys_of(account), "company")
    world.say("idp", "unmap", "corp", "--group", "staff", "--policy", "company")
    world.reads(keys_of(account), "company", "AccessDenied")
    assert error(world.s3(session).create_bucket, Bucket="mine") == "AccessDenied"

    with start():
        rotated = oidc_token(world, "cem")
        until(
            "the new key to be fetched",
            lambda: error(log_in, **ROLE, WebIdentityToken=rotated) is None or time.sleep(0.5),
        )
        assert error(log_in, **ROLE, WebIdentityToken=cem) == "InvalidIdentityToken"
    world.say("idp", "remove", "corp")
    world.reads(session, "company", "InvalidAccessKeyId")


def certificate(folder):
    """For 127.0.0.1. It is its own CA."""
    chain, key = folder / "cert.pem", folder / "key.pem"
    if not chain.exists():
        names = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", *names]
        subprocess.run([*command, "-keyout", key, "-out", chain], check=True, capture_output=True)
    return chain, key


@contextlib.contextmanager
def directory(world):
    """A running slapd that is the provider `dir`, with StartTLS. Like Active Directory, it takes empty passwords."""
    (chain, key), data, port = certificate(world.folder), world.folder / "ldap", world.port + 21
    schemas = "".join(f"include /etc/ldap/schema/{name}.schema\n" for name in ("core", "cosine", "inetorgperson"))
    config = world.file(
        "slapd.conf",
        f"{schemas}TLSCertificateFile {chain}\nTLSCertificateKeyFile {key}\nallow bind_anon_dn\nsecurity tls=1\n"
        f'modulepath /usr/lib/ldap\nmoduleload back_mdb\ndatabase mdb\nsuffix "{BASE}"\ndirectory {data}\n'
        f'rootdn "cn=admin,{BASE}"\nrootpw canary-of-admin\n',
    )
    if not data.exists():
        data.mkdir()
        person = "objectClass: inetOrgPerson\ncn: x\nsn: x\nuserPassword: " + PASSWORD
        entries = [f"dn: {BASE}\nobjectClass: domain\ndc: example"]
        entries += [f"dn: uid={name},{BASE}\nuid: {name}\n{person}" for name in ("ann", "ben")]
        entries += [f"dn: cn=Staff,{BASE}\nobjectClass: groupOfNames\ncn: Staff\nmember: uid=ann,{BASE}"]
        subprocess.run(["slapadd", "-f", config], input="\n\n".join(entries) + "\n", text=True, check=True)
    world.secrets += [PASSWORD, "canary-of-admin"]
    with server(["slapd", "-d", "0", "-f", config, "-h", f"ldap://127.0.0.1:{port}"], port, world.folder / "slapd.log"):
        add = ["idp", "add-ldap", "dir", "--replace", "--url", f"ldap://127.0.0.1:{port}", "--ca-file", chain]
        add += ["--user-base", BASE, "--group-base", BASE, "--bind-dn", f"cn=admin,{BASE}", "--bind-password-file"]
        world.refused("bind DN", *add, world.file("password", "wrong\n"))
        world.say(*add, world.file("password", "canary-of-admin\n"))
        world.say("idp", "map", "dir", "--group", "CN=staff, DC=Example, DC=net", "--policy", "readwrite")
        yield


def ldap_login(world, name, password):
    """The keys, or the error's code and message."""
    fields = {"Action": "AssumeRoleWithLDAPIdentity", "LDAPUsername": name, "LDAPPassword": password}
    answer = ET.fromstring(
        urllib3.PoolManager().request("POST", world.url(), fields=fields, encode_multipart=False).data
    )
    names = ("AccessKeyId", "SecretAccessKey", "SessionToken", "Code", "Message")
    return tuple(filter(None, (answer.findtext(f".//{{*}}{name}") for name in names)))


def ldap(world):
    world.bucket("people")
    with directory(world):
        session = ldap_login(world, "ANN", PASSWORD)
        world.reads(session, "people")
        assert world.client("sts", session).get_caller_identity()["UserId"] == f"ldap:dir:uid=ann,{BASE}"
        assert world.say("idp", "test", "dir", "--user", "ann")["policies"][0]["policy"] == "readwrite"
        assert ldap_login(world, "ben", PASSWORD)[0] == "IDPRejectedClaim"
        assert ldap_login(world, "ann", "")[0] == "MissingParameter"
        wrong = ldap_login(world, "ann", "wrong")
        assert wrong[0] == "AccessDenied"
        assert [ldap_login(world, name, PASSWORD) for name in ("nobody", "an*", "ann)(uid=*")] == [wrong] * 3
        assert "Too many" in [ldap_login(world, "ben", "guess") for _ in range(21)][-1][1]
    assert ldap_login(world, "ann", PASSWORD)[0] == "IDPCommunicationError"
    world.reads(session, "people")
    assert any(line["change"].get("LoginFailed", {}).get("username") == "nobody" for line in world.audit())


PARTS = [oidc, ldap]
