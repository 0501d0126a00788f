"""A container image that has the binary, the shared libraries that it needs, and nothing else: no shell, no certificates.

The archive is an OCI image layout, as skopeo, podman and docker load it. The libraries are those of the Debian that builds
it, with their licences, and with the names of the source packages that they were built from.
"""
import gzip
import hashlib
import json
import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from .binary import Binary, Unusable, run
from .deb import ARCHITECTURES
from .tree import Made, Tree

# Nobody on the host, by the custom of images without a system.
USER = 65532
# After `docker load` or `podman load`; compose.yaml refers to it.
NAME = "localhost/ashlar:latest"
DATA_DIR = "var/lib/ashlar"
COMMAND = ["/usr/bin/ashlar", "container"]
SECOND = 10**9


def build(tree: Tree, binary: Binary, program: Path, version: str, date: int, level: int) -> Made:
    """`program` is the binary's path, to ask the loader of this machine what it needs."""
    kept = ("usr/bin/", "usr/share/doc/")
    root = Tree({path: file for path, file in tree.files() if path.startswith(kept)})
    root.add("etc/passwd", f"ashlar:x:{USER}:{USER}::/{DATA_DIR}:/nonexistent\n".encode())
    root.add("etc/nsswitch.conf", b"hosts: files dns\n")
    root.own(DATA_DIR, USER)
    if binary.libraries:
        add_libraries(root, program)
    layer = root.tar(date, "")

    blobs = Tree({})

    def blob(kind: str, content: bytes) -> dict[str, Any]:
        digest = hashlib.sha256(content).hexdigest()
        blobs.add(f"blobs/sha256/{digest}", content)
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    platform = {"architecture": ARCHITECTURES[binary.machine], "os": "linux"}
    config = {
        **platform,
        "created": datetime.fromtimestamp(date, UTC).isoformat(),
        "config": {
            "User": f"{USER}:{USER}",
            "Entrypoint": COMMAND[:1],
            "Cmd": COMMAND[1:],
            "StopSignal": "SIGTERM",
            "Healthcheck": {"Test": ["CMD", *COMMAND, "--health"], "Interval": 5 * SECOND, "Timeout": 5 * SECOND,
                            "StartPeriod": 600 * SECOND, "Retries": 6},
            "ExposedPorts": {"9000/tcp": {}, "9100/tcp": {}},
            "Volumes": {f"/{DATA_DIR}": {}},
            "Labels": {"org.opencontainers.image.version": version, "org.opencontainers.image.licenses": "Apache-2.0"},
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": blob("config.v1+json", encode(config)),
        "layers": [blob("layer.v1.tar+gzip", gzip.compress(layer, level, mtime=0))],
    }
    described = blob("manifest.v1+json", encode(manifest))
    named = {"org.opencontainers.image.ref.name": version, "io.containerd.image.name": NAME}
    index = {"schemaVersion": 2, "manifests": [{**described, "platform": platform, "annotations": named}]}
    blobs.add("index.json", encode(index))
    # Docker's classic image store reads this file instead of the index.
    paths = ["blobs/" + part["digest"].replace(":", "/") for part in (manifest["config"], *manifest["layers"])]
    blobs.add("manifest.json", encode([{"Config": paths[0], "RepoTags": [NAME], "Layers": paths[1:]}]))
    blobs.add("oci-layout", encode({"imageLayoutVersion": "1.0.0"}))
    return Made(f"ashlar-{version}-{binary.machine}.oci.tar", blobs.tar(date, ""))


def add_libraries(root: Tree, program: Path) -> None:
    # As in the image, the loader searches only its built-in directories: this machine may prefer a compiler's libraries.
    loader = re.findall(r"interpreter: (\S+)\]", run("readelf", "--program-headers", str(program)))[0]
    listed = run(loader, "--inhibit-cache", "--list", str(program.resolve()), environment={"LD_LIBRARY_PATH": ""})
    paths = re.findall(r"(/\S+) \(0x", listed)
    sources = set()
    for path in paths:
        root.add(path.lstrip("/"), Path(path).resolve().read_bytes(), executable=True)
        # Some files have their names from before /lib became a part of /usr.
        found = run("dpkg", "-S", f"*{path.removeprefix('/usr')}").splitlines()
        package = found[0].split(":")[0]
        copyright = Path(f"/usr/share/doc/{package}/copyright")
        if not copyright.exists():
            raise Unusable(f"{path} has no licence in {copyright}, so the image cannot have it")
        root.add(str(copyright).lstrip("/"), copyright.read_bytes())
        sources.add(run("dpkg-query", "-W", "-f", "${source:Package} ${source:Version}\n", package))
    root.add("usr/share/doc/ashlar/debian-sources.txt", "".join(sorted(sources)).encode())


def encode(value: object) -> bytes:
    return json.dumps(value, sort_keys=True).encode()
