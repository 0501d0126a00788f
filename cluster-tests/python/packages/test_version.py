"""Package versions sort in the order of their builds, by the tools that install them.

    cd packaging && python3 -m unittest discover -s tests
"""

import itertools
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from formats import version
from formats.version import Build

RELEASED = 1_798_232_045


class Versions(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ))
        os.environ.pop("SOURCE_DATE_EPOCH", None)

    def of(self, build, written=0):
        binary = self.folder / "ashlar"
        binary.touch()
        os.utime(binary, (written, written))
        return version.ordered(version.of(build, binary, self.folder))

    def history(self):
        """Pairs of an earlier and a later version. The names of the commits sort the other way round."""
        versions = [
            self.of(Build("0.1.0")),
            self.of(Build("0.1.0", "ffffffffffff", RELEASED + 1, 5)),
            self.of(Build("0.1.0", "999999999999", RELEASED + 2, 5)),
            self.of(Build("0.1.0", feature_level=5), written=RELEASED + 3),
            self.of(Build("0.1.0", feature_level=5), written=RELEASED + 4),
            self.of(Build("0.1.0", "000000000000", RELEASED + 10 * 365 * 86400, 5)),
            self.of(Build("0.1.1", "000000000000", RELEASED, 5)),
            self.of(Build("0.2.0-rc1", "000000000000", RELEASED + 9, 6)),
            self.of(Build("0.2.0", "000000000000", RELEASED, 6)),
        ]
        self.assertEqual(versions[0], "0.1.0")
        return itertools.combinations(versions, 2)

    @unittest.skipUnless(shutil.which("dpkg"), "no dpkg")
    def test_dpkg_sorts_later_builds_after_earlier_ones(self):
        for earlier, later in self.history():
            compared = subprocess.run(["dpkg", "--compare-versions", earlier, "lt", later], check=False)
            self.assertEqual(compared.returncode, 0, f"{earlier} < {later}")

    @unittest.skipUnless(shutil.which("rpm"), "no rpm")
    def test_rpm_sorts_later_builds_after_earlier_ones(self):
        for earlier, later in self.history():
            macro = f"%{{lua:print(rpm.vercmp('{earlier}', '{later}'))}}"
            self.assertEqual(subprocess.check_output(["rpm", "--eval", macro]), b"-1\n", f"{earlier} < {later}")

    def test_uncommitted_changes_do_not_get_the_version_of_their_commit(self):
        git = ["git", "-C", self.folder, "-c", "user.name=Test", "-c", "user.email=test@example.net"]
        (self.folder / "source").write_text("first")
        for words in (["init"], ["add", "source"], ["commit", "--no-gpg-sign", "--message", "first"]):
            subprocess.run([*git, *words], check=True, capture_output=True)
        commit = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True)[:12]
        build = Build("0.1.0", commit, RELEASED, 5)
        self.assertEqual(self.of(build, written=RELEASED + 1), f"0.1.0.20261225205405.g{commit}")
        (self.folder / "source").write_text("changed")
        self.assertEqual(self.of(build, written=RELEASED + 1), "0.1.0.20261225205406.local")
