"""The accuracy of rate limits, and the latency of a tenant with 4 connections beside one with 500, on three nodes."""

import contextlib
import json
import os
import socket
import subprocess
import time
import urllib.parse

import pytest
from bench.goals import Figure
from harness.cluster import Cluster
from harness.metrics import memory_mib, metric
from harness.s3 import ROOT_KEYS, environment, keys_of
from harness.wait import until

from load.rates import BUCKET, MIB, signed_urls, source

pytestmark = [pytest.mark.release(part="isolation"), pytest.mark.timed]

CONNECTIONS = 500
QUIET = {"get": "--mix get --size 4KiB --objects 20", "put": "--mix put --size 256KiB"}
NOISY = {
    "small_gets": "--mix get --size 4KiB",
    "small_puts": "--mix put --size 4KiB",
    "large_gets": "--mix get --size 16MiB --objects 8",
    "large_puts": "--mix put --size 16MiB --write-limit 100GiB",
    "listings": "--mix list --size 1KiB",
}
STALLED = {"stalled_puts": "PUT", "stalled_gets": "GET"}


@pytest.fixture
def cluster(ashlar):
    with Cluster(ashlar, capacity="4 GiB", settings='memory_limit = "512 MiB"\n') as started:
        started.s3().create_bucket(Bucket=BUCKET)
        started.cli("user", "create", "quiet")
        started.cli("bucket", "create", "quiet", "--owner", "quiet")
        yield started


def bench(cluster, keys, options, nodes=1):
    endpoints = [f"--endpoint={cluster.url(node)}" for node in range(nodes)]
    command = [cluster.program, "bench", "--json", "--keep", *endpoints, *options.split()]
    return subprocess.Popen(command, env=os.environ | environment(keys), stdout=subprocess.PIPE)


def measure(cluster, options, nodes=1):
    keys = keys_of(cluster.cli("user", "key", "add", "--user", "quiet"))
    with bench(cluster, keys, f"--bucket quiet {options}", nodes) as process:
        (load,) = json.load(process.stdout)["runs"]
    assert process.returncode == 0
    (operation,) = load["operations"]
    return operation


@contextlib.contextmanager
def noise(cluster, kind):
    with contextlib.ExitStack() as stack:
        if kind in NOISY:
            options = f"--bucket {BUCKET} --clients {CONNECTIONS} --time 10min {NOISY[kind]}"
            process = stack.enter_context(bench(cluster, ROOT_KEYS, options))
            stack.callback(process.kill)
        else:
            method = STALLED[kind]
            cluster.s3().put_object(Bucket=BUCKET, Key="large", Body=source())
            url = urllib.parse.urlsplit(signed_urls(cluster, method, ["large"])[0])
            body = bytes(200_000 if method == "PUT" else 0)
            head = f"{method} {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\n"
            for _ in range(CONNECTIONS):
                connection = stack.enter_context(socket.create_connection((url.hostname, url.port)))
                connection.sendall(f"{head}Content-Length: {100 * len(body)}\r\n\r\n".encode() + body)
        until("the noise", lambda: metric(cluster.metrics_url(), "ashlar_s3_connections") >= CONNECTIONS)
        # The load generator first writes the objects that it reads.
        time.sleep(2)
        yield
        assert metric(cluster.metrics_url(), "ashlar_s3_connections") >= CONNECTIONS


@pytest.mark.parametrize("kind", [*NOISY, *STALLED])
def test_a_quiet_tenant_beside_a_noisy_one(cluster, check_figures, kind):
    def p99s():
        options = "--clients 4 --warm-up 2s --time 3s"
        return {name: measure(cluster, f"{load} {options}")["latency_ms"]["p99"] for name, load in QUIET.items()}

    alone = p99s()
    with noise(cluster, kind):
        beside = p99s()
        print(f"p99 in ms: {alone} alone, {beside} beside; {cluster.cli('top')['users']}")
    check_figures(
        *(Figure(f"{name}_p99_beside_{kind}", beside[name] / alone[name], "<=", 3) for name in QUIET),
        Figure(f"peak_mib_beside_{kind}", memory_mib(cluster.nodes[0].process, "VmHWM"), "<=", 512),
    )


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_limited_user_reaches_the_limit(cluster, check_figures, nodes):
    cluster.cli("limits", "--user", "quiet", "--requests-per-second", "200", "--bytes-per-second", str(20 * MIB))
    loads = {"requests": (QUIET["get"], 200), "sent": ("--mix get --objects 4", 20), "received": ("--mix put", 20)}
    reached = {
        name: measure(cluster, f"{load} --clients 6 --time 10s", nodes)["rate"] / limit
        for name, (load, limit) in loads.items()
    }
    check_figures(*(Figure(f"{name}_error_on_{nodes}", abs(1 - part), "<=", 0.1) for name, part in reached.items()))
