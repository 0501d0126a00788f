"""The package version of a binary, which sorts after the versions of all earlier builds in dpkg and in rpm.

    1.0.0.20261225205405.ge9e1db31758d    a build of a commit: the release number, the commit's time in UTC, the commit
    1.0.0.20261226093000.local            any other build, with the time when the binary was written

The separator is a dot, because a plus is not allowed in the tag of an image and means a space in some URLs.
"""

import json
import os
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

from .binary import Unusable, run


@dataclass(frozen=True)
class Build:
    """What a binary reports about itself."""

    number: str
    commit: str | None = None
    commit_seconds: int | None = None
    # None for a build without `ashlar version`.
    feature_level: int | None = None

    @classmethod
    def read(cls, binary: Path) -> Self:
        """Runs the binary, so it has to be one for this machine."""
        program = str(binary.resolve())
        commands = [line.split()[0] for line in run(program, "--help").splitlines() if line.startswith("  ")]
        if "version" not in commands:
            return cls(number=run(program, "--version").split()[1])
        said = json.loads(run(program, "version", "--json"))
        return cls(said["version"], said["commit"], said["commit_seconds"], said["feature_level"])


def of(build: Build, binary: Path, repository: Path) -> str:
    if build.feature_level is None:
        # These builds were packaged under the bare number, which sorts before all later builds.
        return build.number
    if build.commit and build.commit_seconds is not None and not is_modified(repository, build.commit):
        return f"{build.number}.{stamp(build.commit_seconds)}.g{build.commit}"
    written = int(os.environ.get("SOURCE_DATE_EPOCH", binary.stat().st_mtime))
    return f"{build.number}.{stamp(written)}.local"


def ordered(version: str) -> str:
    """For dpkg and rpm, where a pre-release sorts before its release only with a tilde: 1.1.0~rc1."""
    return version.replace("-", "~")


def stamp(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y%m%d%H%M%S")


def is_modified(repository: Path, commit: str) -> bool:
    """Whether the checkout is at this commit and has uncommitted changes, which the binary may contain."""
    git = ("git", "--no-optional-locks", "-C", str(repository))
    try:
        is_checked_out = run(*git, "rev-parse", "HEAD").startswith(commit)
    except Unusable:
        # The sources are from an archive.
        return False
    return is_checked_out and bool(run(*git, "status", "--porcelain", "--untracked-files=no"))
