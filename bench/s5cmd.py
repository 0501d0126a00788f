"""The workloads of a race that s5cmd runs, as a cross-check of `ashlar bench`."""

import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import curl
from results import KIB, MIB, Result
from target import Target
from usage import Usage

# The client's files are in memory, so that they do not compete for the store's disk.
MEMORY = "/dev/shm"


@dataclass(frozen=True)
class Copy:
    object_bytes: int
    objects: int
    clients: int


WORKLOADS = {
    "s5cmd: GET of 64 MiB, 4": Copy(64 * MIB, 16, 4),
    "s5cmd: PUT of 64 MiB, 4": Copy(64 * MIB, 16, 4),
    "s5cmd: PUT of 4 KiB, 64": Copy(4 * KIB, 5000, 64),
    "s5cmd: GET of 4 KiB, 64": Copy(4 * KIB, 5000, 64),
}


def run(target: Target, workload: str, objects: int | None) -> None:
    """Uploads a folder, downloads it and compares it. One of the two directions is measured."""
    plan = WORKLOADS[workload]
    names = [str(number) for number in range(objects or plan.objects)]
    content = os.urandom(plan.object_bytes)
    fits = os.path.isdir(MEMORY) and shutil.disk_usage(MEMORY).free > (len(names) + 1) * len(content)
    if not fits:
        print(f"{workload}: {MEMORY} is too small, so the files are in the temporary folder", file=sys.stderr)
    parent = MEMORY if fits else None
    with target.bucket() as bucket, tempfile.TemporaryDirectory(prefix="ashlar-race-", dir=parent) as folder:
        original, sent, received = (Path(folder, name) for name in ("original", "sent", "received"))
        original.write_bytes(content)
        sent.mkdir()
        for name in names:
            (sent / name).hardlink_to(original)
        usage = copy(target, plan, f"{sent}/*", f"s3://{bucket}/")
        with target.degraded_if_asked():
            copy(target, plan, f"s3://{bucket}/*", f"{received}/")
            # Two downloads fill the page cache, as the warm-up of `ashlar bench` does. The third is measured.
            for _ in range(2 if "GET" in workload else 0):
                shutil.rmtree(received)
                usage = copy(target, plan, f"s3://{bucket}/*", f"{received}/")
        for file in (received / name for name in names):
            if not file.exists() or file.read_bytes() != content:
                sys.exit(f"{target.store.name}, {workload}: object {file.name} is missing or has changed")
        target.store.record(workload, Result.of(workload, usage, len(names), len(content)))


def copy(target: Target, plan: Copy, source: str, destination: str) -> Usage:
    command = ["s5cmd", "--endpoint-url", target.store.url, "--log", "error", "--retry-count", "0"]
    # Parts are larger than any object, so each object is one request.
    command += ["--numworkers", str(plan.clients), "cp", "--part-size", "128", source, destination]
    environment = {**os.environ, "AWS_REGION": curl.region(), "AWS_EC2_METADATA_DISABLED": "true"}
    servers = target.processes()
    # Loading s5cmd from the disk is not part of the measurement.
    subprocess.run(["s5cmd", "version"], capture_output=True, check=True)
    before = Usage.now(servers)
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)}: {done.stderr[:1000].strip()}")
    return Usage.now(servers) - before
