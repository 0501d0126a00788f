"""RPM packages, by rpmbuild: it finds out which versions of which libraries the binary needs."""
import tempfile
from pathlib import Path

from .binary import Binary, run
from .tree import Made, Tree
from .version import ordered

# Owned by the package, made by nobody else.
DATA_DIR = "%dir %attr(0750, ashlar, ashlar) /var/lib/ashlar"
OURS = ("etc/ashlar", "usr/share/doc/ashlar")


def build(tree: Tree, binary: Binary, spec: Path, version: str, feature_level: int, date: int, level: int) -> Made:
    """`spec` is the head of the specification, with the scripts; the list of files is made here."""
    # Fedora and its relatives look for completions of zsh elsewhere.
    tree = Tree({path.replace("zsh/vendor-completions", "zsh/site-functions"): file for path, file in tree.files()})
    version = ordered(version)
    with tempfile.TemporaryDirectory() as top:
        folder = Path(top)
        tree.write(folder / "root")
        files = [f"%dir /{path}" for path in OURS] + [DATA_DIR]
        files += [f"%config(noreplace) /{path}" if path.startswith("etc/") else f"/{path}" for path, _ in tree.files()]
        (folder / "ashlar.spec").write_text("\n".join([spec.read_text(), "%files", *files, ""]))
        defined = {
            "_topdir": top,
            "_rpmdir": top,
            "_build_name_fmt": "ashlar.rpm",
            "_buildhost": "localhost",
            "_binary_payload": f"w{level}.xzdio",
            "root": folder / "root",
            "given_version": version,
            "feature_level": feature_level,
            "use_source_date_epoch_as_buildtime": 1,
            "clamp_mtime_to_source_date_epoch": 1,
        }
        defines = [word for name, value in defined.items() for word in ("--define", f"{name} {value}")]
        run("rpmbuild", "-bb", "--target", binary.machine, *defines, str(folder / "ashlar.spec"),
            environment={"SOURCE_DATE_EPOCH": str(date), "HOME": top})
        return Made(f"ashlar-{version}-1.{binary.machine}.rpm", (folder / "ashlar.rpm").read_bytes())
