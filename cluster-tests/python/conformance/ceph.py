"""Runs tests of ceph/s3-tests against a store."""

import configparser
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree import ElementTree

from harness.processes import run

from conformance.stores import USERS, identity
from conformance.upstream import Suite

SUITE = Suite(
    "https://github.com/ceph/s3-tests",
    "8f0ae7b404a3a2fcf7038bf1e6bf29544fe9b6a3",
    "S3TESTS",
    Path(__file__).with_name("requirements.txt"),
)
# The user of each section of the suite's configuration. The IAM sections must exist, but no listed test uses them.
SECTIONS = {f"s3 {user}": user for user in USERS} | {"iam": "main", "iam root": "main", "iam alt root": "alt"}
# Needs a user without any other bucket.
ALONE = "test_list_buckets_paginated"


def _environment(store):
    """Writes the suite's configuration, and returns an environment that names it."""
    url, config = urlsplit(store.url), configparser.RawConfigParser()
    config["DEFAULT"] = {"host": url.hostname, "port": url.port, "is_secure": url.scheme == "https"}
    config["fixtures"] = {"bucket prefix": "s3t-{random}-"}
    for section, user in SECTIONS.items():
        config[section] = identity(user) | {"api_name": "default", "tenant": ""}
    config["s3 main"]["storage_classes"] = "STANDARD_IA,GLACIER"
    path = store.folder / "s3tests.conf"
    with path.open("w") as file:
        config.write(file)

    environment = SUITE.environment() | {"S3TEST_CONF": str(path), "AWS_MAX_ATTEMPTS": "1", "PYTHONWARNINGS": "ignore"}
    if store.certificate:
        # Some tests connect by themselves, and trust only what the machine trusts.
        environment |= dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"), str(store.certificate))
    return environment


def _batches(tests):
    """Yields names, and how many processes run them.

    The lifecycle tests mostly sleep, and expect actions within seconds, so they do not run beside the others.
    """
    lifecycle = [name for name in tests if "lifecycle" in name or name == "test_delete_marker_expiration"]
    yield [name for name in tests if name == ALONE], 1
    yield lifecycle, 8
    yield [name for name in tests if name != ALONE and name not in lifecycle], 3


def failures(source, store, tests, reports):
    """Runs `tests`, which maps names to pytest's ids. Returns the error of each one that fails or is skipped.

    The folder `reports` gets the suite's own reports, with tracebacks.
    """
    # Any other style of traceback parses the suite's 20,000 lines again for each failure.
    pytest = [SUITE.python(), "-m", "pytest", "-q", "--timeout=300", "--tb=native", "-p", "no:cacheprovider"]
    environment, failed = _environment(store), {}
    for number, (names, processes) in enumerate(_batches(tests)):
        if not names:
            continue
        report, workers = reports / f"{number}.xml", min(processes, len(names))
        parallel = [f"--numprocesses={workers}", "--maxschedchunk=1"] if workers > 1 else []
        ids = [tests[name] for name in names]
        done = run(*pytest, *parallel, f"--junitxml={report}", *ids, check=False, cwd=source, env=environment)
        assert done.returncode in (0, 1), f"the suite did not run:\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}"
        cases = list(ElementTree.parse(report).iter("testcase"))
        assert {case.get("name") for case in cases} == set(names)
        for case in cases:
            for problem in case:
                if problem.tag in ("failure", "error", "skipped"):
                    failed.setdefault(case.get("name"), problem.get("message", "").partition("\n")[0])
    return failed
