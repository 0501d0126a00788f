"""Fixtures and hooks for all areas."""

import contextlib
import os
import sys
import tempfile
from pathlib import Path

import pytest

# Before the first import of these packages, so that assertions in helper modules show their values too.
pytest.register_assert_rewrite(*(file.parent.name for file in Path(__file__).parent.glob("*/__init__.py")))

from harness import ROOT  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.ports import reserved_ports  # noqa: E402
from harness.processes import log_tails  # noqa: E402
from harness.stores import running_minio, running_seaweedfs  # noqa: E402


def pytest_configure():
    # A client without keys must not ask a cloud's metadata service for some.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    # The programs of the virtual environment come first, also if it is not activated. Debian keeps servers in sbin.
    os.environ["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"], "/usr/sbin", "/sbin"])


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    for item in items:
        release = item.get_closest_marker("release")
        if (release or item.get_closest_marker("timed")) and not (release and release.kwargs.get("part")):
            raise pytest.UsageError(f'{item.nodeid} would run in no tier: mark it with release(part="NAME")')


def pytest_runtest_setup(item):
    if item.get_closest_marker("timed") and int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")) > 1:
        pytest.fail("a timed test must run alone: leave out -n", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.failed:
        report.sections += [(f"end of {path}", text) for path, text in log_tails().items() if text]
    return report


def pytest_terminal_summary(terminalreporter):
    """Prints the figures of all tests, also of those that passed. `.ci/release` collects these lines."""
    calls = [report for outcome in ("passed", "failed") for report in terminalreporter.getreports(outcome)]
    calls = sorted((report for report in calls if report.when == "call"), key=lambda report: report.start)
    if lines := [line for report in calls for name, line in report.user_properties if name == "figure"]:
        terminalreporter.section("goals and bounds")
        terminalreporter.write_line("\n".join(lines))


@pytest.fixture
def check_figures(record_property):
    """`check_figures(*figures)` reports each `bench.goals.Figure`, and then fails if one of them breaks its bound."""

    def check(*figures):
        __tracebackhide__ = True
        for figure in figures:
            record_property("figure", figure.line())
        if broken := [figure.line() for figure in figures if not figure.holds()]:
            pytest.fail(f"beyond the bound: {'; '.join(broken)}")

    return check


@pytest.fixture(scope="session")
def ashlar():
    """The path of the program under test."""
    path = Path(os.environ.get("ASHLAR_BIN") or ROOT / "target/debug/ashlar").resolve()
    if not path.is_file():
        pytest.fail(f"{path} does not exist: run `cargo build -p ashlar`, or set ASHLAR_BIN", pytrace=False)
    return path


@pytest.fixture
def resources():
    """An ExitStack that is closed after the test, when a failure has been reported with the logs."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def folder(resources):
    """A temporary folder. Unlike that of `tmp_path`, its path is short enough for Unix sockets."""
    return Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="ashlar-")))


@pytest.fixture
def free_ports(resources):
    """`free_ports(count=1)` returns the first of so many consecutive ports, which are reserved for this test."""
    return lambda count=1: resources.enter_context(reserved_ports(count))


@pytest.fixture(scope="module")
def cluster(ashlar):
    """Three nodes that the tests of one file share."""
    with Cluster(ashlar) as running:
        yield running


@pytest.fixture
def new_cluster(ashlar, resources):
    """`new_cluster(**options)` returns a running cluster for this test alone. The options are those of `Cluster`."""
    return lambda **options: resources.enter_context(Cluster(ashlar, **options))


@pytest.fixture
def minio(resources):
    return resources.enter_context(running_minio())


@pytest.fixture
def seaweedfs(resources):
    return resources.enter_context(running_seaweedfs())
