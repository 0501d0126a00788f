"""Test suites of other projects. They stay outside this one, and run with pinned packages of their own."""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from harness import ROOT
from harness.processes import run
from harness.tools import tool, unavailable


@dataclass
class Suite:
    repository: str
    commit: str
    # The environment variable that can name a checkout.
    variable: str
    requirements: Path

    @property
    def home(self):
        return ROOT / "target" / self.repository.rpartition("/")[2]

    def checkout(self):
        """The folder that the variable names, or else a clone in target/. It must be the pinned commit, unchanged."""
        given = os.environ.get(self.variable)
        folder = Path(given or self.home / "checkout").resolve()
        git = [tool("git"), "-C", folder]
        if not given and not (folder / ".git/index").exists():
            run(git[0], "init", "--quiet", folder)
            fetched = run(*git, "fetch", "--quiet", "--depth=1", self.repository, self.commit, check=False)
            if fetched.returncode != 0:
                unavailable(f"{self.variable} is not set, and {self.repository} cannot be fetched: {fetched.stderr}")
            run(*git, "checkout", "--quiet", self.commit)
        assert run(*git, "rev-parse", "HEAD").stdout.strip() == self.commit, f"{folder} is at another commit"
        assert run(*git, "status", "--porcelain", "--untracked-files=no").stdout == "", f"{folder} has changes"
        return folder

    def python(self):
        """The interpreter of an environment with the pinned packages."""
        venv = self.home / "python"
        installed, wanted = venv / "installed.txt", f"{sys.version}\n{venv}\n{self.requirements.read_text()}"
        if not installed.exists() or installed.read_text() != wanted:
            run(sys.executable, "-m", "venv", "--clear", venv)
            run(venv / "bin/pip", "install", "--quiet", "--no-deps", "-r", self.requirements)
            installed.write_text(wanted)
        return venv / "bin/python"

    def environment(self):
        """The caller's, without its settings for AWS, pytest, snapshots and proxies."""

        def is_inherited(name):
            return not name.startswith(("AWS_", "PYTEST_", "SNAPSHOT_")) and not name.lower().endswith("_proxy")

        return {name: value for name, value in os.environ.items() if is_inherited(name)} | {
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            # Compiling the tests takes seconds in every process. The cache stays out of the checkout.
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONPYCACHEPREFIX": str(self.home / "bytecode"),
        }
