"""The website and notification tests of localstack/localstack. LOCALSTACK_ONLY selects some, like pytest's `-k`."""

import os
from pathlib import Path

import pytest
from harness.dev import running_dev
from harness.processes import run

from conformance.upstream import Suite

pytestmark = pytest.mark.release(part="conformance")

HERE = Path(__file__).parent / "localstack"
SUITE = Suite(
    "https://github.com/localstack/localstack",
    "8b9a79f05846835cf4dff63ab7eefdde9df83783",
    "LOCALSTACK",
    HERE / "requirements.txt",
)


def test_only_the_expected_fields_differ_from_the_recordings_of_aws(ashlar, folder, free_ports, resources):
    session = [SUITE.python(), HERE / "session.py", SUITE.checkout()]
    (folder / "store").mkdir()
    run(ashlar, "key", "new", folder / "store/keys")
    resources.enter_context(running_dev(ashlar, folder))

    only = ["-k", os.environ["LOCALSTACK_ONLY"]] if os.environ.get("LOCALSTACK_ONLY") else []
    environment = SUITE.environment() | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    print(run(*session, ashlar, folder / "ready.json", free_ports(), *only, env=environment).stdout)
