#!/usr/bin/env python3
"""Runs the website and notification tests of localstack/localstack, unchanged, against an `ashlar dev` of its own.

    LOCALSTACK=CHECKOUT ASHLAR_BIN=BINARY cluster-tests/python/conformance/localstack/session.py [PYTEST-ARGUMENTS]

CHECKOUT is a whole checkout of localstack/localstack at 8b9a79f05, kept outside this project. The `python3` on the PATH
needs boto3, localstack-snapshot 0.4.0, pytest, requests and xmltodict. PORT (default 19000) is the first of 400
loopback ports. Responses and events are compared with the snapshots that were recorded from AWS, including the fields
that localstack skips for itself.

The exit code is 1 unless the tests in expected.py fail exactly as listed there and all others pass.
"""

import collections
import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import types

sys.dont_write_bytecode = True

import boto3  # noqa: E402
import checkout  # noqa: E402
import expected  # noqa: E402
import pytest  # noqa: E402
import services  # noqa: E402
from botocore.config import Config  # noqa: E402
from botocore.exceptions import ClientError  # noqa: E402

# Each group has its tests below tests/aws/services/s3, and their number.
GROUPS = {
    "website": ("test_s3.py::TestS3StaticWebsiteHosting", 14),
    "sqs": ("test_s3_notifications_sqs.py", 18),
    "sns": ("test_s3_notifications_sns.py", 4),
    "lambda": ("test_s3_notifications_lambda.py", 3),
    "eventbridge": ("test_s3_notifications_eventbridge.py", 5),
}


class Store:
    """The snapshots were recorded by an IAM user, so an event names two principals: the user and the bucket's owner.

    Here `owner` creates the buckets, and `user` makes the requests of the tests.
    """

    def __init__(self, ashlar, ready):
        self.ashlar, self.node = ashlar, ready["nodes"][0]
        self.owner, self.user = self.add_user("conformance-owner"), self.add_user("conformance-user")
        # Only a class with a profile archives its objects.
        self.admin("cluster", "set", "class.GLACIER", "4+2")

    def admin(self, *words):
        command = [self.ashlar, *words, "--admin", self.node["admin"], "--json"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{words}: {done.stderr}"
        return json.loads(done.stdout)

    def add_user(self, name):
        keys = self.admin("user", "create", name)
        self.admin("policy", "attach", "readwrite", "--user", name)
        return {"aws_access_key_id": keys["access_key"], "aws_secret_access_key": keys["secret_key"]}

    def create_bucket(self, region, **arguments):
        """With the default encryption that every new bucket has in AWS."""
        s3 = self.client(self.owner, region)
        s3.create_bucket(**arguments)
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        s3.put_bucket_encryption(Bucket=arguments["Bucket"], ServerSideEncryptionConfiguration={"Rules": rules})

    def client(self, keys, region, config=None):
        config = Config(retries={"total_max_attempts": 1}).merge(config or Config())
        return boto3.client("s3", region, endpoint_url=self.node["s3"], config=config, **keys)


@contextlib.contextmanager
def running(ashlar, folder, port):
    ready, log = folder / "ready.json", folder / "log"
    command = [ashlar, "dev", "--dir", folder / "store", "--listen", f"127.0.0.1:{port}", "--ready-file", ready]
    (folder / "store").mkdir()
    subprocess.run([ashlar, "key", "new", folder / "store/keys"], capture_output=True, check=True)
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + 120
        while not ready.exists():
            if process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"{log.read_text()}ashlar dev did not start")
            time.sleep(0.1)
        yield Store(ashlar, json.loads(ready.read_text()))
    finally:
        process.terminate()
        process.wait()


def isolate():
    """Keeps the tests from all other hosts, from the caller's AWS settings, and from rewriting snapshots."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "SNAPSHOT_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
    )
    resolve = socket.getaddrinfo

    def loopback_only(host, *arguments, **options):
        if host != "127.0.0.1" and not host.endswith(".localhost"):
            raise socket.gaierror(f"the tests must not reach {host}")
        return resolve("127.0.0.1", *arguments, **options)

    socket.getaddrinfo = loopback_only


def name_of(item):
    group = next(group for group, (tests, _) in GROUPS.items() if f"/{tests}::" in item.nodeid)
    return f"{group}/{item.name}"


def differences(snapshot):
    """Returns the path of each field that differs from the recording, with both values."""
    try:
        snapshot._assert_all()
    except AssertionError as error:
        return {
            "/".join(map(str, [match.key, *change.path(output_format="list")])): f"AWS {change.t1!r}, got {change.t2!r}"
            for match in error.result
            for changes in match.result.values()
            for change in changes
        }
    return {}


class Results:
    """A pytest plugin that compares snapshots, and records in which ways each test fails."""

    def __init__(self):
        self.problems = {}

    def pytest_collection_finish(self):
        checkout.Absent.tests_run = True

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        problems = self.problems.setdefault(name_of(item), {})
        if call.excinfo:
            error = call.excinfo.value
            kind = error.response["Error"]["Code"] if isinstance(error, ClientError) else call.excinfo.typename
            frames = [frame for frame in call.excinfo.traceback if frame.path == item.path]
            problems[f"{kind} in line {frames[0].lineno + 1}" if frames else kind] = str(error)
        # Also after an exception, so that an expected one hides no difference in the steps before it.
        if call.when == "call" and "snapshot" in item.funcargs:
            problems |= differences(item.funcargs["snapshot"])
            if problems and report.passed:
                report.outcome, report.longrepr = "failed", "differs from its snapshot"
        return report

    def show(self, complete):
        """Returns whether everything is as expected."""
        good, counts = bool(self.problems), collections.Counter()
        for name, problems in self.problems.items():
            reason, listed = expected.FAILURES.get(name, (None, []))
            counts[name.partition("/")[0], not problems] += 1
            if set(problems) != set(listed):
                good = False
                print(f"UNEXPECTED {name}")
                for what in sorted(set(problems) - set(listed)):
                    print(f"    {what}: {problems[what]}")
                for what in sorted(set(listed) - set(problems)):
                    print(f"    {what}: listed in expected.py, but did not occur")
            elif problems:
                print(f"expected failure {name}: {reason}")
        for group, (_, total) in GROUPS.items():
            print(f"{group}: {counts[group, True]} of {total} passed, {counts[group, False]} failed")
            good &= not complete or counts[group, True] + counts[group, False] == total
        return good


def main():
    source = pathlib.Path(os.environ.get("LOCALSTACK", "")).resolve()
    if "ASHLAR_BIN" not in os.environ or not (source / "tests/aws/conftest.py").exists():
        print(__doc__, file=sys.stderr)
        return 2
    port = int(os.environ.get("PORT", "19000"))
    isolate()
    with (
        tempfile.TemporaryDirectory(prefix="ashlar-localstack-") as folder,
        running(os.path.abspath(os.environ["ASHLAR_BIN"]), pathlib.Path(folder), port) as store,
        services.Receiver(port + 399, store) as receiver,
    ):
        checkout.install(source, "localhost", int(store.node["website"].rpartition(":")[2]))
        shared = types.ModuleType("shared")
        shared.store = pytest.fixture(name="store")(lambda: store)
        shared.receiver = pytest.fixture(name="receiver")(lambda: receiver)
        # Only this fixture: the hooks of the same file would start the emulator.
        shared.snapshot = checkout.load(source / "tests/aws/conftest.py").snapshot
        results = Results()
        options = ["-q", "--tb=no", "-rN", "--disable-warnings", "--noconftest", "--import-mode=importlib"]
        options += ["-c", os.devnull, "--rootdir", str(source), "-p", "no:cacheprovider", "-p", "plugin"]
        tests = [f"{source}/tests/aws/services/s3/{tests}" for tests, _ in GROUPS.values()]
        code = pytest.main([*options, *sys.argv[1:], *tests], [shared, results])
        receiver.shutdown()
    finished = code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
    return 0 if results.show(complete=not sys.argv[1:]) and finished else 1


if __name__ == "__main__":
    sys.exit(main())
