"""`ashlar bench` when it is interrupted, mistyped, or loses a node."""

import contextlib
import json
import os
import signal
import subprocess

import pytest
from harness import s3
from harness.cluster import Cluster
from harness.processes import STOP_SECONDS, run
from harness.s3 import ROOT_KEYS
from harness.wait import until

RATE = 50


@pytest.fixture(scope="module")
def store(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as cluster:
        yield cluster


@contextlib.contextmanager
def started(cluster, *options):
    endpoints = [f"--endpoint={node.url}" for node in cluster.nodes]
    load = ["--mix=put", "--size=4KiB", "--clients=3", f"--rate={RATE}", "--json"]
    with subprocess.Popen(
        [cluster.program, "bench", *endpoints, *load, *options],
        env=os.environ | s3.environment(ROOT_KEYS),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as bench:
        try:
            yield bench
        finally:
            bench.kill()


def end(bench):
    """Its exit code, report and messages."""
    output, messages = bench.communicate(timeout=STOP_SECONDS)
    return bench.returncode, json.loads(output)["runs"][0], messages


def buckets(client):
    return [bucket["Name"] for bucket in client.list_buckets()["Buckets"]]


def wait_for_objects(client, count):
    (bucket,) = until("the bucket", lambda: buckets(client))
    until("objects", lambda: client.list_objects_v2(Bucket=bucket)["KeyCount"] >= count, interval=0.2)


def test_an_interrupted_run_has_the_rate_of_the_time_that_it_ran(store):
    with started(store, "--time=10m", "--warm-up=0s") as bench:
        wait_for_objects(store.s3(), RATE)
        bench.send_signal(signal.SIGINT)
        code, report, _ = end(bench)
    assert (code, report["is_cut_short"], report["write_limit_after_seconds"]) == (0, True, None)
    (row,) = report["operations"]
    assert RATE / 100 < row["rate"] < RATE * 1.1
    assert row["requests"] / row["rate"] == pytest.approx(len(row["seconds"]), abs=1)


def test_a_run_that_is_interrupted_in_its_warm_up_fails_and_leaves_nothing(store):
    with started(store, "--warm-up=10m") as bench:
        wait_for_objects(store.s3(), 1)
        bench.send_signal(signal.SIGINT)
        code, _, messages = end(bench)
    assert (code, buckets(store.s3())) == (1, [])
    assert "stopped before anything was measured" in messages


def test_a_wrong_metrics_address_is_named_and_no_run_is_merged_with_itself(store):
    right, wrong = (f"127.0.0.1:{port}" for port in (store.nodes[0].port + 2, store.free_ports()))
    with started(store, "--time=4s", "--warm-up=0s", f"--metrics={right}", f"--metrics={wrong}") as bench:
        code, report, messages = end(bench)
    assert (code, [server["name"] for server in report["servers"]]) == (0, [right])
    assert (wrong in messages, right in messages) == (True, False)

    result = store.file("result.json", json.dumps({"runs": [report]}))
    twice = run(store.program, "bench", "merge", result, result, check=False)
    assert (twice.returncode, "given twice" in twice.stderr) == (1, True)


def test_the_objects_are_removed_through_another_node(ashlar):
    with Cluster(ashlar) as cluster, started(cluster, "--time=10m", "--warm-up=0s") as bench:
        client = cluster.s3(node=1)
        wait_for_objects(client, 6)
        cluster.nodes[0].process.kill()
        bench.send_signal(signal.SIGINT)
        _, report, _ = end(bench)
        assert (report["left"], buckets(client)) == (None, [])
