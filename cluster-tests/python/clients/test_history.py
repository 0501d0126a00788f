"""Real clients read the past of a bucket on three nodes."""

import concurrent.futures
import importlib.util
import os
import random
import threading
import types
from unittest import mock

import pytest
from harness import s3
from harness.tools import tool, unavailable
from harness.wait import until

from clients import drivers

pytestmark = pytest.mark.release(part="clients")

# The large one is copied in parts.
FILES = {"small": b"old", "a dir/b+c": b"nested", "large": random.Random(1).randbytes(9 << 20)}


@pytest.fixture(autouse=True)
def _environment(folder):
    """The clients see none of the user's configuration and no proxy."""
    variables = {name: os.environ.get(name) for name in ("PATH", "HOME", "ASHLAR_NO_SKIP")}
    variables |= dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"), str(folder / "none"))
    variables |= {"AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", **s3.environment(s3.ROOT_KEYS)}
    with mock.patch.dict(os.environ, {name: value for name, value in variables.items() if value}, clear=True):
        yield


def files(folder):
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("kind", "sync"),
    [
        (drivers.AwsCli, lambda it, source, to: it.s3("sync", "--delete", source, to)),
        (drivers.Rclone, lambda it, source, to: it.rclone("sync", source, to)),
        (drivers.S3cmd, lambda it, source, to: it.s3cmd("sync", "--delete-removed", source, to)),
        (drivers.S5cmd, lambda it, source, to: it.s5cmd("sync", "--delete", f"{source}*", to)),
    ],
    ids=["aws", "rclone", "s3cmd", "s5cmd"],
)
def test_a_sync_restores_a_moment_or_deletes_nothing(cluster, folder, kind, sync):
    tool(kind.programs[0])
    store = types.SimpleNamespace(nodes=[{"s3": node.url} for node in cluster.nodes], certificate=None)
    driver, client, local = kind(store, s3.ROOT_KEYS, folder), cluster.s3(), folder / "local"
    bucket = driver.bucket

    def at(moment):
        return driver.url().replace(bucket, f"{bucket}-{moment}-s3alias")

    def objects():
        keys = [entry["Key"] for entry in client.list_objects_v2(Bucket=bucket).get("Contents", [])]
        return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    driver.make()
    cluster.cli("bucket", "history", bucket, "--keep", "1h")
    for key, body in FILES.items():
        client.put_object(Bucket=bucket, Key=key, Body=body)
    cluster.cli("bucket", "snapshot", "create", bucket, "then")
    driver.delete()
    local.mkdir()
    for key in ("small", "added"):
        client.put_object(Bucket=bucket, Key=key, Body=b"newer")
        (local / key).write_bytes(b"newer")

    for target, look in ((f"{local}/", lambda: files(local)), (driver.url(), objects)):
        for moment in ("20200101t0000z", "never", "2027-01-04"):
            with pytest.raises(AssertionError, match=r"InvalidMoment|InvalidBucketName"):
                sync(driver, at(moment), target)
            assert look() == {"small": b"newer", "added": b"newer"}
        sync(driver, at("then"), target)
        assert look() == FILES


def test_a_delta_table_is_read_from_snapshots_while_it_is_written(cluster):
    if not importlib.util.find_spec("deltalake"):
        unavailable("the Python package deltalake is not installed")
    from arro3.core import Array, DataType, Table
    from deltalake import DeltaTable, QueryBuilder, write_deltalake

    def options(node):
        return {"storage_options": {"endpoint": cluster.url(node), "allow_http": "true", "conditional_put": "etag"}}

    def write():
        """Each round replaces all rows, and deletes the files of the round before."""
        while not stop.is_set():
            rows = Table.from_pydict({"n": Array([len(written)] * 1000, DataType.int64())})
            write_deltalake("s3://lake/table", rows, mode="overwrite", **options(0))
            table = DeltaTable("s3://lake/table", **options(0))
            written.append(table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False))

    def read(bucket, version=None):
        table = DeltaTable(f"s3://{bucket}/table", version, **options(1))
        return QueryBuilder().register("t", table).execute("select n from t").read_all()["n"].to_pylist()

    def two_more_rounds():
        goal = len(written) + 2
        until("the writer", lambda: writer.result() if writer.done() else len(written) >= goal)

    cluster.s3().create_bucket(Bucket="lake")
    stop, written, seen = threading.Event(), [], {}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            two_more_rounds()
            for number in range(5):
                first = len(written) - 1
                alias = cluster.cli("bucket", "snapshot", "create", "lake", f"s{number}", node=2)["alias"]
                possible = [[n] * 1000 for n in range(first, len(written) + 1)]
                seen[alias] = read(alias)
                assert seen[alias] in possible
                two_more_rounds()
        finally:
            stop.set()
        writer.result()
    assert {alias: read(alias) for alias in seen} == seen
    # The table's own time travel cannot do this, because the files are gone.
    version = DeltaTable(f"s3://{next(iter(seen))}/table", **options(1)).version()
    with pytest.raises(Exception, match="not found"):
        read("lake", version)
