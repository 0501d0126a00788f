#!/usr/bin/env -S python3 -B
"""Measures what slow downloads and a slow drive cost the other requests of a three-node cluster.

  cluster-tests/load/isolation.py ASHLAR [--only downloads|drive] [--peers OTHER_ASHLAR]

downloads: 200 slow downloads through one node, 8 of them at 0.6 to 2 MB/s and the others at 64 to 256 kB/s.
drive:     one of nine drives writes 1 MB/s while clients upload 32 MiB/s. Needs root and version 1 control groups.

Each round measures four kinds of request through the first node, without the disturbance and then with it. The run
fails if a kind keeps less than 80 % of its rate (median of the rounds), if a request fails, or if a node passes its
memory limit. The slow downloads use processor time as well, so faster ones (--faster) need more than two cores to pass.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import http.client
import multiprocessing
import os
import pathlib
import random
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass
from multiprocessing.connection import Connection

from botocore.config import Config
from large import boto3_client
from store import Failed, Store, until

MIB = 1 << 20
BUCKET = "isolation"
KEPT_MIN = 0.8
DOWNLOADS = 200
SOURCE = random.Random(1).randbytes(64 * MIB)
# A request without progress for so long has failed, and so has a download that takes so long.
STALL_SECONDS = 15
# For gateways to notice a slow drive.
SETTLE_SECONDS = 5
# For the node's socket buffers to fill: until then 200 slow downloads are 200 fast ones.
FILL_SECONDS_MAX = 30
BLKIO = pathlib.Path("/sys/fs/cgroup/blkio")


@dataclass(frozen=True)
class Probe:
    """Requests whose rate is measured."""

    name: str
    method: str
    length: int
    clients: int


PROBES = [
    Probe("GET 16 MiB", "GET", 16 * MIB, 1),
    Probe("GET 256 KiB", "GET", 256 << 10, 4),
    Probe("PUT 16 MiB", "PUT", 16 * MIB, 1),
    Probe("PUT 4 KiB", "PUT", 4 << 10, 4),
]


class Cluster:
    """Three nodes of three drives each, 4+2."""

    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path, options: argparse.Namespace) -> None:
        self.nodes: list[Store] = []
        for node in range(3):
            home, port = folder / f"node-{node}", options.port + 3 * node
            home.mkdir(exist_ok=True)
            drives = ", ".join(f'{{ path = "{home}/{drive}/data", capacity = "3 GiB" }}' for drive in range(3))
            (home / "node.toml").write_text(
                f'data_dir = "{home}/data"\ndrives = [{drives}]\nmemory_limit = "{options.memory_mib} MiB"\n'
                f's3_listen = "127.0.0.1:{port}"\nrpc_listen = "127.0.0.1:{port + 1}"\n'
                f'metrics_listen = "127.0.0.1:{port + 2}"\n'
            )
            ashlar = options.peers if node > 0 and options.peers else options.ashlar
            store = Store(ashlar.resolve(), home, ["server", "--config", str(home / "node.toml")])
            self.nodes.append(stack.enter_context(store))
        # The older build founds the cluster, as it has before an upgrade.
        founder = self.nodes[2]
        founder.say("cluster", "init", "--access-key", founder.access_key, "--secret-key", founder.secret_key)
        for other in self.nodes[:2]:
            token = founder.say("cluster", "token")["join_token"]
            other.say("cluster", "join", "--peer", f"127.0.0.1:{options.port + 7}", "--token", token)
        founder.say("cluster", "bootstrap", "--groups", "1", "--profile", "4+2", "--read-grace", "3s")
        until("all nodes to be ready", 60, lambda: all(map(is_ready, self.nodes)))
        self.clients = [boto3_client(node, Config(signature_version="s3v4")) for node in self.nodes]
        self.clients[0].create_bucket(Bucket=BUCKET)
        for length in {len(SOURCE)} | {probe.length for probe in PROBES if probe.method == "GET"}:
            self.clients[0].put_object(Bucket=BUCKET, Key=f"source-{length}", Body=SOURCE[:length])

    def url(self, method: str, key: str, node: int = 0) -> str:
        operation = f"{method.lower()}_object"
        return str(self.clients[node].generate_presigned_url(operation, {"Bucket": BUCKET, "Key": key}, 3600))

    def cpu_seconds(self) -> float:
        stats = (pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().split() for node in self.nodes)
        return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def is_ready(node: Store) -> bool:
    with contextlib.closing(http.client.HTTPConnection(urllib.parse.urlsplit(node.url).netloc)) as connection:
        connection.request("GET", "/-/health/ready")
        return connection.getresponse().status == 200


def receive(response: http.client.HTTPResponse, body: bytearray) -> bool:
    """Whether the response fills `body` exactly, and in time."""
    left, deadline = memoryview(body), time.monotonic() + STALL_SECONDS
    while left and time.monotonic() < deadline and (length := response.readinto(left[:MIB])):
        left = left[length:]
    return not left and not response.read()


def repeat(method: str, url: str, length: int, goes_on: Callable[[], bool]) -> tuple[int, int]:
    """Makes one request after the other. Returns how many succeeded, and how many failed."""
    parts = urllib.parse.urlsplit(url)
    body = memoryview(SOURCE)[:length] if method == "PUT" else None
    received = bytearray(length if method == "GET" else 0)
    done = failed = 0
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=STALL_SECONDS)) as connection:
        while goes_on():
            try:
                connection.request(method, f"{parts.path}?{parts.query}", body)
                response = connection.getresponse()
                succeeded = response.status == 200 and receive(response, received)
            except (OSError, http.client.HTTPException):
                succeeded = False
            if succeeded:
                done += 1
            else:
                failed += 1
                connection.close()
    if method == "GET" and done and not failed and not SOURCE.startswith(received):
        raise Failed("a GET returned other bytes than were written")
    return done, failed


@dataclass
class Measured:
    per_second: float
    cpu_ms_each: float
    failed: int


def measure(cluster: Cluster, probe: Probe, seconds: float) -> Measured:
    keys = [f"source-{probe.length}" if probe.method == "GET" else f"put-{n}" for n in range(probe.clients)]
    urls = [cluster.url(probe.method, key) for key in keys]
    cpu, began = cluster.cpu_seconds(), time.monotonic()

    def client(url: str) -> tuple[int, int]:
        return repeat(probe.method, url, probe.length, lambda: time.monotonic() < began + seconds)

    with ThreadPoolExecutor(probe.clients) as pool:
        done, failed = map(sum, zip(*pool.map(client, urls), strict=True))
    return Measured(done / (time.monotonic() - began), 1000 * (cluster.cpu_seconds() - cpu) / max(done, 1), failed)


async def download(url: str, rate: float, taken: list[int]) -> None:
    """Downloads the source over and over at `rate` bytes a second, and checks its bytes."""
    parts, loop = urllib.parse.urlsplit(url), asyncio.get_running_loop()
    while True:
        with socket.socket() as connection:
            # Without a limit the kernel would take megabytes on behalf of the client.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
            connection.setblocking(False)
            await loop.sock_connect(connection, (parts.hostname, parts.port))
            request = f"GET {parts.path}?{parts.query} HTTP/1.1\r\nHost: {parts.netloc}\r\n\r\n"
            await loop.sock_sendall(connection, request.encode())
            head, _, piece = (await loop.sock_recv(connection, 4096)).partition(b"\r\n\r\n")
            if not head.startswith(b"HTTP/1.1 200"):
                raise Failed(f"a slow download was answered with {head[:40]!r}")
            offset = 0
            while SOURCE.startswith(piece, offset) and (offset := offset + len(piece)) < len(SOURCE):
                taken[0] += len(piece)
                await asyncio.sleep(len(piece) / rate)
                if not (piece := await loop.sock_recv(connection, 128 << 10)):
                    break
            if offset != len(SOURCE):
                raise Failed(f"a slow download broke off or had wrong bytes at {offset}")


def download_until_told(url: str, rates: list[float], parent: Connection) -> None:
    """Runs in a process of its own. Sends back the bytes per second of all downloads, and what went wrong."""

    async def all_downloads() -> tuple[float, list[str]]:
        taken = [0]
        tasks = [asyncio.create_task(download(url, rate, taken)) for rate in rates]
        await asyncio.to_thread(parent.recv)
        taken[0], began = 0, time.monotonic()
        await asyncio.to_thread(parent.recv)
        return taken[0] / (time.monotonic() - began), [repr(task.exception()) for task in tasks if task.done()]

    parent.send(asyncio.run(all_downloads()))


def wait_for_full_buffers(node: Store, rate: float) -> None:
    """Until the node has sent what the buffers hold, and then sends little more than `rate` bytes a second."""
    began = time.monotonic()
    first = sent = node.metric("ashlar_datapath_get_bytes_total")
    buffers = DOWNLOADS * int(pathlib.Path("/proc/sys/net/ipv4/tcp_wmem").read_text().split()[2])
    while time.monotonic() - began < FILL_SECONDS_MAX:
        time.sleep(2)
        before, sent = sent, node.metric("ashlar_datapath_get_bytes_total")
        if sent - first - rate * (time.monotonic() - began) > buffers / 2 and sent - before < 3 * rate:
            return


@contextlib.contextmanager
def slow_downloads(cluster: Cluster, faster: float, problems: list[str]) -> Iterator[None]:
    chosen = random.Random(2)
    rates = [faster * chosen.uniform(*((0.6e6, 2e6) if n < 8 else (64e3, 256e3))) for n in range(DOWNLOADS)]
    ours, theirs = multiprocessing.Pipe()
    url = cluster.url("GET", f"source-{len(SOURCE)}")
    process = multiprocessing.Process(target=download_until_told, args=(url, rates, theirs), daemon=True)
    process.start()
    theirs.close()
    wait_for_full_buffers(cluster.nodes[0], sum(rates))
    ours.send("measure")
    yield
    ours.send("stop")
    rate, errors = ours.recv()
    process.join()
    print(f"  the slow downloads got {rate / 1e6:.0f} of {sum(rates) / 1e6:.0f} MB/s", flush=True)
    problems += errors[:3]
    if rate < KEPT_MIN * sum(rates):
        problems.append(f"the slow downloads got {rate / sum(rates):.0%} of their rate")


@contextlib.contextmanager
def uploads(cluster: Cluster, problems: list[str]) -> Iterator[None]:
    """Two clients of each of two nodes begin an upload of 8 MiB every second."""
    stop = threading.Event()
    urls = [cluster.url("PUT", f"upload-{n}", node=n % 2) for n in range(4)]

    def client(url: str) -> tuple[int, int]:
        return repeat("PUT", url, 8 * MIB, lambda: not stop.wait(1 - time.monotonic() % 1))

    with ThreadPoolExecutor(len(urls)) as pool:
        results = pool.map(client, urls)
        try:
            yield
        finally:
            stop.set()
        if failed := sum(failed for _, failed in results):
            problems.append(f"{failed} uploads failed")


@contextlib.contextmanager
def own_device(mount: pathlib.Path) -> Iterator[None]:
    """A file system on a loop device, whose speed can be limited."""
    mount.mkdir(parents=True)
    image = mount.with_suffix(".img")
    with image.open("wb") as file:
        file.truncate(4 << 30)
    subprocess.run(["mkfs.ext4", "-q", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, mount], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", mount], check=False)


@contextlib.contextmanager
def slow_device(mount: pathlib.Path, node: Store) -> Iterator[None]:
    pid, device = node.process.pid, mount.stat().st_dev
    groups = pathlib.Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    home = BLKIO / next(line.split(":", 2)[2] for line in groups if ":blkio:" in line).lstrip("/")
    group = home / f"ashlar-isolation-{pid}"
    group.mkdir()
    limit = group / "blkio.throttle.write_bps_device"
    try:
        limit.write_text(f"{os.major(device)}:{os.minor(device)} 1000000")
        (group / "cgroup.procs").write_text(str(pid))
        time.sleep(SETTLE_SECONDS)
        yield
    finally:
        limit.write_text(f"{os.major(device)}:{os.minor(device)} 0")
        (home / "cgroup.procs").write_text(str(pid))
        group.rmdir()


def compare(
    cluster: Cluster, disturbance: Callable[[], AbstractContextManager[None]], options: argparse.Namespace
) -> list[str]:
    """Prints the rates without and with the disturbance. Returns the goals that were missed."""
    rounds = []
    for _ in range(options.rounds):
        time.sleep(1)
        alone = [measure(cluster, probe, options.seconds) for probe in PROBES]
        with disturbance():
            rounds.append((alone, [measure(cluster, probe, options.seconds) for probe in PROBES]))
    missed = []
    print(f"  {'':12} {'alone /s':>9} {'CPU ms':>7} {'beside /s':>9} {'kept':>5}  in each round")
    for index, probe in enumerate(PROBES):
        alone, beside = ([phases[phase][index] for phases in rounds] for phase in (0, 1))
        each = [b.per_second / max(a.per_second, 1e-9) for a, b in zip(alone, beside, strict=True)]
        kept = statistics.median(each)
        print(
            f"  {probe.name:12} {statistics.median(a.per_second for a in alone):9.1f} "
            f"{statistics.median(a.cpu_ms_each for a in alone):7.2f} "
            f"{statistics.median(b.per_second for b in beside):9.1f} {kept:5.0%}  "
            + " ".join(f"{ratio:.0%}" for ratio in each)
        )
        if kept < KEPT_MIN:
            missed.append(f"{probe.name} kept {kept:.0%} of its rate")
        if failed := sum(measured.failed for measured in alone + beside):
            missed.append(f"{failed} of {probe.name} failed")
    peaks = [node.memory_peak() // MIB for node in cluster.nodes]
    print(f"  peak memory of the nodes: {peaks} of {options.memory_mib} MiB", flush=True)
    if max(peaks) > options.memory_mib:
        missed.append(f"a node used {max(peaks)} MiB")
    return missed


def with_slow_downloads(folder: pathlib.Path, options: argparse.Namespace) -> list[str]:
    problems: list[str] = []
    with contextlib.ExitStack() as stack:
        cluster = Cluster(stack, folder, options)
        return compare(cluster, lambda: slow_downloads(cluster, options.faster, problems), options) + problems


def with_slow_drive(folder: pathlib.Path, options: argparse.Namespace) -> list[str]:
    if os.geteuid() != 0 or not BLKIO.exists():
        return [f"this part needs root and {BLKIO}; run the other with --only downloads"]
    problems: list[str] = []
    mount = folder / "node-1/0"
    with contextlib.ExitStack() as stack:
        stack.enter_context(own_device(mount))
        cluster = Cluster(stack, folder, options)
        stack.enter_context(uploads(cluster, problems))
        missed = compare(cluster, lambda: slow_device(mount, cluster.nodes[1]), options)
    return missed + problems


def main() -> int:
    parts = {"downloads": with_slow_downloads, "drive": with_slow_drive}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("ashlar", type=pathlib.Path, help="the program to measure")
    parser.add_argument("--only", choices=parts, help="default: both")
    parser.add_argument("--peers", type=pathlib.Path, help="another build for the second and third node")
    parser.add_argument("--rounds", type=int, default=5, help="default 5")
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement; default 2")
    parser.add_argument("--faster", type=float, default=1, help="factor for the rates of the slow downloads")
    parser.add_argument("--memory-mib", type=int, default=512, help="memory_limit of each node; default 512")
    parser.add_argument("--dir", type=pathlib.Path, help="default: a temporary directory")
    parser.add_argument("--port", type=int, default=18100, help="first of nine ports; default 18100")
    options = parser.parse_args()
    # Nodes, mounts and control groups are removed on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    failed = False
    for name in [options.only] if options.only else parts:
        print(f"== {name}", flush=True)
        with tempfile.TemporaryDirectory(prefix="ashlar-isolation-", dir=options.dir) as folder:
            try:
                missed = parts[name](pathlib.Path(folder), options)
            except Failed as error:
                missed = [str(error)]
        print(f"FAILED {name}: {'; '.join(missed)}" if missed else f"ok {name}", flush=True)
        failed |= bool(missed)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
