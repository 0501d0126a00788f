"""The stores against which the manual publishes results, with the users and keys that the suite needs."""

import contextlib
import ssl
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from harness.dev import running_dev
from harness.ports import reserved_ports
from harness.processes import run, server
from harness.tls import certificate
from harness.wait import until

USERS = ("main", "alt", "tenant")


@dataclass
class Store:
    folder: Path
    url: str
    admin_socket: Path
    # With HTTPS.
    certificate: Path | None

    def readiness(self):
        context = ssl.create_default_context(cafile=self.certificate)
        try:
            with urllib.request.urlopen(f"{self.url}/-/health/ready", timeout=10, context=context) as response:
                return response.status
        except OSError as refused:
            return refused


@contextlib.contextmanager
def _server(ashlar, folder, https):
    """One `ashlar server` with six drives. The manual lists the settings that differ from the defaults."""
    chain, key = certificate(folder) if https else (None, None)
    transport = f'tls_cert = "{chain}", tls_key = "{key}"' if https else "customer_keys_over_http = true"
    data, drives = folder / "store/data", [folder / f"store/drive-{number}" for number in range(6)]
    for directory in (data, *drives):
        directory.mkdir()
    with reserved_ports(2) as port:
        config, ready = folder / "node.toml", folder / "ready.json"
        config.write_text(f"""
            data_dir = "{data}"
            drives = {[str(drive) for drive in drives]}
            s3_listen = "127.0.0.1:{port}"
            rpc_listen = "127.0.0.1:{port + 1}"
            key_file = "{folder}/store/keys"
            s3 = {{ sigv2 = true, {transport} }}
        """)
        store = Store(folder, f"{'https' if https else 'http'}://127.0.0.1:{port}", data / "admin.sock", chain)
        with server([ashlar, "server", "--config", config, "--ready-file", ready], port, folder / "log"):
            until("the server to start", ready.exists)
            run(ashlar, "cluster", "init", "--admin", store.admin_socket)
            run(ashlar, "cluster", "bootstrap", "--read-grace", "10s", "--admin", store.admin_socket)
            until("the server to be ready", store.readiness, 60, equals=200)
            yield store


@contextlib.contextmanager
def _profile(ashlar, folder, https):
    """`ashlar dev` with the conformance profile and short days, neither of which a server can have."""
    options = ["--s3-profile", "conformance", "--lifecycle-day", "10s", "--read-grace", "10s"]
    with running_dev(ashlar, folder, *options, *(["--tls"] if https else [])) as dev:
        yield Store(folder, dev.url(), Path(dev.nodes[0]["admin"]), dev.certificate)


@contextlib.contextmanager
def _server_with_acls(ashlar, folder, https):
    with _server(ashlar, folder, https) as store:
        run(ashlar, "cluster", "set", "new-bucket-acls", "on", "--admin", store.admin_socket)
        yield store


STORES = {"server": _server, "acls": _server_with_acls, "profile": _profile}


def identity(user):
    """A user's entries in the suite's configuration. The keys are test data."""
    return {
        "user_id": f"conformance-{user}",
        "display_name": f"{user.title()} Tester",
        "email": f"conformance-{user}@example.com",
        "access_key": f"CONFORMANCEUSER{user.upper()}",
        "secret_key": f"conformance-secret-of-{user}",
    }


@contextlib.contextmanager
def running(ashlar, name, folder, https):
    (folder / "store").mkdir()
    # The suite chooses keys by these names.
    for naming in ([], ["--name", "testkey-1"], ["--name", "testkey-2"]):
        run(ashlar, "key", "new", folder / "store/keys", *naming)
    with STORES[name](ashlar, folder, https) as store:
        for user in map(identity, USERS):
            names = ["--id", user["user_id"], "--display-name", user["display_name"], "--email", user["email"]]
            keys = ["--access-key", user["access_key"], "--secret-key", user["secret_key"]]
            run(ashlar, "user", "create", *names, *keys, "--admin", store.admin_socket)
        yield store
