"""Debian packages: an `ar` archive of two tar files, written here so that the tools of a machine change no byte.

deb(5) and deb-control(5) describe the format.
"""
import hashlib
import lzma
from collections.abc import Iterable
from pathlib import Path

from .binary import Binary
from .tree import Made, Tree

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# Which package has which library.
LIBRARIES = {"libgcc_s.so.1": "libgcc-s1"}


def build(tree: Tree, binary: Binary, scripts: Path, version: str, feature_level: int | None, date: int, preset: int) -> Made:
    """`scripts` has the maintainer scripts; `preset` is that of xz, 0 to 9."""
    architecture = ARCHITECTURES[binary.machine]
    control = Tree.read(scripts)
    control.add("control", describe(tree, binary, version, feature_level, architecture).encode())
    control.add("conffiles", lines(f"/{path}" for path, _ in tree.files() if path.startswith("etc/")))
    control.add("md5sums", lines(f"{hashlib.md5(file.content).hexdigest()}  {path}" for path, file in tree.files()))
    members = {
        "debian-binary": b"2.0\n",
        "control.tar.xz": lzma.compress(control.tar(date), preset=preset),
        "data.tar.xz": lzma.compress(tree.tar(date), preset=preset),
    }
    content = b"!<arch>\n"
    for name, member in members.items():
        content += f"{name:<16}{date:<12}{0:<6}{0:<6}{'100644':<8}{len(member):<10}`\n".encode()
        content += member + b"\n" * (len(member) % 2)
    return Made(f"ashlar_{version}_{architecture}.deb", content)


def describe(tree: Tree, binary: Binary, version: str, feature_level: int | None, architecture: str) -> str:
    kib = sum(-(-len(file.content) // 1024) for _, file in tree.files()) + len(tree.folders())
    depends = [LIBRARIES[name] for name in binary.libraries if name in LIBRARIES]
    if binary.glibc is not None:
        depends.append(f"libc6 (>= {binary.glibc})")
    # Has useradd.
    depends.append("passwd")
    # The playbooks read it, to refuse a build that cannot run in the cluster.
    understood = "" if feature_level is None else f"Ashlar-Feature-Level: {feature_level}\n"
    return f"""\
Package: ashlar
Version: {version}
Architecture: {architecture}
Maintainer: The Ashlar developers
Installed-Size: {kib}
Depends: {", ".join(sorted(depends))}
Section: net
Priority: optional
{understood}Description: S3-compatible object store for clusters of machines that you own
 Objects are erasure-coded over the drives of all nodes. Each node is one
 process: this package has its binary, its systemd unit and a configuration
 to be completed. It starts no node by itself.
"""


def lines(texts: Iterable[str]) -> bytes:
    return "".join(f"{text}\n" for text in texts).encode()
