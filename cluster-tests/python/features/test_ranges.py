"""Buckets that are split over several metadata groups."""

import contextlib
import itertools
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from subprocess import PIPE, Popen

import pytest

from features.receiver import by_key, notify, receiver, rule, size
from harness.s3 import error
from harness.wait import until

KEYS = [f"{folder}/{number:02}" for folder in "abcd" for number in range(15)]


@pytest.fixture
def cluster(new_cluster):
    """These tests change settings, jobs and metadata groups, so each has its own cluster."""
    return new_cluster()


def listed(s3, bucket, **options):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, **options)
    return [name for name in pages.search("[Contents[].Key, CommonPrefixes[].Prefix][]") if name]


def layout(cluster, bucket):
    return cluster.cli("bucket", "info", bucket)["layout"]


def fill(s3, bucket, count):
    """Writes objects that are stored in the metadata: 64 of them exceed 1 MiB. Returns their keys."""
    keys = [f"{number:03}" for number in range(count)]
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key, Body=b"x" * 16_000)
    return keys


def owners_after_check(cluster, *buckets):
    """The group of each range. A requested pass counts like one of the checks that run every 30 s."""
    cluster.cli("jobs", "run", "bucket-split")
    return [[found["group"] for found in layout(cluster, bucket)["ranges"]] for bucket in buckets]


@contextlib.contextmanager
def repeating(*steps):
    """Calls each step with 1, 2, 3 and so on, in a thread of its own."""
    stop = threading.Event()

    def repeat(step):
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
            step(number)

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stop.set()
        for thread in running:
            thread.result()


def test_split_under_load(cluster):
    clients, where = [cluster.s3(node=node) for node in range(3)], {"Bucket": "split"}
    s3, sizes = clients[0], {key: [] for key in KEYS}
    s3.create_bucket(**where)
    cluster.refused("--at KEY", "bucket", "split", "split", "--into", 2)
    assert not cluster.cli("bucket", "merge", "split")["changed"]

    def write(number):
        key, body = KEYS[number * 7 % len(KEYS)], random.Random(number).randbytes(number + number % 7 // 6 * 20_000)
        clients[number % 3].put_object(**where, Key=key, Body=body)
        sizes[key].append(len(body))
        assert clients[number % 2].get_object(**where, Key=key)["Body"].read() == body

    def check_listings(number):
        assert listed(clients[number % 3], "split", PaginationConfig={"PageSize": 11}) == KEYS
        assert listed(clients[number % 3], "split", Delimiter="/") == ["a/", "b/", "c/", "d/"]

    with receiver() as hook:
        notify(cluster, "split", rule(cluster.cli("target", "add", "split", "--webhook", hook.url)["arn"]))
        for number in range(len(KEYS)):
            write(number)
        upload = where | {"Key": "d/open", "UploadId": s3.create_multipart_upload(**where, Key="d/open")["UploadId"]}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x" * 50_000)["ETag"]}
        with repeating(write, check_listings):
            even = cluster.cli("bucket", "split", "split", "--into", 3, "--wait")
            assert [group["versions"] for group in even["groups"]] == [20] * 3, even
            assert not cluster.cli("bucket", "split", "split", "--into", 3)["changed"]
            assert len(cluster.cli("bucket", "merge", "split", "--wait")["ranges"]) == 1
            cluster.cli("bucket", "split", "split", "--at", "d/", "--at", "a/07", "--wait")
        assert by_key(hook.records(sum(map(len, sizes.values()))), size) == sizes
        notify(cluster, "split")
        cluster.cli("target", "remove", "split", "--force")
    assert [found["start"] for found in layout(cluster, "split")["ranges"]] == ["", "a/07", "d/"]

    cluster.cli("bucket", "quota", "split", "--objects", len(KEYS) + 2)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert [error(s3.put_object, **where, Key=key) for key in ("a", "b")] == [None, "QuotaExceeded"]
    assert "Errors" not in s3.delete_objects(**where, Delete={"Objects": [{"Key": key} for key in [*KEYS, "a"]]})
    assert error(s3.delete_bucket, **where) == "BucketNotEmpty"
    s3.delete_object(**where, Key="d/open")
    s3.delete_bucket(**where)


@pytest.mark.release(part="features")
def test_cancelled_split(cluster):
    cluster.bucket("cancelled")
    cluster.cli("jobs", "pause", "bucket-split")
    command = [cluster.program, "bucket", "split", "cancelled", "--at", "a", "--wait"]
    with Popen([*command, "--admin", cluster.admin_socket()], stderr=PIPE, text=True) as waiting:
        assert any("the job is paused" in line for line in waiting.stderr)
        cluster.cli("bucket", "split", "cancelled", "--stop")
        assert "cancelled or replaced" in waiting.stderr.read() and waiting.wait() == 1
    cluster.cli("jobs", "resume", "bucket-split")
    split = cluster.cli("bucket", "split", "cancelled", "--at", "s3://cancelled/a", "--wait")
    assert [found["start"] for found in split["ranges"]] == ["", "a"]


@pytest.mark.release(part="features")
def test_large_key_stays(cluster):
    s3 = cluster.s3()
    s3.create_bucket(Bucket="deep")
    s3.put_bucket_versioning(Bucket="deep", VersioningConfiguration={"Status": "Enabled"})
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket="deep", Key=key), "anz" + "p" * 1001))
    split = cluster.cli("bucket", "split", "deep", "--at", "m", "--wait")
    assert sorted(group["versions"] for group in split["groups"]) == [2, 1002], split
    assert "too many versions" in split["warnings"][0]


@pytest.mark.release(part="features")
def test_download_outlasts_move_and_delete(cluster):
    s3, where, body = cluster.s3(), {"Bucket": "held", "Key": "z"}, random.Random(1).randbytes(48 << 20)
    s3.create_bucket(Bucket="held")
    s3.put_object(**where, Body=body)
    cluster.cli("cluster", "set", "read-grace", "2s")
    download = s3.get_object(**where)["Body"]
    cluster.cli("bucket", "split", "held", "--at", "m", "--wait")
    s3.put_object(Bucket="held", Key="y", Body=body[:50_000])

    def garbage():
        # `work` is null until every group of a new cluster has reported.
        return (cluster.cli("status")["verdict"]["work"] or {}).get("garbage_rows")

    until("earlier garbage to go", garbage, 60, equals=0)
    cluster.cli("jobs", "pause", "garbage-collection")
    for key in "zy":
        s3.delete_object(Bucket="held", Key=key)
    until("the new garbage", garbage, equals=2)
    cluster.cli("jobs", "resume", "garbage-collection")
    until("the garbage that nobody reads to go", garbage, accept=lambda rows: rows in (0, 1))
    assert download.read() == body
    until("the rest to go", garbage, equals=0)
    cluster.cli("cluster", "set", "read-grace", "1h")


@pytest.mark.release(part="features")
def test_automatic_splits(cluster):
    s3 = cluster.s3()
    for bucket in ("large", "busy", "sequence"):
        s3.create_bucket(Bucket=bucket)
    cluster.cli("cluster", "set", "split-size", "off")
    fill(s3, "large", 100)
    cluster.cli("cluster", "set", "split-size", "1MiB")
    until(
        "a split by size",
        lambda: [group["versions"] for group in layout(cluster, "large")["groups"]],
        60,
        equals=[50, 50],
    )
    cluster.cli("cluster", "set", "split-size", "off")

    def hot_prefixes():
        warnings = cluster.cli("status")["verdict"]["warnings"]
        return [warning["what"] for warning in warnings if warning["code"] == "hot-prefix"]

    cluster.cli("cluster", "set", "split-rate", 50)
    with repeating(*[lambda _: s3.put_object(Bucket="busy", Key=random.randbytes(8).hex())] * 4):
        until("a split by load", lambda: layout(cluster, "busy")["ranges"], 180, accept=lambda ranges: len(ranges) > 1)
    numbers = itertools.count()
    with repeating(*[lambda _: s3.put_object(Bucket="sequence", Key=f"log/{next(numbers):09}")] * 4):
        assert '"log/" of bucket sequence' in until("the hot prefix", hot_prefixes, 180)[0]
    assert len(layout(cluster, "sequence")["ranges"]) == 1
    until("the warning to end", hot_prefixes, 60, equals=[])


@pytest.mark.release(part="features")
def test_automatic_merge(cluster):
    s3 = cluster.s3()
    s3.create_bucket(Bucket="shrinks")
    keys, home = fill(s3, "shrinks", 100), owners_after_check(cluster, "shrinks")
    cluster.bucket("by-command")
    cluster.cli("bucket", "split", "by-command", "--at", "m", "--wait")
    cluster.cli("cluster", "set", "split-size", "1MiB")
    until("a split by size", lambda: owners_after_check(cluster, "shrinks"), accept=lambda owners: owners != home)
    until("the end of the move", lambda: layout(cluster, "shrinks")["moves_left"], equals=0)
    s3.delete_objects(Bucket="shrinks", Delete={"Objects": [{"Key": key} for key in keys[1:-1]]})
    until("the merge", lambda: owners_after_check(cluster, "shrinks"), 300, equals=home)
    assert listed(s3, "shrinks") == [keys[0], keys[-1]]
    assert len(layout(cluster, "by-command")["ranges"]) == 2


@pytest.mark.release(part="features")
def test_large_group(cluster):
    s3, homes = cluster.s3(), {}
    cluster.cli("cluster", "set", "split-size", "off")
    for name in (f"medium-{number}" for number in itertools.count()):
        s3.create_bucket(Bucket=name)
        home = layout(cluster, name)["ranges"][0]["group"]
        buckets = homes[home] = [*homes.get(home, []), name]
        if len(buckets) == 3:
            break
    keys = [fill(s3, bucket, count) for bucket, count in zip(buckets, (60, 35, 35), strict=True)]
    cluster.cli("cluster", "set", "split-size", "1MiB")
    until(
        "the largest bucket to leave",
        lambda: owners_after_check(cluster, buckets[0])[0],
        accept=lambda found: home not in found,
    )
    settled = owners_after_check(cluster, *buckets)
    assert len(settled[0]) == 1 and settled[1:] == [[home], [home]], settled
    assert all(owners_after_check(cluster, *buckets) == settled for _ in range(10))
    assert [listed(s3, bucket) for bucket in buckets] == keys


@pytest.mark.release(part="features")
def test_old_copies(cluster):
    s3, keys = cluster.s3(), [str(number) for number in range(10)]
    s3.create_bucket(Bucket="recoded")
    for key in keys:
        s3.put_object(Bucket="recoded", Key=key, Body=b"x" * 100_000)
    assert "largest node is down" in cluster.cli("cluster", "restripe", "4+2", "--yes")["warnings"][0]

    def left():
        return cluster.cli("cluster", "restripe", "4+2", "--dry-run")["bytes"]

    until("the end of re-encoding", left, 120, equals=0)
    cluster.cli("bucket", "split", "recoded", "--into", 3, "--wait")
    assert left() == 0

    def degraded():
        done = cluster.run("objects", "--degraded", "recoded")
        return done.returncode == 0 and (reply := json.loads(done.stdout))["objects"] and reply

    cluster.nodes[2].process.kill()
    until("the node to be down", degraded)
    found = until("a scan that began afterwards", degraded)
    assert [(one["key"], one["total_shards"]) for one in found["objects"]] == [(key, 6) for key in keys], found
    assert found["old_copy_chunks"] == len(keys), found
    cluster.restart(2)
