"""Clusters of real nodes, with the command line and boto3 clients as their users have them."""

import contextlib
import json
import os
import tempfile
from pathlib import Path

from bench import cluster as bench

from harness import s3
from harness.ports import listens, reserved_ports
from harness.processes import run, tail, watch_log
from harness.s3 import NO_KEYS, ROOT_KEYS, error
from harness.wait import until

# How many nodes a test may add with `start`.
SPARE_NODES = 2


class Cluster(bench.Cluster):
    """The benchmarks' cluster, in a temporary folder and on free ports. `with` forms it, and stops and deletes it.

    `settings` are lines of every node.toml. `encrypted` adds a key file. `bootstrap` replaces the options of
    `ashlar cluster bootstrap`.
    """

    def __init__(
        self,
        ashlar,
        nodes=3,
        drives=2,
        capacity="1 GiB",
        settings=bench.Cluster.settings,
        encrypted=False,
        bootstrap=None,
    ):
        self.bootstrap = bootstrap or self.bootstrap
        self._resources = contextlib.ExitStack()
        folder = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="ashlar-")))
        super().__init__(str(ashlar), folder, self.free_ports(3 * (nodes + SPARE_NODES)), drives)
        self.size, self.capacity, self.common_settings = nodes, capacity, settings
        if encrypted:
            run(ashlar, "key", "new", folder / "keys")
            self.common_settings += f'key_file = "{folder}/keys"\n'
        # What must appear in no log.
        self.secrets = [ROOT_KEYS[1]]

    def __enter__(self):
        with self._resources as resources:
            resources.callback(self.stop)
            self.form(self.size)
            self._resources = resources.pop_all()
        return self

    def __exit__(self, failure, *_):
        with self._resources:
            if failure is not None:
                # The folder is gone by the time that the failure is reported.
                for node in self.nodes:
                    print(f"end of {node.folder / 'log'}:\n{tail(node.folder / 'log')}")
            else:
                logs = self.logs()
                leaked = [secret for secret in set(self.secrets) if secret in logs]
                assert leaked == []

    def free_ports(self, count=1):
        """The first of `count` consecutive ports, which are reserved for as long as the cluster exists."""
        return self._resources.enter_context(reserved_ports(count))

    def node_settings(self, _number):
        """Further lines for one node. For subclasses."""
        return ""

    def start(self, number):
        self.settings = self.common_settings + self.node_settings(number)
        watch_log(self.folder / str(number) / "log")
        super().start(number)

    def restart(self, node, s3_settings=None):
        """Kills a node and starts it. `s3_settings` replace the lines of its node.toml that begin with `s3.`."""
        known = self.nodes[node]
        known.process.kill()
        known.process.wait()
        if s3_settings is not None:
            config = known.folder / "node.toml"
            kept = [line for line in config.read_text().splitlines(keepends=True) if not line.startswith("s3.")]
            config.write_text("".join(kept) + s3_settings)
        known.process = self.launch(known.folder)
        until("the node to listen", lambda: listens(known.port))

    def url(self, node=0):
        return self.nodes[node].url

    def metrics_url(self, node=0):
        return f"http://127.0.0.1:{self.nodes[node].port + 2}/metrics"

    def admin_socket(self, node=0):
        return self.nodes[node].folder / "data/admin.sock"

    def client(self, service, keys=NO_KEYS, node=0, url=None, **options):
        self.secrets += [secret for secret in keys[1:] if secret]
        return s3.client(service, url or self.url(node), keys, **options)

    def s3(self, keys=ROOT_KEYS, node=0, **options):
        return self.client("s3", keys, node, **options)

    def run(self, *words, keys=None, node=0, url=None, check=False):
        """Runs `ashlar WORDS --json` as the operator, or with keys over the S3 port. Returns the finished process."""
        __tracebackhide__ = True
        where = ["--endpoint", url or self.url(node)] if keys else ["--admin", self.admin_socket(node)]
        environment = os.environ | (s3.environment(keys) if keys else {})
        return run(self.program, *words, *where, "--json", check=check, env=environment)

    def cli(self, *words, **options):
        """The reply of a command that must succeed."""
        __tracebackhide__ = True
        return json.loads(self.run(*words, check=True, **options).stdout)

    def refused(self, reason, *words, **options):
        """Checks that a command fails with this text in its message."""
        done = self.run(*words, **options)
        assert done.returncode == 1, done
        assert reason in done.stderr

    def file(self, name, text):
        (self.folder / name).write_text(text)
        return self.folder / name

    def bucket(self, name):
        """Creates a bucket with the object `a/key`."""
        self.s3().create_bucket(Bucket=name)
        self.s3().put_object(Bucket=name, Key="a/key", Body=b"data")

    def reads(self, keys, bucket, code=None, key="a/key"):
        """Waits until every node answers a read with this error, or with none."""
        __tracebackhide__ = True
        for node in self.nodes:
            get = self.s3(keys, node.number).get_object
            what = f"the error of a read on node {node.number}"
            until(what, lambda get=get: error(get, Bucket=bucket, Key=key), 10, equals=code)

    def audit(self):
        lines = [line for log in self.folder.glob("*/data/audit.log") for line in log.read_text().splitlines()]
        return [json.loads(line) for line in lines]

    def logs(self):
        """The text of all nodes' logs and audit logs."""
        logs = [*self.folder.glob("*/data/audit.log"), *(node.folder / "log" for node in self.nodes)]
        return "".join(log.read_text() for log in logs)
