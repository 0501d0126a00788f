"""Slow downloads, steady uploads and a slow drive. Each lasts as long as its `with` block."""

import asyncio
import contextlib
import multiprocessing
import os
import random
import socket
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.metrics import metric
from harness.processes import run
from harness.tools import tool

from load.rates import MIB, repeat, signed_urls, source

DOWNLOADS = 200
# For the node's socket buffers to fill: until then 200 slow downloads are 200 fast ones.
FILL_SECONDS_MAX = 30
# For gateways to notice a slow drive.
SETTLE_SECONDS = 5
BLKIO = Path("/sys/fs/cgroup/blkio")


async def download(url, rate, taken):
    """Downloads the source over and over at `rate` bytes a second, and checks its bytes."""
    parts, loop, content = urllib.parse.urlsplit(url), asyncio.get_running_loop(), source()
    while True:
        with socket.socket() as connection:
            # Without a limit the kernel would take megabytes on behalf of the client.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
            connection.setblocking(False)
            await loop.sock_connect(connection, (parts.hostname, parts.port))
            request = f"GET {parts.path}?{parts.query} HTTP/1.1\r\nHost: {parts.netloc}\r\n\r\n"
            await loop.sock_sendall(connection, request.encode())
            head, _, piece = (await loop.sock_recv(connection, 4096)).partition(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 200")
            offset, length = 0, len(content)
            while content.startswith(piece, offset) and (offset := offset + len(piece)) < length:
                taken[0] += len(piece)
                await asyncio.sleep(len(piece) / rate)
                if not (piece := await loop.sock_recv(connection, 128 << 10)):
                    break
            assert offset == length, "a slow download broke off or had wrong bytes"


def download_until_stopped(url, rates, parent):
    """Runs in a process of its own. Sends back the bytes per second of all downloads, and their errors."""

    async def all_downloads():
        taken = [0]
        tasks = [asyncio.create_task(download(url, rate, taken)) for rate in rates]
        await asyncio.to_thread(parent.recv)
        taken[0], began = 0, time.monotonic()
        await asyncio.to_thread(parent.recv)
        return taken[0] / (time.monotonic() - began), [repr(task.exception()) for task in tasks if task.done()]

    parent.send(asyncio.run(all_downloads()))


def wait_for_full_buffers(metrics_url, rate):
    """Until the node has sent what the buffers hold, and then sends little more than `rate` bytes a second."""
    began = time.monotonic()
    sent = metric(metrics_url, "ashlar_datapath_get_bytes_total")
    while time.monotonic() - began < FILL_SECONDS_MAX:
        time.sleep(2)
        before, sent = sent, metric(metrics_url, "ashlar_datapath_get_bytes_total")
        if sent - before < 3 * rate:
            return


@contextlib.contextmanager
def slow_downloads(cluster, shares):
    """Eight run at 0.6 to 2 MB/s, the others at 64 to 256 kB/s. Adds the share of that which they got to `shares`."""
    chosen = random.Random(2)
    rates = [chosen.uniform(*((0.6e6, 2e6) if n < 8 else (64e3, 256e3))) for n in range(DOWNLOADS)]
    ours, theirs = multiprocessing.Pipe()
    (url,) = signed_urls(cluster, "GET", [f"source-{len(source())}"])
    process = multiprocessing.Process(target=download_until_stopped, args=(url, rates, theirs))
    process.start()
    try:
        theirs.close()
        wait_for_full_buffers(cluster.metrics_url(), sum(rates))
        ours.send("measure")
        yield
        ours.send("stop")
        rate, errors = ours.recv()
    finally:
        process.kill()
        process.join()
    assert errors == []
    shares.append(rate / sum(rates))


@contextlib.contextmanager
def uploads(cluster):
    """Two clients of each of two nodes begin an upload of 8 MiB every second. None may fail."""
    stop = threading.Event()
    urls = [url for n in range(4) for url in signed_urls(cluster, "PUT", [f"upload-{n}"], node=n % 2)]

    def client(url):
        return repeat("PUT", url, 8 * MIB, lambda: not stop.wait(1 - time.monotonic() % 1))

    with ThreadPoolExecutor(len(urls)) as pool:
        results = pool.map(client, urls)
        try:
            yield
        finally:
            stop.set()
        failed_uploads = sum(failed for _, failed in results)
        assert failed_uploads == 0


@contextlib.contextmanager
def own_device(mount):
    """A file system on a loop device, whose speed can be limited."""
    mount.mkdir()
    image = mount.with_suffix(".img")
    with image.open("wb") as file:
        file.truncate(4 << 30)
    run(tool("mkfs.ext4"), "-q", image)
    run(tool("mount", root=True), "-o", "loop", image, mount)
    try:
        yield
    finally:
        run("umount", "-l", mount)


@contextlib.contextmanager
def slow_device(mount, pid):
    """The process writes 1 MB/s to the device."""
    device = f"{os.major(mount.stat().st_dev)}:{os.minor(mount.stat().st_dev)}"
    groups = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    home = BLKIO / next(line.split(":", 2)[2] for line in groups if ":blkio:" in line).lstrip("/")
    group = home / f"ashlar-isolation-{pid}"
    group.mkdir()
    limit = group / "blkio.throttle.write_bps_device"
    try:
        limit.write_text(f"{device} 1000000")
        (group / "cgroup.procs").write_text(str(pid))
        time.sleep(SETTLE_SECONDS)
        yield
    finally:
        limit.write_text(f"{device} 0")
        (home / "cgroup.procs").write_text(str(pid))
        group.rmdir()
