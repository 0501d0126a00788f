"""The figures of a race, and their table."""

from __future__ import annotations

import argparse
import statistics
import sys
from dataclasses import dataclass, field, fields
from pathlib import Path

from usage import Usage, cpu_seconds

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30


@dataclass
class Result:
    """One workload, once."""

    rate: float
    # Both are 0 if the client reports no latencies.
    p50_ms: float
    p99_ms: float
    errors: int
    # Seconds for a GiB if the rate is in MiB/s, else microseconds for a request. 0 if the servers are not local.
    cpu: float
    # Read and written by devices for each byte of the clients.
    device_bytes: float
    # In the unit of `cpu`.
    client_cpu: float
    # The share of all cores' time that was unused, including waits for the disk.
    idle: float

    @staticmethod
    def of(workload: str, usage: Usage, objects: int, object_bytes: int) -> Result:
        """The result of transferring each object once, without an error."""
        total = objects * object_bytes
        amount, cpu_scale = (total / MIB, GIB / total) if unit(workload) == "MiB/s" else (objects, 1e6 / objects)
        return Result(
            rate=amount / usage.seconds,
            p50_ms=0,
            p99_ms=0,
            errors=0,
            cpu=usage.server_seconds * cpu_scale,
            device_bytes=usage.device_bytes / total,
            client_cpu=usage.client_seconds * cpu_scale,
            idle=usage.idle_ticks / max(usage.ticks, 1),
        )


@dataclass
class Store:
    """One of those that are compared."""

    name: str
    url: str = ""
    process: int | None = None
    results: dict[str, list[Result]] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> Store:
        """Reads NAME=URL or NAME=URL@PROCESS."""
        name, _, place = text.partition("=")
        url, _, process = place.partition("@")
        if not name or not url.startswith("http"):
            raise argparse.ArgumentTypeError(f"{text} is not like ashlar=http://127.0.0.1:9000")
        if process and not process.isdecimal():
            raise argparse.ArgumentTypeError(f"{text}: a process id must follow the @")
        return cls(name, url, int(process) if process else None)

    def processor_seconds(self) -> float:
        """All that the server has used."""
        return 0.0 if self.process is None else cpu_seconds(self.process)

    def peak_mib(self) -> int:
        """The largest memory of the server so far."""
        if self.process is None:
            return 0
        status = Path(f"/proc/{self.process}/status").read_text().splitlines()
        return next(int(line.split()[1]) // 1024 for line in status if line.startswith("VmHWM"))

    def record(self, workload: str, result: Result) -> None:
        """Adds a round, and prints it as progress."""
        print(f"{workload}: {self.name} {cell(workload, result)}", file=sys.stderr)
        self.results.setdefault(workload, []).append(result)

    def median(self, workload: str) -> Result | None:
        """The median of each figure over all rounds; errors are summed."""
        if not (rounds := self.results.get(workload)):
            return None
        names = [figure.name for figure in fields(Result) if figure.name != "errors"]
        medians = {name: statistics.median(getattr(result, name) for result in rounds) for name in names}
        return Result(**medians, errors=sum(result.errors for result in rounds))


def unit(workload: str) -> str:
    """The unit of a workload's rate."""
    if workload.startswith("LIST"):
        return "keys/s"
    return "MiB/s" if " MiB" in workload else "/s"


def cell(workload: str, result: Result | None) -> str:
    """The figures that a result has."""
    if not result:
        return "-"
    cpu = "{:.2f} s/GiB" if unit(workload) == "MiB/s" else "{:,.0f} us"
    parts = [f"{result.rate:,.0f} {unit(workload)}"]
    if result.p50_ms:
        parts.append(f"p50 {result.p50_ms:.1f} ms, p99 {result.p99_ms:.0f} ms")
    if result.cpu or result.device_bytes:
        parts.append(f"CPU {cpu.format(result.cpu)}, {result.device_bytes:.2f} device bytes a byte")
    if result.client_cpu:
        parts.append(f"clients {cpu.format(result.client_cpu)}")
    parts.append(f"{result.idle:.0%} idle")
    if result.errors:
        parts.append(f"{result.errors} errors")
    return ", ".join(parts)


def table(stores: list[Store]) -> str:
    """Medians of all rounds; the ratio is that of the first store to each other."""
    first, *others = stores
    head = ["workload", *(store.name for store in stores), *(f"to {store.name}" for store in others)]
    lines = [head, ["---"] * len(head)]
    for workload in first.results:
        medians = [store.median(workload) for store in stores]
        rates = [median.rate if median else 0 for median in medians]
        ratios = (f"{rates[0] / rate:.2f}" if rate else "-" for rate in rates[1:])
        lines.append([workload, *(cell(workload, median) for median in medians), *ratios])
    if any(store.process for store in stores):
        peaks = [f"{store.peak_mib():,} MiB" if store.process else "-" for store in stores]
        lines.append(["largest memory", *peaks, *([""] * len(others))])
        used = [f"{store.processor_seconds():,.0f} s" if store.process else "-" for store in stores]
        lines.append(["processor, in all", *used, *([""] * len(others))])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)
