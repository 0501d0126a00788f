"""The cost of history for writes, and of a million hidden versions for listings, snapshots and expiry."""

import io
import statistics
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.request import urlopen

import pytest
from bench.goals import Figure
from harness.wait import until

pytestmark = pytest.mark.release(part="rules")

ROUNDS = 9
KEYS = 1000
UPLOADS_AT_ONCE = 4
BUCKETS = ("kept", "plain")


def with_buckets(cluster):
    for bucket in BUCKETS:
        cluster.s3().create_bucket(Bucket=bucket)
    cluster.cli("bucket", "history", "kept", "--keep", "1d")
    return cluster


def hidden(cluster):
    return cluster.cli("bucket", "history", "kept")["hidden_versions"]


def writer(cluster, size, prefix="key"):
    """A function that writes the same keys so many times. With archives, the client is not the bottleneck."""
    archive, s3 = io.BytesIO(), cluster.s3()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for number in range(KEYS):
            member = tarfile.TarInfo(f"{prefix}{number}")
            member.size = size
            tar.addfile(member, io.BytesIO(bytes(size)))
    upload = {"Key": "all.tar", "Body": archive.getvalue(), "Metadata": {"snowball-auto-extract": "true"}}

    def write(bucket, times):
        with ThreadPoolExecutor(UPLOADS_AT_ONCE) as pool:
            list(pool.map(lambda _: s3.put_object(Bucket=bucket, **upload), range(times)))

    return write


def seconds(work, *arguments):
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


def ratio(measure, rounds=ROUNDS, prepare=lambda _: None):
    """The median of `kept` against `plain`, which take turns to begin. Both are prepared before either is measured."""

    def pair(buckets):
        for bucket in buckets:
            prepare(bucket)
        found = {bucket: measure(bucket) for bucket in buckets}
        return found["kept"] / found["plain"]

    return statistics.median(pair(BUCKETS[:: (-1) ** turn]) for turn in range(rounds))


def test_writes_and_deletes_keep_their_rate(new_cluster, check_figures):
    cluster = with_buckets(new_cluster(capacity="4 GiB", bootstrap=("--profile", "4+2")))
    write = writer(cluster, 4096)

    def deletes(bucket):
        load = ("--mix", "delete", "--size", "4KiB", "--time", "3s", "--warm-up", "0s", "--bucket", bucket, "--keep")
        return sum(operation["rate"] for operation in cluster.load(*load))

    overwrites = 1 / ratio(lambda bucket: seconds(write, bucket, UPLOADS_AT_ONCE))
    assert hidden(cluster) == (ROUNDS * UPLOADS_AT_ONCE - 1) * KEYS
    check_figures(
        Figure("overwrites_with_history", overwrites, ">=", 0.9, 0.75),
        Figure("puts_and_deletes_with_history", ratio(deletes), ">=", 0.9, 0.75),
    )


def test_a_million_hidden_versions_slow_down_nothing(new_cluster, check_figures):
    cluster = with_buckets(new_cluster(nodes=1, drives=4, capacity="4 GiB"))
    write, s3 = writer(cluster, 0), cluster.s3()
    for bucket in BUCKETS[::-1]:
        writer(cluster, 0, "once")(bucket, 1)
        write(bucket, 1001)
    assert hidden(cluster) == 1_000_000

    def listing(prefix, bucket):
        url = s3.generate_presigned_url("list_objects_v2", {"Bucket": bucket, "Prefix": prefix})
        began = time.monotonic()
        # boto3 would spend most of the time on the XML.
        with urlopen(url) as page:
            assert page.read().count(b"<Key>") == KEYS
        return time.monotonic() - began

    def snapshot(bucket):
        taken = seconds(cluster.cli, "bucket", "snapshot", "create", bucket, "timed")
        cluster.cli("bucket", "snapshot", "delete", bucket, "timed", "--yes")
        return taken

    # Replaced rows slow a listing down until the engine merges its tables. The writes cover all phases of that cycle.
    overwritten = ratio(partial(listing, "key"), 199, prepare=lambda bucket: write(bucket, 1))
    snapshots, listings = ratio(snapshot, 19), ratio(partial(listing, "once"), 199)
    cluster.cli("bucket", "history", "kept", "--keep", "off", "--yes")
    expiry = seconds(lambda: until("the expiry", lambda: hidden(cluster), 600, equals=0, interval=1))
    print(f"a million versions expire in {expiry:.0f} s")
    check_figures(
        Figure("listing_beside_a_million_hidden", listings, "<=", 1.1, 1.3),
        Figure("listing_during_overwrites_with_history", overwritten, "<=", 1.1, 1.3),
        Figure("snapshot_beside_a_million_hidden", snapshots, "<=", 1.1, 1.3),
    )
