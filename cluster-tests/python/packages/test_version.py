"""Package versions sort in the order of their builds, by the tools that install them."""

import itertools
import os
import tomllib

import pytest
from formats import version
from formats.version import Build

from harness import ROOT
from harness.processes import run
from harness.tools import tool

RELEASED = 1_798_232_045


@pytest.fixture
def version_of(folder, monkeypatch):
    """The version of a build whose binary was written at the given time, with `folder` as the source tree."""
    monkeypatch.delenv("SOURCE_DATE_EPOCH", raising=False)

    def of(build, written=0):
        binary = folder / "ashlar"
        binary.touch()
        os.utime(binary, (written, written))
        return version.ordered(version.of(build, binary, folder))

    return of


@pytest.fixture
def history(version_of):
    """Pairs of an earlier and a later version. The names of the commits sort the other way round."""
    versions = [
        version_of(Build("0.1.0")),
        version_of(Build("0.1.0", "ffffffffffff", RELEASED + 1, 5)),
        version_of(Build("0.1.0", "999999999999", RELEASED + 2, 5)),
        version_of(Build("0.1.0", feature_level=5), written=RELEASED + 3),
        version_of(Build("0.1.0", feature_level=5), written=RELEASED + 4),
        version_of(Build("0.1.0", "000000000000", RELEASED + 10 * 365 * 86400, 5)),
        version_of(Build("1.0.0-rc1", "000000000000", RELEASED + 9, 6)),
        version_of(Build("1.0.0", "000000000000", RELEASED, 6)),
        version_of(Build("1.0.0", feature_level=6), written=RELEASED + 1),
        version_of(Build("1.0.1", "000000000000", RELEASED, 6)),
        version_of(Build("1.10.0", "000000000000", RELEASED, 6)),
    ]
    assert versions[0] == "0.1.0"
    return itertools.combinations(versions, 2)


def test_dpkg_sorts_later_builds_after_earlier_ones(history):
    for earlier, later in history:
        run(tool("dpkg"), "--compare-versions", earlier, "lt", later)


def test_rpm_sorts_later_builds_after_earlier_ones(history):
    for earlier, later in history:
        macro = f"%{{lua:print(rpm.vercmp('{earlier}', '{later}'))}}"
        assert run(tool("rpm"), "--eval", macro).stdout == "-1\n", f"{earlier} < {later}"


def test_uncommitted_changes_do_not_get_the_version_of_their_commit(folder, version_of):
    git = [tool("git"), "-C", folder, "-c", "user.name=Test", "-c", "user.email=test@example.net"]
    (folder / "source").write_text("first")
    for words in (["init"], ["add", "source"], ["commit", "--no-gpg-sign", "--message", "first"]):
        run(*git, *words)
    commit = run(*git, "rev-parse", "HEAD").stdout[:12]
    build = Build("0.1.0", commit, RELEASED, 5)
    assert version_of(build, written=RELEASED + 1) == f"0.1.0.20261225205405.g{commit}"
    (folder / "source").write_text("changed")
    assert version_of(build, written=RELEASED + 1) == "0.1.0.20261225205406.local"


def test_only_the_tag_of_the_version_is_released():
    number = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    run(ROOT / "packaging/check-tag", f"v{number}")
    for tag in (number, f"v{number}-rc1", "v0.1.0"):
        refused = run(ROOT / "packaging/check-tag", tag, check=False)
        assert (refused.returncode, f"needs v{number}" in refused.stderr) == (1, True)
