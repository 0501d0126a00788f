"""The programs of released builds, which are kept in `cluster-tests/released` next to their frozen stores."""

import lzma

from harness import ROOT

RELEASES = ROOT / "cluster-tests/released"
# Those with a program, oldest first. The first has no `upgrade finalize` and no encryption.
FIRST_RELEASE, *_, LAST_RELEASE = ALL_RELEASES = ("47e26bb", "e9e1db3", "dd5d760")


def released_build(folder, release):
    """Unpacks the program of a release into the folder, and returns its path."""
    program = folder / f"ashlar-{release}"
    if not program.exists():
        program.write_bytes(lzma.decompress((RELEASES / release / "ashlar.xz").read_bytes()))
        program.chmod(0o755)
    return program
