"""Runs the website and notification tests of localstack/localstack, unchanged. `test_localstack.py` starts this.

    session.py CHECKOUT ASHLAR READY-FILE WEBHOOK-PORT [PYTEST-ARGUMENTS]

It needs a process of its own, because it replaces imports and name resolution. Responses and events are compared with
the snapshots that were recorded from AWS, including the fields that localstack skips for itself.

The exit code is 1 unless the tests in expected.py fail exactly as listed there and all others pass.
"""

import collections
import json
import os
import pathlib
import socket
import subprocess
import sys
import types

import boto3
import checkout
import expected
import pytest
import services
from botocore.config import Config
from botocore.exceptions import ClientError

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


def isolate():
    """Keeps the tests from all other hosts."""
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


def main(source, ashlar, ready, port, *arguments):
    isolate()
    source, store = pathlib.Path(source), Store(ashlar, json.loads(pathlib.Path(ready).read_text()))
    with services.Receiver(int(port), store) as receiver:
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
        code = pytest.main([*options, *arguments, *tests], [shared, results])
        receiver.shutdown()
    finished = code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
    return 0 if results.show(complete=not arguments) and finished else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
