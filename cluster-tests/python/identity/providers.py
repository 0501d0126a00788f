"""Real identity providers: slapd, and oidc-provider from npm."""

import base64
import contextlib
import functools
import json
import shutil
import urllib.parse
import urllib.request
from pathlib import Path

from harness.processes import run, server
from harness.tls import certificate
from harness.tools import install_folder, tool

ROLE = {"RoleArn": "arn:aws:iam::000000000000:role/any", "RoleSessionName": "test"}
AUDIENCE = "urn:ashlar"
BASE = "dc=example,dc=net"
PASSWORD = "canary of ann+&"


@functools.cache
def installed_oidc_server():
    """Installs and lints it, and returns the path of its script."""
    with install_folder("oidc") as folder:
        shutil.copytree(Path(__file__).parent / "oidc", folder, dirs_exist_ok=True)
        run(tool("npm"), "install", "--silent", "--no-package-lock", cwd=folder)
        run(tool("npx"), "eslint", "server.js", "eslint.config.js", cwd=folder)
    return folder / "server.js"


class Oidc:
    """An OpenID provider for a cluster. `console` is the address of a console that people may sign in to."""

    def __init__(self, cluster, console=None):
        self.cluster, self.port = cluster, cluster.free_ports()
        self.issuer = f"http://127.0.0.1:{self.port}"
        self.command = [tool("node"), installed_oidc_server(), self.port, *([f"{console}oidc"] if console else [])]

    def running(self):
        """Each start has a new signing key."""
        return server(self.command, self.port, self.cluster.folder / "oidc.log")

    def token(self, person, audience=AUDIENCE):
        basic = base64.b64encode(f"{person}:secret".encode()).decode()
        form = urllib.parse.urlencode({"grant_type": "client_credentials", "resource": audience}).encode()
        request = urllib.request.Request(f"{self.issuer}/token", form, {"Authorization": f"Basic {basic}"})
        with urllib.request.urlopen(request) as answer:
            token = json.load(answer)["access_token"]
        self.cluster.secrets.append(token)
        return token


@contextlib.contextmanager
def directory(cluster):
    """A running slapd that is the provider `dir`, with StartTLS. Like Active Directory, it takes empty passwords."""
    (chain, key), data, port = certificate(cluster.folder), cluster.folder / "ldap", cluster.free_ports()
    schemas = "".join(f"include /etc/ldap/schema/{name}.schema\n" for name in ("core", "cosine", "inetorgperson"))
    config = cluster.file(
        "slapd.conf",
        f"{schemas}TLSCertificateFile {chain}\nTLSCertificateKeyFile {key}\nallow bind_anon_dn\nsecurity tls=1\n"
        f'modulepath /usr/lib/ldap\nmoduleload back_mdb\ndatabase mdb\nsuffix "{BASE}"\ndirectory {data}\n'
        f'rootdn "cn=admin,{BASE}"\nrootpw canary-of-admin\n',
    )
    data.mkdir()
    person = "objectClass: inetOrgPerson\ncn: x\nsn: x\nuserPassword: " + PASSWORD
    entries = [f"dn: {BASE}\nobjectClass: domain\ndc: example"]
    entries += [f"dn: uid={name},{BASE}\nuid: {name}\n{person}" for name in ("ann", "ben")]
    entries += [f"dn: cn=Staff,{BASE}\nobjectClass: groupOfNames\ncn: Staff\nmember: uid=ann,{BASE}"]
    run(tool("slapadd"), "-f", config, input="\n\n".join(entries) + "\n")
    cluster.secrets += [PASSWORD, "canary-of-admin"]
    command = [tool("slapd"), "-d", "0", "-f", config, "-h", f"ldap://127.0.0.1:{port}"]
    with server(command, port, cluster.folder / "slapd.log"):
        add = ["idp", "add-ldap", "dir", "--replace", "--url", f"ldap://127.0.0.1:{port}", "--ca-file", chain]
        add += ["--user-base", BASE, "--group-base", BASE, "--bind-dn", f"cn=admin,{BASE}", "--bind-password-file"]
        cluster.refused("bind DN", *add, cluster.file("password", "wrong\n"))
        cluster.cli(*add, cluster.file("password", "canary-of-admin\n"))
        cluster.cli("idp", "map", "dir", "--group", "CN=staff, DC=Example, DC=net", "--policy", "readwrite")
        yield
