"""Rates of requests, measured with plain HTTP clients that use little CPU."""

import contextlib
import functools
import http.client
import random
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from botocore.config import Config
from harness.metrics import cpu_seconds

MIB = 1 << 20
BUCKET = "isolation"
# A request without progress for so long has failed, and so has a download that takes so long.
STALL_SECONDS = 15


@dataclass(frozen=True)
class Probe:
    """Requests whose rate is measured."""

    method: str
    length: int
    clients: int


@dataclass
class Measured:
    per_second: float
    cpu_ms_each: float
    failed: int


@functools.cache
def source():
    """Every object is a prefix of these bytes."""
    return random.Random(1).randbytes(64 * MIB)


def signed_urls(cluster, method, keys, node=0):
    sign = cluster.s3(node=node, config=Config(signature_version="s3v4")).generate_presigned_url
    return [sign(f"{method.lower()}_object", {"Bucket": BUCKET, "Key": key}, 3600) for key in keys]


def receive(response, body):
    """Whether the response fills `body` exactly, and in time."""
    left, deadline = memoryview(body), time.monotonic() + STALL_SECONDS
    while left and time.monotonic() < deadline and (length := response.readinto(left[:MIB])):
        left = left[length:]
    return not left and not response.read()


def repeat(method, url, length, continues):
    """Makes one request after the other. Returns how many succeeded, and how many failed."""
    parts = urllib.parse.urlsplit(url)
    body = memoryview(source())[:length] if method == "PUT" else None
    received = bytearray(length if method == "GET" else 0)
    done = failed = 0
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=STALL_SECONDS)) as connection:
        while continues():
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
    if method == "GET" and done and not failed:
        is_same = source().startswith(received)
        assert is_same, f"a GET of {length} bytes returned other bytes than were written"
    return done, failed


def measure(cluster, probe, seconds):
    """Through the first node. A GET reads the object `source-LENGTH`."""
    keys = [f"source-{probe.length}" if probe.method == "GET" else f"put-{n}" for n in range(probe.clients)]
    urls, processes = signed_urls(cluster, probe.method, keys), [node.process for node in cluster.nodes]
    cpu, began = cpu_seconds(*processes), time.monotonic()

    def client(url):
        return repeat(probe.method, url, probe.length, lambda: time.monotonic() < began + seconds)

    with ThreadPoolExecutor(probe.clients) as pool:
        done, failed = map(sum, zip(*pool.map(client, urls), strict=True))
    return Measured(done / (time.monotonic() - began), 1000 * (cpu_seconds(*processes) - cpu) / max(done, 1), failed)
