"""Three real nodes, with the command line and boto3 clients as their users have them."""

import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import traceback

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "bench"))
from cluster import KEYS, Cluster  # noqa: E402

ROOT_KEYS = (*KEYS.values(), None)


def until(what, look, seconds=30):
    """Other nodes receive a change within moments."""
    deadline = time.monotonic() + seconds
    while not (found := look()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.05)
    return found


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def server(command, port, log, seconds=30, **options):
    """A process that listens on loopback."""
    with open(log, "ab") as output:
        process = subprocess.Popen([str(word) for word in command], stdout=output, stderr=output, **options)
    try:
        until(f"{command[0]} to listen", lambda: process.poll() is not None or listens(port), seconds)
        assert process.poll() is None, log.read_text()
        yield process
    finally:
        process.terminate()
        process.wait()


def error(call, **arguments):
    """The code of the call's error; None if it succeeds."""
    try:
        call(**arguments)
    except ClientError as refused:
        return refused.response["Error"]["Code"]
    return None


def keys_of(reply):
    """From the command line or from STS."""
    if "Credentials" in reply:
        return tuple(reply["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
    return reply["access_key"], reply["secret_key"], None


def policy(*statements):
    """Each statement is an effect, actions, a resource, and further fields."""
    full = [
        {"Effect": effect, "Action": action, "Resource": "*" if of == "*" else f"arn:aws:s3:::{of}", **dict(*more)}
        for effect, action, of, *more in statements
    ]
    return json.dumps({"Version": "2012-10-17", "Statement": full})


class World:
    def __init__(self, ashlar, folder, port):
        self.ashlar, self.folder, self.port = ashlar, folder, port
        self.cluster = Cluster(ashlar, folder, port, drives=2)
        self.cluster.capacity = "1 GiB"
        self.session = boto3.Session(region_name="us-east-1")
        # What must appear in no log.
        self.secrets = [ROOT_KEYS[1]]

    def url(self, node=0):
        return self.cluster.nodes[node].url

    def client(self, service, keys=(None, None, None), node=0, url=None, **options):
        self.secrets += [secret for secret in keys[1:] if secret]
        names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
        options = {"config": Config(retries={"total_max_attempts": 1}), **options}
        return self.session.client(
            service, endpoint_url=url or self.url(node), **dict(zip(names, keys, strict=True)), **options
        )

    def s3(self, keys=ROOT_KEYS, node=0, **options):
        return self.client("s3", keys, node, **options)

    def run(self, *words, keys=None, url=None):
        """As the operator, or with keys over the S3 port."""
        where, environment = ["--admin", self.folder / "0/data/admin.sock"], dict(os.environ)
        if keys:
            where = ["--endpoint", url or self.url()]
            names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
            environment |= {name: value or "" for name, value in zip(names, keys, strict=True)}
        command = [str(word) for word in (self.ashlar, *words, *where, "--json")]
        return subprocess.run(command, capture_output=True, text=True, check=False, env=environment)

    def say(self, *words, **options):
        done = self.run(*words, **options)
        assert done.returncode == 0, f"{words}: {done.stderr}"
        return json.loads(done.stdout)

    def refused(self, reason, *words, **options):
        done = self.run(*words, **options)
        assert done.returncode == 1 and reason in done.stderr, f"{words}: {done.returncode} {done.stderr}"

    def file(self, name, text):
        (self.folder / name).write_text(text)
        return self.folder / name

    def bucket(self, name):
        """With the object `a/key`."""
        self.s3().create_bucket(Bucket=name)
        self.s3().put_object(Bucket=name, Key="a/key", Body=b"data")

    def reads(self, keys, bucket, code=None, key="a/key"):
        """Waits until every node answers a read with this error, or with none."""
        for node in range(len(self.cluster.nodes)):
            get = self.s3(keys, node).get_object
            until(f"{code} on node {node}", lambda get=get: error(get, Bucket=bucket, Key=key) == code, 10)

    def restart(self, node, settings=None):
        known = self.cluster.nodes[node]
        known.process.kill()
        known.process.wait()
        if settings is not None:
            lines = (known.folder / "node.toml").read_text().splitlines(keepends=True)
            (known.folder / "node.toml").write_text(
                "".join(line for line in lines if not line.startswith("s3.")) + settings
            )
        known.process = self.cluster.launch(known.folder)
        until("the node to listen", lambda: listens(known.port))

    def audit(self):
        lines = [line for log in self.folder.glob("*/data/audit.log") for line in log.read_text().splitlines()]
        return [json.loads(line) for line in lines]

    def check_logs(self):
        logs = [*self.folder.glob("*/data/audit.log"), *self.folder.glob("[0-9]/log")]
        text = "".join(log.read_text() for log in logs)
        assert "PutAccessKey" in text
        assert [secret for secret in self.secrets if secret in text] == []


def run_parts(usage, port, usual, sets, kind=World):
    """Runs the sets and test functions that the command line names, or else `usual`. Returns the exit code."""
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    known = sets | {part.__name__: [part] for parts in (usual, *sets.values()) for part in parts}
    if "ASHLAR_BIN" not in os.environ or not set(sys.argv[1:]) <= set(known):
        sys.exit(f"{usage}\nParts: {', '.join(known)}")
    failed = 0
    with tempfile.TemporaryDirectory(prefix="ashlar-world-") as folder:
        port = int(os.environ.get("ASHLAR_TEST_PORT", port))
        world = kind(os.path.abspath(os.environ["ASHLAR_BIN"]), pathlib.Path(folder), port)
        try:
            world.cluster.form(3)
            for part in [*([part for name in sys.argv[1:] for part in known[name]] or usual), kind.check_logs]:
                began = time.monotonic()
                try:
                    part(world)
                    print(f"ok {part.__name__}, {time.monotonic() - began:.0f} s", flush=True)
                except Exception:  # noqa: BLE001
                    failed += 1
                    print(f"{traceback.format_exc()}FAILED part {part.__name__}", flush=True)
        finally:
            world.cluster.stop()
    return 1 if failed else 0
