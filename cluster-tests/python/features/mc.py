"""MinIO's client at its defaults, against any store."""

import json
import os
import shlex
import subprocess

from harness.tools import tool


def with_keys(url, keys):
    return url.replace("//", f"//{keys[0]}:{keys[1]}@")


class Mc:
    """The alias `s` is the store. Commands run in `folder`."""

    def __init__(self, url, keys, folder):
        self.folder = folder
        self.environment = os.environ | {"MC_HOST_s": with_keys(url, keys), "MC_CONFIG_DIR": str(folder / "mc")}

    def command(self, line):
        return {"args": [tool("mc"), *shlex.split(line)], "env": self.environment, "cwd": self.folder, "text": True}

    def run(self, line, **options):
        return subprocess.run(**self.command(line), capture_output=True, check=False, timeout=60, **options)

    def __call__(self, line, **options):
        """The output of a command that must succeed."""
        done = self.run(line, **options)
        assert done.returncode == 0, (line, done.stdout, done.stderr)
        return done.stdout

    def json(self, line):
        return [json.loads(row) for row in self(f"{line} --json").splitlines()]
