"""The background work for bucket history: copies, expiry, schedules, limits and deleted buckets."""

import contextlib
import random
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from features import transfers
from harness.cluster import Cluster
from harness.metrics import metric
from harness.processes import run
from harness.s3 import ROOT_KEYS, error, keys_of
from harness.wait import until

slow = pytest.mark.release(part="features")
BLOB = random.Random(0).randbytes(100_000)
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


@pytest.fixture(scope="module")
def cluster(ashlar):
    with Cluster(ashlar, encrypted=True, settings=Cluster.settings + "s3.customer_keys_over_http = true\n") as running:
        running.cli("cluster", "set", "new-bucket-history", "1h")
        running.cli("cluster", "set", "read-grace", "1s")
        # Its garbage would be counted with that of the tests.
        running.cli("cluster", "set", "archive-window", "off", "--force")
        yield running


class Bucket:
    """A new bucket."""

    def __init__(self, cluster, name, keys=ROOT_KEYS):
        self.cluster, self.s3, self.name = cluster, cluster.s3(keys), name
        self.s3.create_bucket(Bucket=name)

    def history(self, *edit):
        return self.cluster.cli("bucket", "history", self.name, *edit, *(["--yes"] if edit else []))

    def put(self, key, body=BLOB, **options):
        self.s3.put_object(Bucket=self.name, Key=key, Body=body, **options)

    def get(self, key, **options):
        return self.s3.get_object(Bucket=self.name, Key=key, **options)["Body"].read()

    def delete(self, *keys):
        self.s3.delete_objects(Bucket=self.name, Delete={"Objects": [{"Key": key} for key in keys]})

    def hide(self, *keys):
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(self.put, keys))
        self.delete(*keys)

    def run(self, command, *options):
        return self.cluster.cli(*command.split(), f"s3://{self.name}", "--yes", *options)["job"]

    def finished(self):
        return until("the job's end", lambda: self.history()["job"], 60, accept=lambda job: job["state"] == "finished")


def total(cluster, name, label=""):
    return sum(metric(cluster.metrics_url(node), f"ashlar_{name}", label) for node in range(3))


def freed_blobs(cluster):
    data, parity = cluster.cli("status")["profiles"][0]["name"].split("+")
    return total(cluster, "datapath_garbage_shards_total") / (int(data) + int(parity))


def deleted_buckets(cluster):
    return {bucket["name"]: bucket["bucket"] for bucket in cluster.cli("bucket", "list", "--deleted")["buckets"]}


@contextlib.contextmanager
def paused(cluster, job):
    # A node reads the pause at once only if it has received the command.
    for node in range(3):
        cluster.cli("jobs", "pause", job, node=node)
    try:
        yield
    finally:
        cluster.cli("jobs", "resume", job)


def write_every_shape(bucket, prefix, encryption, key_of_parts):
    """Returns the bodies by key."""
    bodies = {prefix + "empty": b"", prefix + "inline": b"small", prefix + "blob": BLOB, prefix + "log": b"first"}
    for key, body in bodies.items():
        bucket.put(key, body, **encryption)
    where, parts, s3 = {"Bucket": bucket.name, "Key": prefix + "parts"}, [BLOB * 53, BLOB[::-1]], bucket.s3
    where |= {"UploadId": s3.create_multipart_upload(**where, **encryption)["UploadId"], **key_of_parts}
    sent = [
        {"PartNumber": number, "ETag": s3.upload_part(**where, PartNumber=number, Body=part)["ETag"]}
        for number, part in enumerate(parts, 1)
    ]
    s3.complete_multipart_upload(**where, MultipartUpload={"Parts": sent})
    bodies[prefix + "parts"] = b"".join(parts)
    for key, piece in [("log", BLOB), ("log", b"third"), ("log", BLOB[1:]), ("parts", BLOB)]:
        bucket.put(prefix + key, piece, WriteOffsetBytes=len(bodies[prefix + key]), **encryption)
        bodies[prefix + key] += piece
    return bodies


def test_undeleted_objects_outlive_their_history(cluster):
    bucket, objects = Bucket(cluster, "shapes"), {}
    kinds = [("plain/", {}, {}), ("store/", {"ServerSideEncryption": "AES256"}, {}), ("c/", CUSTOMER_KEY, CUSTOMER_KEY)]
    for prefix, encryption, read in kinds:
        objects |= {key: (body, read) for key, body in write_every_shape(bucket, prefix, encryption, read).items()}

    def listed():
        return {found["Key"]: found["ETag"] for found in bucket.s3.list_objects_v2(Bucket="shapes").get("Contents", [])}

    before = listed()
    bucket.delete(*objects)
    assert listed() == {}
    job = bucket.run("undelete")
    assert (job["restored"], job["bytes"]) == (len(objects), sum(len(body) for body, _ in objects.values()))
    freed = freed_blobs(cluster)
    bucket.run("purge")
    assert bucket.history()["bytes"] == 0
    until("garbage collection", lambda: freed_blobs(cluster) - freed, accept=lambda n: n >= 18)
    assert listed() == before
    assert [key for key, (body, read) in objects.items() if bucket.get(key, **read) != body] == []
    assert bucket.get("store/parts", PartNumber=1) == BLOB * 53
    assert error(bucket.get, key="c/blob") is not None


def test_a_deleted_bucket_is_recovered_under_another_name(cluster):
    old = Bucket(cluster, "reused")
    old.hide("key")
    old.s3.delete_bucket(Bucket="reused")
    assert Bucket(cluster, "reused").history()["changes"] == 0
    cluster.cli("bucket", "recover", deleted_buckets(cluster)["reused"], "--as", "recovered")
    old.name = "recovered"
    old.run("undelete")
    assert old.get("key") == BLOB
    assert "reused" not in deleted_buckets(cluster)


def test_creating_a_bucket_again_does_not_apply_the_default(cluster):
    cluster.cli("cluster", "set", "new-bucket-history", "off", node=1)
    older = Bucket(cluster, "older")
    cluster.cli("cluster", "set", "new-bucket-history", "1h", node=1)
    older.s3.create_bucket(Bucket="older")
    assert [bucket.history()["keep_ms"] for bucket in (older, Bucket(cluster, "newer"))] == [0, 3_600_000]
    older.s3.delete_bucket(Bucket="older")
    assert "older" not in deleted_buckets(cluster)
    cluster.refused("not a duration", "cluster", "set", "new-bucket-history", "soon")


@slow
def test_a_rollback_of_a_split_bucket_skips_keys_written_since(cluster):
    bucket = Bucket(cluster, "rolled")
    for key in "abyz":
        bucket.put(key)
    cluster.cli("bucket", "split", "rolled", "--at", "m", "--wait")
    cluster.cli("bucket", "snapshot", "create", "rolled", "good")
    bucket.delete("a", "y")
    bucket.put("b", b"appended", WriteOffsetBytes=len(BLOB))
    bucket.put("z", b"overwritten")
    bucket.put("new")
    with paused(cluster, "undelete"):
        bucket.run("bucket rollback", "--to", "good", "--no-wait")
        bucket.put("y", b"later")
    job = bucket.finished()
    assert (job["restored"], job["removed"], job["skipped_keys"]) == (3, 1, ["y"])
    assert [bucket.get(key) for key in "abyz"] == [BLOB, BLOB, b"later", BLOB]
    assert [change["user"] for change in cluster.cli("deleted", "s3://rolled/new")["changes"]] == [job["user"]]
    freed = freed_blobs(cluster)
    assert bucket.run("purge")["removed"] > 0
    assert bucket.history()["bytes"] == 0
    until("garbage collection", lambda: freed_blobs(cluster) - freed, accept=lambda n: n >= 5)


@slow
def test_an_undelete_obeys_the_owners_quota_and_the_default_retention(cluster):
    bob = keys_of(cluster.cli("user", "create", "bob"))
    bucket = Bucket(cluster, "locked", bob)
    bucket.put("large", BLOB * 3)
    bucket.hide("small")
    bucket.delete("large")
    bucket.s3.put_bucket_versioning(Bucket="locked", VersioningConfiguration={"Status": "Enabled"})
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}}
    bucket.s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    cluster.cli("limits", "--user", "bob", "--quota-bytes", 2 * len(BLOB))
    until("the limit of the history", lambda: bucket.history()["full"])
    bucket.run("undelete", "--no-wait")
    job = bucket.finished()
    assert [(failed["key"], "owner" in failed["note"]) for failed in job["failed_keys"]] == [("large", True)]
    retained = bucket.s3.head_object(Bucket="locked", Key="small")["ObjectLockRetainUntilDate"]
    assert retained > datetime.now(UTC) + timedelta(days=1)


@slow
def test_an_undelete_survives_the_death_of_its_node(new_cluster):
    cluster, keys = new_cluster(), [f"{number:03}" for number in range(900)]
    bucket = Bucket(cluster, "killed")
    bucket.history("--keep", "1h")
    bucket.hide(*keys)
    home = cluster.cli("bucket", "info", "killed")["group"]
    leader = next(group["leader"] for group in cluster.cli("status")["groups"] if group["id"] == home)
    bucket.run("undelete", "--no-wait")
    until("the first keys", lambda: error(bucket.get, key=keys[20]), equals=None, interval=0.005)
    assert error(bucket.get, key=keys[-1]) == "NoSuchKey"
    cluster.restart(leader - 1)
    until("the bucket's group", lambda: cluster.run("bucket", "history", "killed").returncode, equals=0)
    job = bucket.finished()
    assert (job["restored"], job["skipped"], job["failed"]) == (len(keys), 0, 0)
    assert bucket.history()["changes"] == len(keys), "a key was written twice"
    assert [key for key in keys if bucket.get(key) != BLOB] == []


@slow
def test_a_split_bucket_has_one_limit_and_expires_in_all_groups(cluster):
    bucket = Bucket(cluster, "halves")
    bucket.history("--limit", 3 * len(BLOB))
    cluster.cli("bucket", "split", "halves", "--at", "m", "--wait")
    bucket.hide(*"abyz")
    until("the limit", lambda: bucket.history()["full"])
    assert error(bucket.put, key="c") == "QuotaExceeded"
    assert total(cluster, "history_limit_ratio", "halves") > 1
    freed = freed_blobs(cluster)
    bucket.history("--keep", "1s")
    until("expiry", lambda: bucket.history()["bytes"], equals=0)
    until("garbage collection", lambda: freed_blobs(cluster) - freed, accept=lambda n: n >= 4)
    until("uploads", lambda: error(bucket.put, key="c"), equals=None)
    assert total(cluster, "history_limit_ratio", "halves") == 0
    bucket.delete("c")
    with paused(cluster, "history"):
        bucket.s3.delete_bucket(Bucket="halves")
        assert "halves" in deleted_buckets(cluster)
    until("the bucket's end", lambda: "halves" not in deleted_buckets(cluster))
    until("its last object", lambda: freed_blobs(cluster) - freed, 60, accept=lambda n: n >= 5)


@slow
def test_deleted_buckets_count_against_their_owner(cluster):
    ann = keys_of(cluster.cli("user", "create", "ann"))
    cluster.cli("limits", "--user", "ann", "--quota-bytes", 3 * len(BLOB))
    idle, without = Bucket(cluster, "idle", ann), Bucket(cluster, "without", ann)
    without.history("--keep", "off")
    for name in ("first", "second"):
        Bucket(cluster, name, ann).hide("a", "b")
        idle.s3.delete_bucket(Bucket=name)
    until("the shared limit", lambda: idle.history()["full"])
    third = Bucket(cluster, "third", ann)
    assert [error(bucket.put, key="a") for bucket in (third, idle, without)] == ["QuotaExceeded", "QuotaExceeded", None]
    assert all("history-full" in str(cluster.cli("status", node=node)) for node in range(3))
    cluster.cli("purge", f"s3://{deleted_buckets(cluster)['first']}", "--yes")
    until("uploads", lambda: error(third.put, key="a"), equals=None)


@slow
def test_a_schedule_rotates_until_a_delayed_request_ends_it(cluster):
    bucket, seen = Bucket(cluster, "scheduled"), set()
    cluster.cli("bucket", "snapshot", "schedule", "scheduled", "--every", "1s", "--keep", 2, "--yes")

    def taken():
        seen.update(snapshot["name"] for snapshot in bucket.history()["snapshots"])
        return len(seen)

    until("three snapshots", taken, accept=lambda count: count >= 3)
    assert len(bucket.history()["snapshots"]) == 2
    bucket.history("--keep", "2s")
    bucket.history("--lock", "on")
    assert cluster.cli("bucket", "snapshot", "schedule", "scheduled", "--every", "off", "--yes")["delayed"]
    until("the request", lambda: bucket.history().get("schedule"), equals=None)


@slow
def test_history_without_work_causes_no_commits(new_cluster):
    cluster = new_cluster()
    cluster.cli("cluster", "set", "archive-window", "off", "--force")
    cluster.cli("cluster", "set", "new-bucket-history", "1h")
    for name in ("kept", "deleted"):
        Bucket(cluster, name).hide("key")
    cluster.s3().delete_bucket(Bucket="deleted")

    def commits():
        return sum(group["last_applied"] for group in cluster.cli("status")["groups"])

    def oldest_pass():
        jobs = [job for job in cluster.cli("jobs")["jobs"] if job["name"] in ("history", "undelete", "history-limits")]
        return min(job["last_pass_ms"] or 0 for job in jobs) / 1000

    def commits_of_a_pass():
        before, began = commits(), datetime.now(UTC).timestamp()
        cluster.cli("jobs", "run", "history")
        until("a pass of each job", oldest_pass, accept=lambda time: time > began, interval=0.5)
        return commits() - before

    until("a pass without a commit", commits_of_a_pass, 60, equals=0)
    cluster.cli("bucket", "snapshot", "schedule", "kept", "--every", "1s", "--keep", 1, "--yes")
    until("a scheduled commit", commits_of_a_pass)


@pytest.fixture
def single(new_cluster):
    cluster = new_cluster(nodes=1, drives=3, encrypted=True, bootstrap=("--profile", "2+1", "--groups", "2"))
    cluster.cli("cluster", "set", "new-bucket-history", "1h")
    return cluster


@slow
def test_an_undelete_waits_for_drives_and_names_what_needs_a_lost_key(single):
    bucket, drives = Bucket(single, "troubled"), [single.nodes[0].folder / f"drive{number}" for number in (0, 1)]
    bucket.put("encrypted", ServerSideEncryption="AES256")
    bucket.put("small", b"inline")
    bucket.hide("plain")
    bucket.delete("encrypted", "small")
    transfers.kill(single)
    (single.folder / "keys").unlink()
    run(single.program, "key", "new", single.folder / "keys")
    for drive in drives:
        drive.rename(drive.with_suffix(".away"))
    transfers.revive(single)
    bucket.run("undelete", "--no-wait")
    assert until("a problem", lambda: bucket.history()["job"], accept=lambda job: job["problem"])["state"] == "running"
    transfers.kill(single)
    for drive in drives:
        drive.with_suffix(".away").rename(drive)
    transfers.revive(single)
    job = bucket.finished()
    assert (job["restored"], [failed["key"] for failed in job["failed_keys"]], job["problem"]) == (2, ["encrypted"], "")
    assert bucket.get("plain") == BLOB


@slow
def test_nothing_is_deleted_until_a_restore_is_confirmed(single):
    expired, purged = Bucket(single, "expired"), Bucket(single, "purged")
    for job in ("history", "undelete"):
        single.cli("jobs", "pause", job)
    for bucket in (expired, purged):
        bucket.hide("key")
    expired.history("--keep", "1s")
    expired.s3.delete_bucket(Bucket="expired")
    purged.run("purge", "--no-wait")
    single.cli("backup", "metadata", single.folder / "backup")
    transfers.restore(single, single.folder / "backup")
    for job in ("history", "undelete"):
        single.refused("until the restore is confirmed", "jobs", "resume", job)
        single.cli("jobs", "pause", job, "--for", "1s")
    ended = datetime.now(UTC).timestamp() + 2

    def last_count():
        return next(job["last_pass_ms"] or 0 for job in single.cli("jobs")["jobs"] if job["name"] == "history-limits")

    def left():
        return len(deleted_buckets(single)), purged.history()["changes"]

    until("a count after the end of the pauses", last_count, accept=lambda time: time / 1000 > ended, interval=0.5)
    assert left() == (1, 1)
    transfers.confirm(single)
    until("the expiry and the purge", left, equals=(0, 0))
