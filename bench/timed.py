"""The workloads of a race that `ashlar bench` runs for a fixed time."""

import contextlib
import json
import os
import pty
import subprocess
import sys
import tempfile
from collections.abc import Callable
from typing import Any

from results import Result, Store, unit

UPLOAD_CLIENTS = 4
WORKLOADS = {
    "64 MiB GET, 4": "--mix get --size 64MiB --clients 4 --objects 16",
    "64 MiB GET, 1": "--mix get --size 64MiB --clients 1 --objects 16",
    "64 MiB PUT, 1": "--mix put --size 64MiB --clients 1",
    "256 MiB in parts of 16 MiB, 4": f"--mix multipart --size 256MiB --part-size 16MiB --clients {UPLOAD_CLIENTS}",
    "1 MiB PUT, 32": "--mix put --size 1MiB --clients 32",
    "1 MiB GET, 32": "--mix get --size 1MiB --clients 32 --objects 500",
    "64 KiB, half GET, half PUT, 32": "--mix get,put --size 64KiB --clients 32",
    "4 KiB PUT, 64 clients": "--mix put --size 4KiB --clients 64",
    "4 KiB GET, 64": "--mix get --size 4KiB --clients 64",
    "LIST of 5000 keys, 1": "--mix list --size 1KiB --clients 1 --objects 5000",
}


def bench(program: str, store: Store, options: str, on_load: Callable[[], None] | None = None) -> dict[str, Any]:
    """The report of one run. `on_load` is called when the objects to read are written, in the warm-up."""
    command = [program, "bench", "--endpoint", store.url, "--json", *options.split()]
    # Only a terminal gets progress lines.
    ours, theirs = pty.openpty()
    with tempfile.TemporaryFile() as output, subprocess.Popen(command, stdout=output, stderr=theirs) as process:
        os.close(theirs)
        said, is_loading = b"", False
        try:
            # The end of a terminal is an error.
            with contextlib.suppress(OSError):
                while more := os.read(ours, 4096):
                    said += more
                    if on_load and not is_loading and b"warming up" in said:
                        is_loading = True
                        on_load()
        except SystemExit:
            # It deletes its objects first.
            process.terminate()
            process.wait()
            raise
        os.close(ours)
        process.wait()
        output.seek(0)
        if not (text := output.read()):
            sys.exit(f"{' '.join(command)}: {said.rpartition(bytes([27]) + b'[K')[2].decode(errors='replace').strip()}")
    report: dict[str, Any] = json.loads(text)["runs"][0]
    return report


def run(program: str, store: Store, workload: str, seconds: int, kill_node: Callable[[], None] | None) -> None:
    """Runs one workload on one store."""
    # Ashlar caches an object on its second read. At 500 MiB/s, 5 s of random reads leave up to a fifth uncached.
    warm_up = 20 if "MiB GET" in workload else 8 if kill_node else 2
    options = f"--time {seconds}s --warm-up {warm_up}s {WORKLOADS[workload]}"
    store.record(workload, result_of(store, workload, bench(program, store, options, kill_node), seconds))


def result_of(store: Store, workload: str, report: dict[str, Any], seconds: int) -> Result:
    """The figures of a report. Its errors are also printed."""
    operations, servers = report["operations"], report["servers"]
    if errors := {kind: count for part in operations for kind, count in part["errors"].items()}:
        print(f"{store.name}, {workload}: errors {errors}", file=sys.stderr)
    requests, mib = (sum(part[name] for part in operations) for name in ("rate", "mib_per_second"))
    keys = sum(part["keys"] for part in operations) / seconds
    cores = sum(server["cores"] for server in servers)
    devices = sum(server["read_mib_per_second"] + server["written_mib_per_second"] for server in servers)
    is_large = unit(workload) == "MiB/s"
    latencies = [part["latency_ms"] for part in operations]
    slowest: dict[str, float] = max(latencies, key=lambda latency: latency["p99"], default={})
    if "multipart" in WORKLOADS.get(workload, "") and mib:
        # Only a few whole uploads end within a run, so their count is too coarse. Each client runs one at a time.
        mib *= UPLOAD_CLIENTS * 1000 / slowest["p50"] / requests
    cpu_scale = requests and (1024 / mib if is_large else 1e6 / requests)
    return Result(
        rate=keys or (mib if is_large else requests),
        p50_ms=slowest.get("p50", 0),
        p99_ms=slowest.get("p99", 0),
        errors=sum(errors.values()),
        cpu=cores * cpu_scale,
        device_bytes=mib and devices / mib,
        client_cpu=sum(machine["clients"] * machine["processors"] for machine in report["machines"]) * cpu_scale,
        idle=sum(1 - machine["busy"] for machine in report["machines"]),
    )
