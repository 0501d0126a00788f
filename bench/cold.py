"""`race --cold`: curl reads each object once, after the page cache was emptied once.

Emptying the cache during the reads would discard the kernel's read-ahead.
"""

import os
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import curl
from results import KIB, MIB, Result, Store
from target import Target
from usage import Usage

DROP_CACHES = Path("/proc/sys/vm/drop_caches")
CACHING_READS_MAX = 5


@dataclass(frozen=True)
class Read:
    object_bytes: int
    clients: int
    is_cached: bool = False


LARGE = 64 * MIB
# The number of objects of each size.
OBJECTS = {LARGE: 48, MIB: 1000, 4 * KIB: 5000}
WORKLOADS = {
    "64 MiB GET, 1, from the drives": Read(LARGE, 1),
    "64 MiB GET, 4, from the drives": Read(LARGE, 4),
    "64 MiB GET, 1, again, cached": Read(LARGE, 1, is_cached=True),
    "1 MiB GET, 32, from the drives": Read(MIB, 32),
    "4 KiB GET, 64, from the drives": Read(4 * KIB, 64),
}


def run(target: Target, workloads: list[str], objects: int | None) -> None:
    """Each workload has objects of its own, because a store may treat a second read differently."""
    for name in workloads:
        size = WORKLOADS[name].object_bytes
        with target.bucket() as bucket, tempfile.NamedTemporaryFile() as file:
            urls = [f"{target.url(bucket)}/{number}" for number in range(objects or OBJECTS[size])]
            Path(file.name).write_bytes(os.urandom(size))
            curl.transfer(urls, size, 4 if size == LARGE else 16, upload=Path(file.name))
            with target.degraded_if_asked():
                target.store.record(name, read_objects(name, urls, target.processes()))


def read_objects(workload: str, urls: list[str], servers: list[int]) -> Result:
    read = WORKLOADS[workload]
    os.sync()
    if read.is_cached:
        fill_cache(read, urls, servers)
    else:
        DROP_CACHES.write_text("1")
        # Loading curl from the disk is not part of the measurement.
        subprocess.run(["curl", "--version"], capture_output=True, check=True)
    before = Usage.now(servers)
    latencies = curl.transfer(urls, read.object_bytes, read.clients)
    result = Result.of(workload, Usage.now(servers) - before, len(urls), read.object_bytes)
    result.p50_ms, result.p99_ms = (latencies[len(urls) * percent // 100] for percent in (50, 99))
    return result


def fill_cache(read: Read, urls: list[str], servers: list[int]) -> None:
    """Reads all objects until hardly any byte comes from a drive.

    Ashlar caches on the second read, and some virtual machines soon evict pages that were used only once.
    """
    for number in range(CACHING_READS_MAX):
        before = Usage.now(servers)
        curl.transfer(urls, read.object_bytes, read.clients)
        if number > 0 and (Usage.now(servers) - before).device_bytes < len(urls) * read.object_bytes / 100:
            return


def floor(directory: str | None, workloads: list[str], objects: int | None, rounds: int) -> Store:
    """The large workloads on plain files. This process reads them, and counts as their server."""
    store = Store("plain files")
    if names := of_size(workloads, LARGE):
        with tempfile.TemporaryDirectory(prefix="ashlar-race-", dir=directory) as folder:
            files = [Path(folder, str(number)) for number in range(objects or OBJECTS[LARGE])]
            content = os.urandom(LARGE)
            for file in files:
                file.write_bytes(content)
            for name in names * rounds:
                store.record(name, read_files(name, files))
    return store


def read_files(workload: str, files: list[Path]) -> Result:
    read = WORKLOADS[workload]
    os.sync()
    with ThreadPoolExecutor(read.clients) as readers:
        if read.is_cached:
            list(readers.map(read_file, files))
        else:
            DROP_CACHES.write_text("1")
        before = Usage.now([os.getpid()])
        list(readers.map(read_file, files))
        return Result.of(workload, Usage.now([os.getpid()]) - before, len(files), read.object_bytes)


def read_file(path: Path) -> None:
    buffer = bytearray(MIB)
    with path.open("rb", buffering=0) as file:
        while file.readinto(buffer):
            pass


def of_size(workloads: list[str], object_bytes: int) -> list[str]:
    return [name for name in workloads if WORKLOADS[name].object_bytes == object_bytes]
