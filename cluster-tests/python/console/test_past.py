"""History: a bucket as it was, its snapshots, and undeleting."""

import datetime

import pytest

from harness.wait import until

pytestmark = pytest.mark.release(part="console")


def contents(s3, bucket):
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def next_second():
    """Returns once it has passed."""

    def now():
        return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S")

    first = now()
    second = until("the next second", now, accept=lambda time: time > first)
    until("its end", now, accept=lambda time: time > second)
    return second.removesuffix(":00")


def test_the_past_is_read_and_restored(cluster):
    s3 = cluster.s3()
    cluster.bucket("diary")
    s3.put_object(Bucket="diary", Key="note", Body=b"first")
    with cluster.person() as ann:
        ann.open("deleted?bucket=diary")
        ann.sees("This bucket keeps no history")
        ann.inspect("deleted-off")
        ann.follow("Set up history")
        ann.submit("Turn on history", sees="7 days")
        ann.submit("Take snapshot", {"Name: lower-case letters and digits": "monday"})
        before = next_second()
        s3.delete_object(Bucket="diary", Key="a/key")
        for key in ("note", "newer"):
            s3.put_object(Bucket="diary", Key=key, Body=b"second")

        ann.submit("View as of", {"Time (UTC)": "2020-01-01T00:00"}, sees="before the bucket's history")
        ann.submit("Show", {"Time (UTC)": before})
        assert ann.rows() == ["a/", "note"]
        ann.inspect("past")
        ann.follow("note")
        ann.sees("first")
        ann.submit("Restore", {"New path": "old-note"}, sees="Copied 1 object.")

        ann.follow("Recently deleted")
        ann.inspect("deleted")
        ann.ask("Undelete all")
        ann.sees("This restores 1 object, replaces 0 and deletes 0.")
        ann.submit("Undelete", sees="Restored 1, removed 0")
        changed = {"a/key": b"data", "newer": b"second", "note": b"second", "old-note": b"first"}
        assert contents(s3, "diary") == changed

        ann.ask("Roll back to this", row="monday")
        ann.inspect("rollback")
        ann.submit("Roll back", sees="Restored 1, removed 2")
        ann.sees("finished")
        assert contents(s3, "diary") == {"a/key": b"data", "note": b"first"}
        ann.inspect("history")
        ann.submit("Undo", sees="Restored 3, removed 0")
        assert contents(s3, "diary") == changed

        ann.follow("monday")
        assert ann.rows() == ["a/", "note"]
        ann.follow("History")
        ann.submit("Delete", row="monday", sees="The change was made.")
        ann.submit("Edit settings", {"Keep for, such as 7d, or off": "1d"}, sees="Change the history settings?")
        assert cluster.cli("bucket", "history", "diary")["keep_ms"] == 7 * 86_400_000
        ann.submit("Confirm", sees="24 hours")


def test_a_deleted_bucket_is_recovered(cluster):
    s3 = cluster.s3()
    cluster.bucket("lost")
    cluster.cli("bucket", "history", "lost", "--keep", "1d")
    s3.delete_object(Bucket="lost", Key="a/key")
    with cluster.person() as ann:
        ann.open("settings?bucket=lost")
        ann.ask("Delete bucket")
        ann.sees("it can be recovered under Deleted buckets for 24 hours")
        assert ann.page.locator("dialog .danger").count() == 0
        ann.submit("Delete bucket")
        ann.follow("Deleted buckets")
        ann.inspect("recoverable")
        ann.submit("Recover", {"Bucket name": "found"})
        ann.submit("Restore", row="a/key", sees="Restored 1, removed 0")
    assert contents(s3, "found") == {"a/key": b"data"}
