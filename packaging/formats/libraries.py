"""The libraries of others that are linked into the binary: a list for scanners (CycloneDX), and their licences.

Cargo names them, for the features of the whole workspace: the list may have one more than the binary, never one less.
"""
import json
import re
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .binary import run

LICENCE_FILE = re.compile(r"(licen[cs]e|copying|notice|unlicense)", re.IGNORECASE)
RULE = "-" * 80


@dataclass(frozen=True, order=True)
class Library:
    name: str
    version: str
    licence: str
    folder: Path
    # SHA-256 of its package.
    checksum: str

    def texts(self) -> list[str]:
        def find(pattern: str) -> list[Path]:
            return sorted(path for path in self.folder.glob(pattern) if path.is_file() and LICENCE_FILE.match(path.name))

        # A wrapper may have the text only beside the sources that it bundles.
        return [path.read_text(errors="replace").strip() for path in find("*") or find("*/*")]


def linked(repository: Path, machine: str) -> list[Library]:
    platform = f"{machine}-unknown-linux-gnu"
    manifest = str(repository / "Cargo.toml")
    known = json.loads(run("cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", platform,
                           "--manifest-path", manifest))
    nodes = {node["id"]: node for node in known["resolve"]["nodes"]}
    packages = {package["id"]: package for package in known["packages"]}
    waiting = [package["id"] for package in known["packages"] if package["name"] == "ashlar"]
    reached: set[str] = set()
    while waiting:
        package = waiting.pop()
        if package not in reached and not is_macro(packages[package]):
            reached.add(package)
            waiting += [dependency["pkg"] for dependency in nodes[package]["deps"]
                        if any(kind["kind"] is None for kind in dependency["dep_kinds"])]

    with open(repository / "Cargo.lock", "rb") as file:
        locked = {(entry["name"], entry["version"]): entry.get("checksum") for entry in tomllib.load(file)["package"]}
    # What is a part of this repository comes from nowhere.
    found = (packages[package] for package in reached if packages[package]["source"] is not None)
    return sorted(Library(package["name"], package["version"], package["license"] or "NOASSERTION",
                          Path(package["manifest_path"]).parent, locked[package["name"], package["version"]])
                  for package in found)


def is_macro(package: dict[str, Any]) -> bool:
    """Runs in the compiler, and so does all that it needs."""
    return any("proc-macro" in target["kind"] for target in package["targets"])


def bill(libraries: list[Library], version: str) -> bytes:
    """CycloneDX 1.5, without what would differ between two runs."""
    def component(library: Library) -> dict[str, Any]:
        return {
            "type": "library",
            "name": library.name,
            "version": library.version,
            "purl": f"pkg:cargo/{library.name}@{library.version}",
            "bom-ref": f"{library.name}@{library.version}",
            # Older packages have a slash where SPDX has OR.
            "licenses": [{"expression": re.sub(r" ?/ ?", " OR ", library.licence)}],
            "hashes": [{"alg": "SHA-256", "content": library.checksum}],
        }

    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": "ashlar", "version": version, "bom-ref": "ashlar"}},
        "components": [component(library) for library in libraries],
    }
    return json.dumps(document, indent=1).encode() + b"\n"


def licences(libraries: list[Library]) -> bytes:
    """Each text once, below the libraries that come under it."""
    under: dict[str, list[str]] = {}
    for library in libraries:
        texts = library.texts() or [f"Its package has no text of its licence, which is {library.licence}."]
        for text in texts:
            under.setdefault(text, []).append(f"{library.name} {library.version}")
    return "\n".join(f"{RULE}\n{', '.join(names)}\n{RULE}\n\n{text}\n" for text, names in under.items()).encode()
