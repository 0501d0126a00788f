"""Measures what encryption and lifecycle rules cost, as ratios within one run. Run it alone.

  target/python/bin/python cluster-tests/python/load/costs.py ASHLAR [encryption] [expiry] [idle] [--objects N]

encryption: the server's CPU time for 1 MiB PUTs and GETs, with and without SSE-S3. The rate of 64 MiB GETs, with and
            without SSE-C.
expiry:     a rule deletes N objects, and a client as many with DeleteObjects.
idle:       the time of the passes over a rule for N objects of which none is due, with days of real length.
"""

import argparse
import base64
import concurrent.futures
import functools
import hashlib
import http.client
import os
import pathlib
import statistics
import sys
import tempfile
import time

# The folders that pytest.ini adds for the tests.
sys.path.extend(str(pathlib.Path(__file__).resolve().parents[up]) for up in (1, 3))

from bench.goals import Figure
from harness.dev import running_dev
from harness.metrics import cpu_seconds, metric
from harness.wait import until
from load.buckets import count, fill, fill_under_rule, open_bucket, put_rule
from load.programs import default_client

MIB = 1 << 20
ROUNDS = 5
STORE_KEY = {"x-amz-server-side-encryption": "AES256"}
CLIENT_KEY = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": base64.b64encode(bytes(32)).decode(),
    "x-amz-server-side-encryption-customer-key-md5": base64.b64encode(hashlib.md5(bytes(32)).digest()).decode(),
}
PASSES_A_DAY = 1440
IDLE_PASSES = 3


def report(name, value, sign, goal):
    print(Figure(name, value, sign, goal).goal_line(), flush=True)


def repeat(store, method, body, headers, times, path):
    connection, sink = http.client.HTTPConnection(store.url().removeprefix("http://")), bytearray(MIB)
    for _ in range(times):
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        while response.readinto(sink):
            pass
    connection.close()


def timed(store, body, headers, clients, times):
    """The server's CPU seconds and the elapsed seconds for each PUT of the body, or for each GET without one."""
    used, began = cpu_seconds(store.process), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        work = functools.partial(repeat, store, "PUT" if body else "GET", body, headers, times)
        list(pool.map(work, [f"/sealed/{number}" for number in range(clients)]))
    return (cpu_seconds(store.process) - used) / (clients * times), (time.monotonic() - began) / (clients * times)


def encryption(store, _):
    open_bucket(store, "sealed")
    small, large = os.urandom(MIB), os.urandom(64 * MIB)

    def measure(of_store, of_client):
        put, get = timed(store, small, of_store, 16, 40)[0], timed(store, None, {}, 16, 200)[0]
        timed(store, large, of_client, 4, 1)
        timed(store, None, of_client, 4, 1)
        return [put, get, timed(store, None, of_client, 4, 12)[1]]

    rounds = [measure({}, {}) + measure(STORE_KEY, CLIENT_KEY) for _round in range(ROUNDS)]
    put, get, long, sealed_put, sealed_get, sealed_long = map(statistics.median, zip(*rounds, strict=True))
    print(f"1 MiB PUT {put * 1e3:.2f} and {sealed_put * 1e3:.2f} ms")
    print(f"1 MiB GET {get * 1e3:.2f} and {sealed_get * 1e3:.2f} ms")
    print(f"64 MiB GET {64 / long:.0f} and {64 / sealed_long:.0f} MiB/s")
    report("put_cpu_sse_s3", sealed_put / put, "<=", 1.25)
    report("get_cpu_sse_s3", sealed_get / get, "<=", 1.25)
    report("get_rate_sse_c", long / sealed_long, ">=", 0.8)


def expiry(store, objects):
    fill_under_rule(store, "by-client", objects)
    client, began = default_client(store), time.monotonic()
    for first in range(0, objects, 1000):
        keys = [{"Key": f"{number:09}"} for number in range(first, min(first + 1000, objects))]
        client.delete_objects(Bucket="by-client", Delete={"Objects": keys, "Quiet": True})
    by_client = time.monotonic() - began
    assert count(store, "by-client") == 0, "the client has left objects"
    fill_under_rule(store, "by-rule", objects)
    began = time.monotonic()
    put_rule(store, "by-rule", 1)
    until("the rule to delete all", lambda: count(store, "by-rule"), 20 * by_client + 10, equals=0, interval=0.2)
    by_rule = time.monotonic() - began
    print(f"{objects / by_rule:.0f} deletes a second by the rule, {objects / by_client:.0f} by the client")
    report("expiry_rate", by_client / by_rule, ">=", 1)


def idle(store, objects):
    """A pass does one thing after the other, so its elapsed time is an upper limit of its CPU time."""

    def passes():
        return metric(store.metrics_url(), "ashlar_lifecycle_pass_seconds_count")

    def seconds_after(more):
        wanted = passes() + more
        until("passes over the rules", passes, 90 * more, accept=lambda done: done >= wanted, interval=0.2)
        return metric(store.metrics_url(), "ashlar_lifecycle_pass_seconds_sum")

    fill_under_rule(store, "idle", 0)
    # A new rule reads its bucket once, which is not the cost at rest.
    seconds_after(1)
    fill(store, "idle", objects)
    before = seconds_after(1)
    each = (seconds_after(IDLE_PASSES) - before) / IDLE_PASSES
    print(f"{each * 1e3:.2f} ms for a pass over a rule for {count(store, 'idle')} objects")
    report("idle_seconds_a_day", each * PASSES_A_DAY, "<=", 1)


def main():
    known = {"encryption": encryption, "expiry": expiry, "idle": idle}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("ashlar", type=pathlib.Path)
    parser.add_argument("parts", nargs="+", choices=known)
    parser.add_argument("--objects", type=int, default=1_000_000)
    options = parser.parse_args()
    os.environ["ASHLAR_LOG"] = "warn"
    for part in options.parts:
        with tempfile.TemporaryDirectory(prefix="ashlar-costs-") as folder:
            # The profile allows SSE-C over HTTP.
            words = ["--s3-profile", "conformance", *(["--lifecycle-day", "1s"] if part == "expiry" else [])]
            with running_dev(options.ashlar.resolve(), pathlib.Path(folder), *words) as store:
                known[part](store, options.objects)


if __name__ == "__main__":
    main()
