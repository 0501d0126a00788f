"""`race --sustained`: 4 KiB PUTs of new keys into one bucket, and then the deletion of all of them."""

import itertools
import math
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path

import curl
from goals import Figure
from results import MIB, Result, Store
from target import Target
from timed import bench, result_of

WORKLOAD = "4 KiB PUT, 64, sustained"
SECONDS = 600
RETURNED_GOAL = 0.9
POLL_SECONDS = 5
# Three replicas and the archive take about five.
DISK_BYTES_PER_BYTE = 6


@dataclass
class Space:
    """Bytes allocated to the data directories and drives of all nodes."""

    before: int
    written: int
    deleted: int
    # From the last delete to the measurement of `deleted`.
    waited_seconds: float

    def returned(self) -> float:
        """The share of the growth that is free again."""
        return (self.written - self.deleted) / max(self.written - self.before, 1)


@dataclass
class Sustained(Result):
    seconds: int
    objects: int
    # PUTs a second in each period of the run.
    rates: list[float]
    # The part of `device_bytes` that was written.
    device_bytes_written: float
    # None for a store that the race did not start.
    space: Space | None = None
    goals: list[str] = field(default_factory=list)

    def figures(self) -> Iterator[Figure]:
        yield Figure("last_to_first", self.rates[-1] / self.rates[0] if self.rates[0] else math.nan, ">=", 0.9)
        yield Figure("p99_to_p50", self.p99_ms / self.p50_ms, "<=", 4)
        if self.device_bytes:
            yield Figure("device_bytes_a_byte", self.device_bytes, "<=", 9)
        if self.space:
            yield Figure("space_returned", self.space.returned(), ">=", RETURNED_GOAL)

    def lines(self) -> Iterator[str]:
        yield f"{self.objects:,} PUTs and {self.errors:,} errors in {self.seconds} s"
        rates = " ".join(f"{rate:,.0f}" for rate in self.rates)
        yield f"PUTs a second, every {self.seconds / len(self.rates):.3g} s: {rates}"
        if self.device_bytes:
            read = self.device_bytes - self.device_bytes_written
            yield f"device bytes a byte: {self.device_bytes_written:.2f} written, {read:.2f} read"
        if space := self.space:
            yield (
                f"space: {space.before / MIB:,.0f} MiB before, {space.written / MIB:,.0f} MiB after the writes, "
                f"{space.deleted / MIB:,.0f} MiB {space.waited_seconds:.0f} s after the deletes"
            )
        yield from self.goals


def run(target: Target, seconds: int) -> None:
    folder = target.racer.folder if target.racer else None
    with target.bucket() as bucket:
        before = allocated(folder) if folder else 0
        result = write(target, bucket, seconds)
        written = allocated(folder) if folder else 0
        target.store.record(WORKLOAD, result)
        print(*result.lines(), "deleting the objects", sep="\n", file=sys.stderr)
        # The bucket stays until the space is measured, so that only the deletes of objects can return it.
        curl.delete_objects(target.url(bucket))
        if folder:
            result.space = wait_for_space(folder, before, written, seconds / 2)
    result.goals = [figure.goal_line() for figure in result.figures()]


def write(target: Target, bucket: str, seconds: int) -> Sustained:
    store = target.store
    print(f"{WORKLOAD}: writing to {store.name} for {seconds} s", file=sys.stderr)
    options = f"--mix put --size 4KiB --clients 64 --warm-up 2s --time {seconds}s --bucket {bucket} --keep"
    if target.racer:
        options += f" --write-limit {shutil.disk_usage(target.racer.folder).free // DISK_BYTES_PER_BYTE}"
    report = bench(target.program, store, options)
    result = result_of(store, WORKLOAD, report, seconds)
    if (limit := report["write_limit_after_seconds"]) is not None:
        seconds = int(limit)
        print(f"{store.name}: the write limit was reached after {seconds} s, which ended the run", file=sys.stderr)
    if not result.rate or seconds < 2 or report["is_cut_short"]:
        sys.exit(f"{store.name}: no PUT succeeded, or the run was cut short")
    (puts,) = report["operations"]
    written = sum(server["written_mib_per_second"] for server in report["servers"])
    return Sustained(
        **asdict(result),
        seconds=seconds,
        objects=puts["requests"],
        rates=period_rates([second["requests"] for second in puts["seconds"][:seconds]]),
        device_bytes_written=written / puts["mib_per_second"],
    )


def period_rates(counts: list[int]) -> list[float]:
    """The mean of each minute, or of each tenth of a run below ten minutes, from the counts of its seconds."""
    periods = min(len(counts), max(10, len(counts) // 60))
    edges = [len(counts) * number // periods for number in range(periods + 1)]
    return [statistics.fmean(counts[start:end]) for start, end in itertools.pairwise(edges)]


def wait_for_space(folder: Path, before: int, written: int, seconds: float) -> Space:
    """Waits until the goal is met or the time is over, because stores free space in the background."""
    began = time.monotonic()
    while True:
        space = Space(before, written, allocated(folder), time.monotonic() - began)
        if space.returned() >= RETURNED_GOAL or space.waited_seconds >= seconds:
            return space
        time.sleep(min(POLL_SECONDS, seconds - space.waited_seconds))


def allocated(folder: Path) -> int:
    # du exits with 1 if a file vanishes meanwhile, and still prints the sum.
    done = subprocess.run(["du", "--summarize", "--block-size=1", folder], capture_output=True, check=False)
    return int(done.stdout.split()[0])


def reports(stores: list[Store]) -> Iterator[str]:
    """A paragraph for each sustained round of each store."""
    for store in stores:
        for result in store.results.get(WORKLOAD, []):
            assert isinstance(result, Sustained)
            yield f"{store.name}: " + "\n".join(result.lines())
