"""Programs and rights that a test needs from its machine."""

import contextlib
import fcntl
import os
import shutil

import pytest

from harness import ROOT


def unavailable(reason):
    """Skips the test, or fails it under ASHLAR_NO_SKIP=1."""
    __tracebackhide__ = True
    if os.environ.get("ASHLAR_NO_SKIP") == "1":
        pytest.fail(f"{reason}, and ASHLAR_NO_SKIP=1 forbids skipping", pytrace=False)
    pytest.skip(reason)


def tool(name, *, root=False):
    """The path of a program. With `root`, the test must also run as root."""
    __tracebackhide__ = True
    if root and os.geteuid() != 0:
        unavailable(f"{name} needs root")
    return shutil.which(name) or unavailable(f"{name} is not installed")


@contextlib.contextmanager
def install_folder(name):
    """Yields `target/NAME`, which no other pytest process installs into meanwhile."""
    folder = ROOT / "target" / name
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "install.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield folder
