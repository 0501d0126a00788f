"""The cost of the metadata archive: for small writes, against a cluster without one, and for a restore."""

import contextlib
import re
import statistics
import threading
import time
from pathlib import Path

import pytest
from bench.goals import Figure
from features.archive import collect, kill
from harness.metrics import cpu_seconds
from harness.processes import run
from harness.wait import until

pytestmark = pytest.mark.release(part="backups")

ROUNDS = 10
OBJECT_BYTES = 4096
KEPT = ("--warm-up", "0s", "--bucket", "small", "--keep")
LOAD = ("--mix", "put", "--size", "4KiB", "--time", "5s", *KEPT)


def write_count(folder):
    return int(re.search(r"^write_bytes: (\d+)", (folder / "io").read_text(), re.MULTILINE)[1])


def written_bytes(cluster):
    """By the threads of the drives. Small objects are stored in the metadata, so only the archive writes there."""
    total = 0
    for process in (Path(f"/proc/{node.process.pid}") for node in cluster.nodes):
        # Only the count of the process includes threads that have ended.
        total += write_count(process)
        for thread in process.glob("task/*"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                total -= 0 if (thread / "comm").read_text().startswith("shard-") else write_count(thread)
    return total


def age(cluster):
    return (cluster.cli("status").get("archive") or {"age_ms": 0})["age_ms"] / 1000


class Load:
    """The totals of one cluster."""

    def __init__(self, cluster):
        self.cluster, self.rates, self.objects, self.oldest = cluster, [], 0, 0
        cluster.s3().create_bucket(Bucket="small")
        self.before = written_bytes(cluster), self.cpu()

    def cpu(self):
        return cpu_seconds(*(node.process for node in self.cluster.nodes))

    def round(self):
        done = threading.Event()

        def watch():
            while not done.wait(1):
                self.oldest = max(self.oldest, age(self.cluster))

        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            [puts] = self.cluster.load(*LOAD)
        finally:
            done.set()
            watcher.join()
        until("the archive to catch up", lambda: age(self.cluster), equals=0, interval=0.5)
        self.rates.append(puts["rate"])
        self.objects += puts["requests"]

    def bytes_a_byte(self):
        return (written_bytes(self.cluster) - self.before[0]) / self.objects / OBJECT_BYTES

    def cpu_a_put(self):
        return (self.cpu() - self.before[1]) / self.objects


def test_the_archive_is_cheap_and_current_at_ten_times_the_size(new_cluster, check_figures):
    on, off = (Load(new_cluster(capacity="4 GiB", bootstrap=("--profile", "4+2"))) for _ in range(2))
    off.cluster.cli("cluster", "set", "archive-window", "off", "--force")
    extra = []
    for _ in range(ROUNDS):
        on.round()
        off.round()
        extra.append(on.bytes_a_byte())
    # Under 4+2 the archive needs at least 1.5.
    assert off.bytes_a_byte() < 0.1
    assert min(extra) > 1.5
    rate = statistics.median(ours / theirs for ours, theirs in zip(on.rates, off.rates, strict=True))
    check_figures(
        Figure("small_puts_with_archive", rate, ">=", 0.95, 0.85),
        Figure("cpu_a_put_with_archive", on.cpu_a_put() / off.cpu_a_put(), "<=", 1.05, 1.2),
        Figure("archive_device_bytes_a_byte", extra[0], "<=", 4),
        Figure("archive_device_bytes_a_byte_tenfold", extra[-1], "<=", 4),
        Figure("archive_age_seconds", on.oldest, "<=", 10),
    )


def restore_cost(cluster, objects):
    """Seconds and peak MiB of the restore of so many objects."""
    cluster.s3().create_bucket(Bucket="small")
    cluster.load("--mix", "head", "--size", "4KiB", "--objects", str(objects), "--time", "1s", *KEPT)
    until("the archive to catch up", lambda: age(cluster), equals=0, interval=0.5)
    kill(cluster)
    shards, config = collect(cluster, [1, 2]), cluster.nodes[0].folder / "node.toml"
    began = time.monotonic()
    restore = ("restore", "metadata", shards, "--from-drives", "--yes", "--config", config)
    peak_kib = run("/usr/bin/time", "-f", "%M", cluster.program, *restore).stderr.split()[-1]
    seconds = time.monotonic() - began
    cluster.restart(0)
    until("the objects", lambda: cluster.run("bucket", "list").stdout, 60, accept=lambda text: str(objects) in text)
    cluster.stop()
    return seconds, int(peak_kib) / 1024


def test_a_restore_grows_no_faster_than_the_metadata(new_cluster, check_figures):
    small, large = (restore_cost(new_cluster(capacity="4 GiB"), objects) for objects in (20_000, 200_000))
    print(f"seconds and MiB: {small}, {large}")
    check_figures(
        Figure("restore_time_tenfold", large[0] / small[0], "<=", 10, 12),
        Figure("restore_memory_tenfold", large[1] / small[1], "<=", 10),
    )
