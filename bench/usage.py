"""CPU time and device traffic of the servers, the clients and the machine, from `/proc`."""

from __future__ import annotations

import os
import resource
import time
from dataclasses import astuple, dataclass
from pathlib import Path


@dataclass
class Usage:
    """Counters at one moment, or the difference between two moments."""

    seconds: float
    server_seconds: float
    device_bytes: int
    # The clients are the children of this process. A child counts once it has been waited for.
    client_seconds: float
    idle_ticks: int
    ticks: int

    @staticmethod
    def now(servers: list[int]) -> Usage:
        # user, nice, system, idle, iowait, irq, softirq, steal
        ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return Usage(
            seconds=time.monotonic(),
            server_seconds=sum(map(cpu_seconds, servers)),
            device_bytes=sum(map(device_bytes, servers)),
            client_seconds=children.ru_utime + children.ru_stime,
            idle_ticks=ticks[3] + ticks[4],
            ticks=sum(ticks),
        )

    def __sub__(self, before: Usage) -> Usage:
        return Usage(*(now - then for now, then in zip(astuple(self), astuple(before), strict=True)))


def cpu_seconds(process: int) -> float:
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def device_bytes(process: int) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{process}/io").read_text().splitlines())
    return int(counters["read_bytes"]) + int(counters["write_bytes"])
