"""What a webhook costs 4 KiB PUTs, and how long their events take."""

import asyncio
import contextlib
import datetime
import statistics
import threading
import time

import pytest

from bench.goals import Figure
from features.receiver import notify, rule, target
from features.transfers import new_site
from harness.wait import until

pytestmark = [pytest.mark.release(part="features"), pytest.mark.timed]

SECONDS = 5
ROUNDS = 11
# Long enough for several compactions of the metadata tables, which cause the slowest commits.
HALF_LOAD_SECONDS = 30


@contextlib.contextmanager
def cheap_receiver(port):
    """Shares the processors with the nodes, so it parses nothing. Yields each event's arrival and its time as text."""
    arrivals = []

    class Hook(asyncio.Protocol):
        def connection_made(self, transport):
            self.transport, self.read = transport, b""

        def data_received(self, data):
            self.read += data
            if self.read.endswith(b"}"):
                arrivals.append((time.time(), self.read.partition(b'"eventTime":"')[2][:24]))
                self.transport.write(b"HTTP/1.1 204 No Content\r\n\r\n")
                self.read = b""

    loop = asyncio.new_event_loop()
    server = loop.run_until_complete(loop.create_server(Hook, "127.0.0.1", port))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    try:
        yield arrivals
    finally:
        loop.call_soon_threadsafe(server.close)


def test_event_cost(ashlar, check_figures):
    """Uses the default memory limit: with 512 MiB, the metadata tables are compacted every few seconds."""
    with new_site(ashlar, settings="") as site:
        check_figures(*measure(site))


def measure(cluster):
    runs = []

    def puts(*more, seconds=SECONDS):
        # Without --keep, the garbage collection of one run would add to the load of the next.
        words = ["--bucket", "speed", "--keep", "--mix", "put", "--size", "4KiB", "--clients", "64", "--warm-up", "1s"]
        (operation,) = cluster.load(*words, "--time", f"{seconds}s", *more)
        assert not operation["errors"]
        runs.append(operation)
        return operation["requests"] / seconds

    def delays(arrivals):
        written = [(at, datetime.datetime.fromisoformat(text.decode())) for at, text in arrivals if text]
        return statistics.quantiles([(at - committed.timestamp()) * 1000 for at, committed in written], n=100)

    cluster.s3().create_bucket(Bucket="speed")
    port = cluster.free_ports()
    with cheap_receiver(port) as arrivals:
        arn = cluster.cli("target", "add", "speed", "--webhook", f"http://127.0.0.1:{port}/")["arn"]
        rounds = []
        for turn in range(ROUNDS):
            rates = {}
            # The rate falls as the tables grow, so each side goes first in turn.
            for events in (False, True) if turn % 2 else (True, False):
                notify(cluster, "speed", *([rule(arn, ["s3:ObjectCreated:*"])] if events else []))
                rates[events] = puts()
                until("the delivery", lambda: target(cluster, "speed")["waiting"], equals=0)
            rounds.append((rates[True] / rates[False], rates[False]))
        notify(cluster, "speed", rule(arn, ["s3:ObjectCreated:*"]))
        full, (ratio, plain) = delays(arrivals), sorted(rounds)[ROUNDS // 2]
        arrivals.clear()
        puts("--rate", str(round(plain / 2)), seconds=HALF_LOAD_SECONDS)
        half = delays(arrivals)
    print(
        f"with a webhook: {ratio:.2f} of {plain:.0f} PUTs a second; rounds {min(rounds)[0]:.2f} to {max(rounds)[0]:.2f}"
    )
    print(f"commit to receiver, p50 and p99: {half[49]:.0f} and {half[98]:.0f} ms at half load, ", end="")
    print(f"{full[49]:.0f} and {full[98]:.0f} ms at full load")
    print(f"p99 of the PUTs themselves at half load: {runs[-1]['latency_ms']['p99']:.0f} ms")
    return [
        Figure("put_rate_with_webhook", ratio, ">=", 0.85, bound=0.71),
        Figure("event_p99_ms_at_half_load", half[98], "<", 100, bound=252),
        Figure("event_p99_ms_at_full_load", full[98], "<", 1000),
    ]
