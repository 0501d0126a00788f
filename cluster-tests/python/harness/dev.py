"""`ashlar dev`, for tests of what its users get and of options that only it has."""

import contextlib
import json

from harness import s3
from harness.ports import reserved_ports
from harness.processes import process, run, tail
from harness.s3 import ROOT_KEYS
from harness.wait import until

READY_SECONDS = 120
# RPC, metrics, websites and the console are 100, 200, 300 and 400 above the S3 ports of up to ten nodes.
PORTS = 410


class Dev:
    """A running `ashlar dev`. Its methods are named like those of `Cluster`."""

    def __init__(self, ashlar, directory, started, nodes):
        self.program, self.directory, self.process, self.nodes = ashlar, directory, started, nodes
        # With --tls.
        self.certificate = directory / "s3-cert.pem" if self.url().startswith("https:") else None

    def url(self, node=0):
        return self.nodes[node]["s3"]

    def metrics_url(self, node=0):
        return self.nodes[node]["metrics"]

    def s3(self, keys=ROOT_KEYS, node=0, **options):
        return s3.client("s3", self.url(node), keys, verify=self.certificate and str(self.certificate), **options)

    def run(self, *words, check=False):
        __tracebackhide__ = True
        return run(self.program, *words, "--admin", self.nodes[0]["admin"], "--json", check=check)

    def cli(self, *words):
        """The reply of a command that must succeed."""
        __tracebackhide__ = True
        return json.loads(self.run(*words, check=True).stdout)


@contextlib.contextmanager
def running_dev(ashlar, folder, *options, port=None):
    """Keeps its data in `folder`/store, so another start in the same folder continues with it.

    `port` is the first of `PORTS` reserved ones, for a test that needs the same addresses after a restart.
    """
    ready, log = folder / "ready.json", folder / "dev.log"
    ready.unlink(missing_ok=True)
    with contextlib.nullcontext(port) if port else reserved_ports(PORTS) as first:
        command = [ashlar, "dev", "--dir", folder / "store", "--listen", f"127.0.0.1:{first}", "--ready-file", ready]
        with process([*command, "--access-key", ROOT_KEYS[0], "--secret-key", ROOT_KEYS[1], *options], log) as started:
            until("ashlar dev to start", lambda: ready.exists() or started.poll() is not None, READY_SECONDS)
            assert started.poll() is None, tail(log)
            yield Dev(ashlar, folder / "store", started, json.loads(ready.read_text())["nodes"])
