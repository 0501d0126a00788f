"""The commands of bucket history, as an operator uses them on three nodes."""

import contextlib
import datetime
import json
import signal
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest
from harness.processes import run
from harness.s3 import error, keys_of, policy
from harness.wait import until

from features.calls import EXTRACT, V4, send, tar


class Bucket:
    """A new bucket with history."""

    def __init__(self, cluster, keep="1h"):
        self.cluster, self.s3, self.name = cluster, cluster.s3(), f"b{uuid.uuid4().hex[:12]}"
        self.uri = f"s3://{self.name}"
        self.s3.create_bucket(Bucket=self.name)
        self.history("--keep", keep)

    def history(self, *words):
        return self.cluster.cli("bucket", "history", self.name, *words)

    def snapshot(self, verb, *words):
        return self.cluster.cli("bucket", "snapshot", verb, self.name, *words)

    def put(self, *keys, body=b"old"):
        for key in keys:
            self.s3.put_object(Bucket=self.name, Key=key, Body=body)

    def delete(self, *keys):
        self.s3.delete_objects(Bucket=self.name, Delete={"Objects": [{"Key": key} for key in keys]})

    def lose(self, *keys, body=b"old"):
        self.put(*keys, body=body)
        self.delete(*keys)

    def contents(self, name=None):
        name = name or self.name
        keys = [entry["Key"] for entry in self.s3.list_objects_v2(Bucket=name).get("Contents", [])]
        return {key: self.s3.get_object(Bucket=name, Key=key)["Body"].read() for key in keys}

    def changes(self, *words):
        return self.cluster.cli("deleted", self.uri, *words)["changes"]

    def audited(self, kind):
        entries = sorted(self.cluster.audit(), key=lambda entry: entry["time"])
        found = [entry["change"][kind] | {"by": entry["by"]} for entry in entries if kind in entry["change"]]
        return [fields for fields in found if fields["bucket"] == self.name]


@pytest.fixture
def bucket(cluster):
    return Bucket(cluster)


def text(cluster, *words):
    """All that a command prints without --json."""
    done = run(cluster.program, *words, "--admin", cluster.admin_socket(), check=False, stdin=subprocess.DEVNULL)
    return done.stderr + done.stdout


@contextlib.contextmanager
def paused_jobs(cluster):
    cluster.cli("jobs", "pause", "undelete")
    try:
        yield
    finally:
        cluster.cli("jobs", "resume", "undelete")


def test_settings_ask_before_they_destroy(cluster, bucket):
    assert [bucket.history("--keep", "7 days")["changed"] for _ in range(2)] == [True, False]
    for reason, *words in (
        ("has no unit", "--keep", "7"),
        ("not a size", "--keep", "8d", "--limit", "lots"),
        ("must be on", "--keep", "off", "--lock", "on"),
        ("no such request", "--cancel", "7"),
        ("is running", "--cancel-job"),
    ):
        cluster.refused(reason, "bucket", "history", bucket.name, *words)
    assert "pass --yes" in text(cluster, "bucket", "history", bucket.name, "--keep", "7m")
    assert bucket.contents(bucket.history()["example_alias"]) == {}
    bucket.history("--keep", "off", "--yes")
    cluster.refused("keeps no history", "deleted", bucket.uri)
    assert [entry["keep_ms"] for entry in bucket.audited("SetHistory")] == [3_600_000, 604_800_000, 0]


def test_undelete_distinguishes_keys_from_prefixes(cluster, bucket):
    bucket.lose("a", "a/", "a/1", "ab", "dir/1")
    cluster.refused("--prefix", "undelete", f"{bucket.uri}/dir", "--yes")
    assert "pass --yes" in text(cluster, "undelete", bucket.uri)
    assert cluster.cli("undelete", bucket.uri, "--dry-run")["preview"]["restore"] == 5
    expected = {}
    for key, path, *flags in (("a", "a"), ("a/", "a/", "--exact"), ("a/1", "a/"), ("ab", "a", "--prefix")):
        cluster.cli("undelete", f"{bucket.uri}/{path}", *flags, "--yes", node=1)
        expected[key] = b"old"
        assert bucket.contents() == expected
    cluster.refused("nothing to undelete", "undelete", f"{bucket.uri}/a/", "--yes")


def test_json_is_printed_when_there_is_nothing_to_do(cluster, bucket):
    for flag in ("--wait", "--cancel-job"):
        done = cluster.run("bucket", "history", bucket.name, flag)
        assert (done.returncode, json.loads(done.stdout)["job"]) == (1, None), flag
    bucket.snapshot("create", "same")
    for words in (("undelete",), ("purge",), ("bucket", "rollback", "--to", "same")):
        for flag in ("--yes", "--dry-run"):
            done = cluster.run(*words, bucket.uri, flag)
            reply = json.loads(done.stdout)
            assert (done.returncode, reply["job"], reply["preview"]["examples"]) == (1, None, []), words
            assert reply["preview"]["warnings"][0].startswith("nothing to")
    assert cluster.run("undelete", f"{bucket.uri}-missing", "--yes").stdout == ""


def test_progress_has_the_total_of_the_preview(cluster, bucket):
    bucket.lose("a", "b")
    with paused_jobs(cluster):
        assert "running: 0 of 2 done" in text(cluster, "undelete", bucket.uri, "--yes", "--no-wait")
    assert bucket.history("--wait")["job"]["restored"] == 2


def test_a_listed_change_restores_an_overwritten_key(cluster, bucket):
    for body in (b"1", b"22", b"333"):
        bucket.put("key", body=body)
    first = min(bucket.changes(), key=lambda change: change["time_ms"])
    assert [first[field] for field in ("kind", "user", "size")] == ["overwritten", "root", 1]
    cluster.refused("--change", "undelete", f"{bucket.uri}/key", "--yes")
    cluster.refused("exact key", "undelete", bucket.uri, "--change", first["id"], "--yes")
    cluster.refused("has no", "undelete", f"{bucket.uri}/key", "--change", "1-1", "--yes")
    cluster.cli("undelete", f"{bucket.uri}/key", "--change", first["id"], "--yes")
    assert bucket.contents() == {"key": b"1"}


def test_undelete_does_not_pass_off_an_older_object_as_the_deleted_one(cluster, bucket):
    bucket.history("--keep", "off", "--yes")
    bucket.put("overwritten", "deleted")
    bucket.snapshot("create", "early")
    bucket.put("overwritten", body=b"never in a snapshot")
    bucket.delete("overwritten", "deleted")
    cluster.cli("undelete", bucket.uri, "--yes")
    assert bucket.contents() == {"deleted": b"old"}


def test_a_job_skips_a_key_that_was_deleted_again(cluster, bucket):
    bucket.s3.put_bucket_versioning(Bucket=bucket.name, VersioningConfiguration={"Status": "Enabled"})
    bucket.lose("once", "twice")
    with paused_jobs(cluster):
        cluster.cli("undelete", bucket.uri, "--yes", "--no-wait")
        bucket.delete("twice")
    assert "skipped twice" in text(cluster, "bucket", "history", bucket.name, "--wait")
    assert bucket.contents() == {"once": b"old"}


def test_times_select_changes(cluster, bucket):
    bucket.lose("early")
    middle = bucket.snapshot("create")
    bucket.lose("late")
    zone = datetime.timezone(datetime.timedelta(hours=-5))
    local = datetime.datetime.fromtimestamp((middle["time_ms"] + 1) / 1000, zone).isoformat()
    for since in ("yesterday", "2h", "2020-01-01", "20200101t1200z", "yesterday 9:30"):
        assert len(bucket.changes("--since", since)) == 2, since
    for since in (middle["name"], middle["alias"], local):
        assert [change["key"] for change in bucket.changes("--since", since)] == ["late"], since
    cluster.refused("neither a time nor a snapshot", "deleted", bucket.uri, "--since", "yesteday")
    cluster.refused("in the future", "deleted", bucket.uri, "--since", "2999-01-01")
    cluster.refused("before the bucket's history", "bucket", "rollback", bucket.name, "--to", "yesterday", "--yes")
    cluster.cli("undelete", bucket.uri, "--since", local, "--yes")
    assert list(bucket.contents()) == ["late"]


@pytest.mark.release(part="features")
def test_changes_continue_on_further_pages(cluster, bucket):
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(bucket.put, ["key"] * 1010))
    assert len({change["id"] for change in bucket.changes()}) == 1009
    preview = cluster.cli("purge", bucket.uri, "--dry-run")["preview"]
    assert (preview["remove"], preview["bytes"]) == (1009, bucket.history()["bytes"])


def test_the_printed_command_undoes_a_rollback(cluster, bucket):
    odd = "it's $HOME\n\x1b[2J"
    bucket.put(f"{odd}gone", f"{odd}changed")
    alias = bucket.snapshot("create", "good")["alias"]
    bucket.s3.delete_object(Bucket=bucket.name, Key=f"{odd}gone")
    bucket.put(f"{odd}changed", f"{odd}added", "outside", body=b"new" * 50_000)
    before = bucket.contents()
    words = ("bucket", "rollback", f"{bucket.uri}/{odd}", "--prefix", "--to", "good", "--yes")
    printed = text(cluster, *words)
    assert "restores 1 object, replaces 1 and deletes 1" in printed
    assert bucket.contents() == bucket.contents(alias) | {"outside": before["outside"]}
    shown = printed + text(cluster, "deleted", bucket.uri) + text(cluster, "bucket", "history", bucket.name)
    assert "\x1b" not in shown
    assert "HOME\n" not in shown
    cluster.refused("nothing to roll back", *words)
    undo = printed.splitlines()[-1].split(": ashlar ")[1]
    run("bash", "-c", f"{cluster.program} {undo} --yes --admin {cluster.admin_socket()}")
    assert bucket.contents() == before
    assert [entry["prefix"] for entry in bucket.audited("RollBack")] == [odd, odd]


@pytest.mark.release(part="features")
def test_a_job_can_be_cancelled_and_survives_a_restart(new_cluster):
    cluster = new_cluster()
    bucket = Bucket(cluster)
    bucket.lose("kept", "rewritten")
    with paused_jobs(cluster):
        cluster.cli("undelete", bucket.uri, "--yes", "--no-wait")
        cluster.refused("--cancel-job", "purge", bucket.uri, "--yes")
        assert bucket.history("--cancel-job")["job"]["state"] == "cancelled"
        cluster.refused("cancelled", "bucket", "history", bucket.name, "--wait")
        cluster.cli("undelete", bucket.uri, "--yes", "--no-wait")
        bucket.put("rewritten", body=b"new")
        for node in range(3):
            cluster.restart(node)
        until("the bucket", lambda: cluster.run("bucket", "history", bucket.name).returncode, equals=0)
    assert "skipped rewritten" in text(cluster, "bucket", "history", bucket.name, "--wait")
    assert bucket.contents() == {"kept": b"old", "rewritten": b"new"}
    until("the audit log", lambda: [entry["restored"] for entry in bucket.audited("EndHistoryJob")], equals=[1])


def test_a_failed_key_is_named(cluster, bucket):
    bucket.lose("large", body=bytes(2000))
    cluster.cli("bucket", "quota", bucket.name, "--bytes", "1000")
    done = cluster.run("undelete", bucket.uri, "--yes")
    (failed,) = json.loads(done.stdout)["job"]["failed_keys"]
    assert (done.returncode, failed["key"], "quota" in failed["note"]) == (1, "large", True)
    cluster.cli("bucket", "quota", bucket.name, "--bytes", "none")
    assert cluster.cli("undelete", bucket.uri, "--yes")["job"]["restored"] == 1
    bucket.history("--limit", "none")


def test_a_rollback_fits_the_quota_that_its_target_fitted(cluster, bucket):
    bucket.put("a", body=bytes(600))
    bucket.snapshot("create", "fits")
    bucket.delete("a")
    # More keys than the job writes at once, so that the large one goes after "a" was tried.
    bucket.put(*(f"m{number}" for number in range(40)), body=b"")
    bucket.put("z", body=bytes(600))
    cluster.cli("bucket", "quota", bucket.name, "--bytes", "1000")
    job = cluster.cli("bucket", "rollback", bucket.uri, "--to", "fits", "--yes")["job"]
    assert (job["restored"], job["removed"], job["failed"]) == (1, 41, 0)
    assert bucket.contents() == {"a": bytes(600)}


@pytest.mark.parametrize("metadata", [{}, EXTRACT], ids=["plain", "tar"])
def test_a_slow_upload_does_not_reach_the_recovered_bucket(cluster, bucket, metadata):
    put, body = {"Bucket": bucket.name, "Key": "late", "Metadata": metadata}, tar("member")
    url = urlsplit(cluster.s3(config=V4).generate_presigned_url("put_object", put))
    headers = {f"x-amz-meta-{name}": value for name, value in metadata.items()}
    headers |= {"Content-Length": str(len(body)), "Expect": "100-continue"}
    with contextlib.closing(HTTPConnection(url.netloc, timeout=20)) as upload:
        upload.request("PUT", f"{url.path}?{url.query}", headers=headers)
        assert upload.sock.recv(25) == b"HTTP/1.1 100 Continue\r\n\r\n"
        slow_from = time.monotonic() + 1
        bucket.s3.delete_bucket(Bucket=bucket.name)
        cluster.cli("bucket", "recover", bucket.name, "--as", f"{bucket.name}-new")
        # The upload is slow only after a second.
        time.sleep(max(0, slow_from - time.monotonic()))
        upload.send(body)
        assert upload.getresponse().status == 404
    assert bucket.contents(f"{bucket.name}-new") == {}


def test_a_schedule_rotates_only_its_own_snapshots(cluster, bucket):
    def names():
        return [snapshot["name"] for snapshot in bucket.snapshot("list")["snapshots"]]

    bucket.snapshot("create", "mine")
    for reason, verb, *words in (
        ("already", "create", "mine"),
        ("lower-case", "create", "my-own"),
        ("as a time", "create", "yesterday"),
        ("no such snapshot", "delete", "other", "--yes"),
        ("needs both", "schedule", "--every", "hourly"),
    ):
        cluster.refused(reason, "bucket", "snapshot", verb, bucket.name, *words)
    bucket.snapshot("schedule", "--every", "1s", "--keep", "2")
    first = until("a scheduled snapshot", lambda: names()[1:])[0]
    until("its rotation", names, accept=lambda names: first not in names)
    bucket.snapshot("schedule", "--every", "off", "--yes")
    assert "pass --yes" in text(cluster, "bucket", "snapshot", "delete", bucket.name, "mine")
    bucket.snapshot("delete", "mine", "--yes")
    assert len(names()) == 2


def test_a_purge_frees_what_the_reports_show(cluster, bucket):
    def warnings():
        found = cluster.cli("status")["verdict"]["warnings"]
        return [warning["code"] for warning in found if warning["fields"].get("bucket") == bucket.name]

    bucket.put("secret", "secrets", body=bytes(50_000))
    alias = bucket.snapshot("create")["alias"]
    bucket.delete("secret", "secrets")
    size = 2 * 50_512
    assert cluster.cli("bucket", "info", bucket.name)["history_bytes"] == size
    assert cluster.cli("usage", "--bucket", bucket.name)["rows"][0]["history_bytes"] == size
    for limit, code in ((size + 1, "history-near-limit"), (size, "history-full")):
        bucket.history("--limit", limit, "--yes")
        cluster.cli("jobs", "run", "history-limits")
        until("the warning", warnings, equals=[code])
    assert cluster.cli("status")["history"]["bytes"] >= size
    assert error(bucket.s3.put_object, Bucket=bucket.name, Key="more") == "QuotaExceeded"
    purged = cluster.cli("purge", f"{bucket.uri}/secret", "--yes")
    assert purged["preview"]["bytes"] == purged["job"]["bytes"] == size // 2
    assert list(bucket.contents(alias)) == ["secrets"]
    until("the audit log", lambda: len(bucket.audited("PurgeHistory")), equals=1)
    cluster.refused("nothing to purge", "purge", f"{bucket.uri}/secret", "--yes")
    cluster.cli("jobs", "run", "history-limits")
    until("the end of the warning", warnings, equals=[])


@pytest.mark.release(part="features")
def test_a_full_cluster_keeps_history_and_says_what_a_purge_frees(new_cluster):
    cluster = new_cluster(nodes=1, capacity="512 MiB", bootstrap=("--profile", "1+1", "--groups", "1"))
    bucket, body = Bucket(cluster), bytes(16 << 20)

    def warning():
        found = json.loads(cluster.run("status").stdout)["verdict"]["warnings"]
        return next((warning for warning in found if warning["code"] == "history-takes-space"), None)

    bucket.put("key", body=b"first")
    assert any(error(bucket.s3.put_object, Bucket=bucket.name, Key="key", Body=body) for _ in range(512 // 16))
    bucket.delete("key")
    cluster.cli("jobs", "run", "history-limits")
    found = until("the warning", warning)
    assert (bucket.name in found["what"], "ashlar purge" in found["to_do"]) == (True, True)
    assert min(change["size"] for change in bucket.changes()) == len(b"first")
    cluster.cli("purge", bucket.uri, "--yes")
    cluster.cli("jobs", "run", "history-limits")
    until("the end of the warning", warning, equals=None)


def test_the_reports_show_the_history_of_deleted_buckets(cluster, bucket):
    def used(name):
        rows = cluster.cli("usage", "--user", "root", "--bucket", name)["rows"]
        return sum(row.get("history_bytes", 0) for row in rows)

    former, size = f"sthree-{bucket.history()['id']}", 1000 + 512
    bucket.lose("key", body=bytes(1000))
    bucket.s3.delete_bucket(Bucket=bucket.name)
    bucket.s3.create_bucket(Bucket=bucket.name)
    assert (used(former), used(bucket.name)) == (size, 0)
    assert cluster.cli("bucket", "info", bucket.name)["deleted_history_bytes"] == size
    cluster.cli("bucket", "recover", former, "--as", f"{bucket.name}-back")
    assert (used(former), used(f"{bucket.name}-back")) == (0, size)
    assert "deleted_history_bytes" not in cluster.cli("bucket", "info", bucket.name)


def test_the_lock_delays_what_destroys(cluster, bucket):
    bucket.lose("key")
    assert "pass --yes" in text(cluster, "bucket", "history", bucket.name, "--lock")
    bucket.history("--lock", "on", "--yes")
    purge = cluster.cli("purge", bucket.uri, "--yes")["delayed"]
    (off,) = bucket.history("--keep", "off", "--yes")["delayed"]
    assert bucket.history("--keep", "off", "--yes")["requests"] == [purge, off]
    bucket.history("--cancel", purge["id"])
    history = bucket.history("--keep", "1h")
    assert (history["changed"], history["requests"], history["changes"]) == (True, [], 1)


def test_a_delayed_request_is_audited_when_it_takes_effect(cluster):
    bucket = Bucket(cluster, keep="1s")
    bucket.history("--lock", "on", "--yes")
    bucket.snapshot("create", "old")
    bucket.snapshot("delete", "old", "--yes")
    asked, done = until("both entries", lambda: bucket.audited("DropSnapshot"), accept=lambda found: len(found) == 2)
    assert ("delayed_until" in asked, done["by"], done["requested_by"]) == (True, "node", "operator")
    assert bucket.history()["snapshots"] == []


def test_deleted_buckets_are_recovered_or_destroyed_by_id(cluster, bucket):
    def deleted():
        found = cluster.cli("bucket", "list", "--deleted")["buckets"]
        return [entry["bucket"] for entry in found if entry["name"] == bucket.name]

    for key in ("first", "second"):
        bucket.history("--keep", "1h")
        bucket.lose(key)
        cluster.cli("bucket", "delete", bucket.name)
        cluster.cli("bucket", "create", bucket.name)
    first, second = deleted()
    other = f"{bucket.name}-back"
    cluster.refused(second, "bucket", "recover", bucket.name)
    cluster.refused("--as", "bucket", "recover", first)
    cluster.refused("--owner", "bucket", "recover", first, "--as", other, "--owner", "nobody")
    cluster.refused("recover it first", "undelete", first, "--yes")
    cluster.cli("user", "create", "heir")
    cluster.cli("bucket", "recover", first, "--as", other, "--owner", "heir")
    cluster.refused("no deleted bucket", "bucket", "recover", first)
    assert cluster.cli("undelete", other, "--yes")["preview"]["examples"][0]["key"] == "first"
    assert [cluster.cli("bucket", "info", other)[field] for field in ("owner", "objects")] == ["heir", 1]
    assert cluster.cli("purge", second, "--yes")["job"]["removed"] == 1
    cluster.cli("bucket", "history", second, "--keep", "off", "--yes")
    until("the end of the bucket", deleted, equals=[])
    assert [entry["name"] for entry in bucket.audited("RecoverBucket")] == [other]


def test_apply_changes_only_what_it_names(cluster):
    def apply(**fields):
        return cluster.cli("apply", cluster.file("apply.json", json.dumps({"buckets": {"applied": fields}})))["changes"]

    wanted = {"history": "7d", "history_limit": "1 GiB", "history_lock": True}
    wanted |= {"snapshot_every": "daily", "snapshot_keep": 7}
    assert [len(apply(**wanted)), apply(**wanted), apply()] == [2, [], []]
    assert [len(apply(history="1d")), apply(history="1d")] == [1, []]
    history = cluster.cli("bucket", "history", "applied")
    assert (history["keep_ms"], history["limit_bytes"], len(history["requests"])) == (604_800_000, 2**30, 1)
    assert history["schedule"] == {"every_ms": 86_400_000, "keep": 7}


def test_destroying_needs_its_own_rights(cluster, bucket):
    keys = keys_of(cluster.cli("user", "create", "helper"))
    actions = ["Set*", "Delete*", "Show*", "KeepHistory", "TakeSnapshot", "Undelete"]
    guarded = Bucket(cluster)
    rights = policy(("Allow", [f"admin:{action}" for action in actions], "*"), ("Deny", "s3:*", f"{guarded.name}/*"))
    document = {"policies": {"helper": rights}, "users": {"helper": {"policies": ["helper"]}}}
    cluster.cli("apply", cluster.file("helper.json", json.dumps(document)))
    until("the policy", lambda: cluster.run("deleted", bucket.uri, keys=keys).returncode, equals=0)
    bucket.lose("key")
    cluster.cli("bucket", "history", bucket.name, "--keep", "2h", keys=keys)
    cluster.cli("bucket", "snapshot", "create", bucket.name, "kept", keys=keys)
    assert cluster.cli("undelete", bucket.uri, "--yes", keys=keys)["job"]["user"] == "helper"
    for reason, *words in (
        ("admin:ShortenHistory", "bucket", "history", bucket.name, "--keep", "1h"),
        ("admin:DropSnapshot", "bucket", "snapshot", "delete", bucket.name, "kept"),
        ("admin:RollBack", "bucket", "rollback", bucket.name, "--to", "kept"),
        ("admin:PurgeHistory", "purge", bucket.uri),
        ("a policy denies", "undelete", guarded.uri),
    ):
        cluster.refused(reason, *words, "--yes", keys=keys)


def test_the_node_checks_what_the_command_line_would_not_send(cluster, bucket):
    bucket.lose("key")
    for status, method, fields in (
        (403, "KeepHistory", {"keep": "off"}),
        (400, "PurgeHistory", {}),
        (400, "ShowChanges", {"after": "x"}),
        (404, "Undelete", {"prefix": "other"}),
        (200, "PurgeHistory", {"prefix": ""}),
    ):
        body = json.dumps({"bucket": bucket.name, **fields}).encode()
        assert send(cluster, "POST", f"/-/admin/{method}", body).status == status, method


def test_a_rollback_deletes_nothing_that_a_purge_took_from_its_moment(cluster, bucket):
    bucket.put("db/main")
    snapshot = bucket.snapshot("create", "monday")
    bucket.put("db/main", "newer", body=b"new")
    purged = cluster.cli("purge", f"{bucket.uri}/db/", "--yes")
    assert "still has objects" in purged["preview"]["warnings"][0]
    assert [found["purged"] for found in bucket.snapshot("list")["snapshots"]] == [True]
    done = cluster.cli("bucket", "rollback", bucket.uri, "--to", "monday", "--yes")
    assert 'history of the prefix "db/"' in done["preview"]["warnings"][0]
    assert bucket.contents() == {"db/main": b"new"}

    time = datetime.datetime.fromtimestamp(snapshot["time_ms"] / 1000, datetime.UTC).strftime("%Y%m%dt%H%M%S%f")[:-3]
    assert bucket.contents(f"{bucket.name}-{time}z-s3alias") == {}
    cluster.cli("purge", bucket.uri, "--yes")
    assert error(bucket.contents, name=f"{bucket.name}-{time}z-s3alias") == "InvalidMoment"


def test_a_purge_names_a_deleted_bucket_of_the_same_name(cluster, bucket):
    bucket.lose("passport")
    former = bucket.history()["id"]
    bucket.s3.delete_bucket(Bucket=bucket.name)
    bucket.s3.create_bucket(Bucket=bucket.name)
    cluster.refused(f"which stays: sthree-{former}", "purge", f"{bucket.uri}/passport", "--yes")


def test_a_locked_history_warns_of_requests_and_keeps_its_schedule(cluster, bucket):
    def is_warned():
        warnings = cluster.cli("status")["verdict"]["warnings"]
        return any(
            (of["code"], of["fields"]) == ("history-request-waiting", {"bucket": bucket.name}) for of in warnings
        )

    bucket.history("--lock", "on", "--yes")
    (request,) = bucket.history("--lock", "off", "--yes")["delayed"]
    until("the warning", is_warned)
    (later,) = bucket.history("--keep", "3h", "--yes")["requests"]
    assert later["due_ms"] - request["due_ms"] == 2 * 3_600_000
    bucket.history("--cancel", request["id"])
    until("the end of the warning", is_warned, equals=False)
    cluster.cli("jobs", "pause", "history")
    try:
        bucket.snapshot("schedule", "--every", "hourly", "--keep", "2", "--yes")
        until("a scheduled snapshot", lambda: bucket.snapshot("list")["snapshots"])
    finally:
        cluster.cli("jobs", "resume", "history")


def test_an_undelete_obeys_the_block_of_public_acls(cluster):
    s3, where = cluster.s3(), {"Bucket": "once-public"}
    s3.create_bucket(**where, ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(**where)
    cluster.cli("bucket", "history", "once-public", "--keep", "1h")
    for key, acl in (("private", "private"), ("public", "public-read")):
        s3.put_object(**where, Key=key, ACL=acl)
        s3.delete_object(**where, Key=key)
    s3.put_public_access_block(**where, PublicAccessBlockConfiguration={"BlockPublicAcls": True})
    assert "public: its ACL is public" in text(cluster, "undelete", "s3://once-public", "--yes")
    assert [entry["Key"] for entry in s3.list_objects_v2(**where)["Contents"]] == ["private"]


def test_long_keys_and_metadata_count(bucket):
    bucket.s3.put_object(Bucket=bucket.name, Key="k" * 1000, Metadata={"note": "n" * 1000})
    bucket.delete("k" * 1000)
    assert bucket.history()["bytes"] == 512 + 2004 - 256


@pytest.mark.release(part="features")
def test_a_quota_of_buckets_bounds_the_deleted_ones(new_cluster):
    cluster = new_cluster(nodes=1, drives=4)
    cluster.refused("from 1s to 36500d", "cluster", "set", "new-bucket-history", "1ms")
    cluster.cli("cluster", "set", "new-bucket-history", "1d")
    s3 = cluster.s3(keys_of(cluster.cli("user", "create", "ann")))
    cluster.cli("limits", "--user", "ann", "--quota-buckets", "1", "--quota-bytes", "1 MiB")

    def cycle():
        return error(s3.create_bucket, Bucket="again") or error(s3.delete_bucket, Bucket="again")

    s3.create_bucket(Bucket="again")
    assert cluster.cli("bucket", "history", "again")["limit_bytes"] == 1 << 20
    assert [cycle() for _ in range(100)] == [None] * 100
    until("the refusal", cycle, equals="TooManyBuckets")


@pytest.mark.release(part="features")
def test_a_listing_of_the_past_has_no_empty_page(bucket):
    bucket.put("z")
    alias = bucket.snapshot("create", "old")["alias"]
    newer = tar(*(f"m{number}" for number in range(4100)))
    bucket.s3.put_object(Bucket=bucket.name, Key="tar", Body=newer, Metadata=EXTRACT)
    for listing in (bucket.s3.list_objects, bucket.s3.list_objects_v2):
        assert [entry["Key"] for entry in listing(Bucket=alias)["Contents"]] == ["z"]


@pytest.mark.release(part="features")
def test_a_bucket_keeps_its_name_while_a_node_may_know_it(new_cluster):
    cluster = new_cluster()
    bucket, frozen = Bucket(cluster), cluster.nodes[2].process
    frozen.send_signal(signal.SIGSTOP)
    until(
        "the deletion",
        lambda: error(bucket.s3.delete_bucket, Bucket=bucket.name),
        accept=(None, "NoSuchBucket").__contains__,
    )
    cluster.refused("3; try again after", "bucket", "recover", bucket.name, "--as", "other")
    frozen.send_signal(signal.SIGCONT)
    until(
        "the recovery", lambda: cluster.run("bucket", "recover", bucket.name, "--as", "other").returncode, 30, equals=0
    )
