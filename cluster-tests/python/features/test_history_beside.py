"""Other features beside hidden versions and deleted buckets."""

import json
import os
import re
import shutil
from datetime import UTC, datetime

import pytest

from features import transfers
from features.archive import collect, kill, offline
from features.calls import send
from features.receiver import by_key, notify, receiver, rule
from features.sites import settled
from features.sites import status as site_status
from features.transfers import content
from harness.metrics import metric
from harness.processes import run
from harness.s3 import error
from harness.wait import until

pytestmark = pytest.mark.release(part="features")

BODIES = {"small": os.urandom(3000), "medium": os.urandom(100_000), "large": os.urandom(3 << 20)}


@pytest.fixture
def store(new_cluster):
    options = ("--profile", "2+1", "--groups", "2", "--read-grace", "1s")
    return new_cluster(nodes=1, drives=5, capacity="256 MiB", encrypted=True, bootstrap=options)


def create(store, bucket):
    store.s3().create_bucket(Bucket=bucket)
    store.cli("bucket", "history", bucket, "--keep", "1d")


def snapshot(store, bucket, name="before"):
    return store.cli("bucket", "snapshot", "create", bucket, name)["alias"]


def hide(store, bucket, bodies=BODIES, **options):
    """Leaves an empty bucket, and returns the alias of a snapshot with the objects."""
    s3 = store.s3()
    create(store, bucket)
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body, **options)
    alias = snapshot(store, bucket)
    for key in bodies:
        s3.delete_object(Bucket=bucket, Key=key)
    return alias


def hide_in_both(store, **options):
    hide(store, "kept", **options)
    hide(store, "gone", **options)
    store.s3().delete_bucket(Bucket="gone")


def contents(store, bucket):
    s3 = store.s3()
    return {it["Key"]: content(s3, bucket, it["Key"]) for it in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}


def check_both(store):
    store.cli("bucket", "recover", "gone", "--as", "back")
    for bucket in ("kept", "back"):
        assert contents(store, bucket) == {}
        assert contents(store, f"{bucket}-before-s3alias") == BODIES


def verdict(store):
    return store.cli("status")["verdict"]


def garbage_bytes(store):
    """`None` until all groups have counted theirs."""
    return (verdict(store)["work"] or {}).get("garbage_bytes")


def rotate(store):
    for command in ("new", "promote"):
        run(store.program, "key", command, store.folder / "keys")
    transfers.revive(store)
    return "key", "erase", store.folder / "keys", "--yes"


def destroy_drives(store, *numbers):
    transfers.kill(store)
    for number in numbers:
        shutil.rmtree(store.nodes[0].folder / f"drive{number - 1}")
    transfers.revive(store)


def archived(store):
    """The contents of the archive's shards. The node is stopped afterwards."""
    kill(store, wipe=False)
    return b"".join(path.read_bytes() for path in collect(store, [0]).rglob("*") if path.is_file())


def catch_up(store):
    """The age in `status` lags, so this first waits for it to show a change."""

    def age():
        return store.cli("status")["archive"]["age_ms"]

    until("the archive to be behind", lambda: store.s3().delete_object(Bucket="kept", Key="absent") and age())
    until("the archive to catch up", age, equals=0)


def test_a_key_is_erased_only_after_the_rewrap_of_hidden_versions(store):
    hide_in_both(store, ServerSideEncryption="AES256")
    store.s3().create_bucket(Bucket="gone")
    store.cli("bucket", "split", "kept", "--at", "m", "--wait")
    erase = rotate(store)
    store.cli("undelete", "s3://kept/medium", "--yes")
    store.refused("6 versions and 0 open uploads", *erase)
    assert [store.cli("key", "rewrap")["rewrapped"] for _ in range(2)] == [6, 0]
    store.run(*erase, check=True)
    transfers.revive(store)
    assert contents(store, "kept") == {"medium": BODIES["medium"]}
    store.s3().delete_object(Bucket="kept", Key="medium")
    check_both(store)


def test_a_paged_rewrap_continues_in_a_bucket_that_was_deleted_meanwhile(store):
    s3, keys = store.s3(), [f"{number:04}" for number in range(1010)]
    create(store, "gone")
    encryption = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    s3.put_bucket_encryption(Bucket="gone", ServerSideEncryptionConfiguration=encryption)
    transfers.put_many(s3, "gone", keys)
    erase = rotate(store)
    for some in (keys[:500], keys[500:]):
        store.s3().delete_objects(Bucket="gone", Delete={"Objects": [{"Key": key} for key in some]})
    store.s3().delete_bucket(Bucket="gone")
    bucket = re.search(r"such as (sthree-\d+)/0000", store.run(*erase).stderr)[1]
    # This is the position after a page of visible versions.
    after, rewrapped = "null 0999", 0
    while after:
        request = json.dumps({"bucket": bucket, "after": after}).encode()
        page = send(store, "POST", "/-/admin/RewrapKeys", request).json()
        after, rewrapped = page["next"], rewrapped + page["rewrapped"]
    assert rewrapped == len(keys)
    store.run(*erase, check=True)


def test_a_recovery_brings_back_no_upload_with_an_erased_key(store):
    create(store, "gone")
    store.cli("jobs", "pause", "history")
    store.s3().create_multipart_upload(Bucket="gone", Key="open", ServerSideEncryption="AES256")
    store.s3().delete_bucket(Bucket="gone")
    erase = rotate(store)
    store.refused("uploads of this deleted bucket", *erase)
    store.cli("jobs", "resume", "history")
    until("the erasure", lambda: store.run(*erase), accept=lambda done: done.returncode == 0, interval=0.5)
    store.cli("bucket", "recover", "gone")
    assert "Uploads" not in store.s3().list_multipart_uploads(Bucket="gone")


def test_a_restore_leaves_a_gap_and_undoes_later_purges(store):
    hide_in_both(store)
    hide(store, "purged")
    store.s3().put_object(Bucket="purged", Key="large", Body=BODIES["medium"])
    store.cli("backup", "metadata", store.folder / "backup")
    later = snapshot(store, "kept", "later")
    in_gap = f"kept-{datetime.now(UTC).strftime('%Y%m%dt%H%M%S%f')[:-3]}z-s3alias"
    store.cli("jobs", "pause", "gc")
    store.cli("purge", "s3://purged", "--yes")
    assert [contents(store, alias) for alias in (later, in_gap, "purged-before-s3alias")] == [{}, {}, {}]
    until("the garbage", lambda: garbage_bytes(store))
    store.cli("jobs", "resume", "gc")
    until("its collection", lambda: garbage_bytes(store), 90, equals=0, interval=0.5)

    transfers.restore(store, store.folder / "backup")
    report = until("the report", lambda: verdict(store)["restore"], 60, accept=lambda it: it and not it["groups_left"])
    counts = [report[name] for name in ("readable_objects", "unreadable_objects", "unreadable_hidden_versions")]
    assert counts == [1, 0, 2]
    assert "later purges are undone" in json.dumps(verdict(store))
    transfers.confirm(store)
    for alias, reason in ((later, "no such snapshot"), (in_gap, "lost in a restore")):
        with pytest.raises(Exception, match=reason):
            contents(store, alias)
    assert content(store.s3(), "purged-before-s3alias", "small") == BODIES["small"]
    check_both(store)

    # The lost and the live version of `large` both have the id `null`.
    listed = store.cli("objects", "--unreadable")
    assert (listed["objects"], [it["key"] for it in listed["hidden"]]) == ([], ["large", "medium"])
    text = run(store.program, "objects", "--unreadable", "--admin", store.admin_socket())
    assert "(hidden)" in text.stdout and "null" not in text.stdout and "ashlar purge" in text.stderr
    until("the loss", lambda: verdict(store)["level"], equals="danger")
    store.cli("purge", "s3://purged", "--yes")
    until("its end", lambda: verdict(store)["level"], 60, accept=lambda level: level != "danger")
    assert contents(store, "purged") == {"large": BODIES["medium"]}


def test_history_comes_back_from_the_drives(store):
    key = store.folder / "recovery-key"
    store.cli("backup", "new-key", key)
    hide_in_both(store)
    catch_up(store)
    kill(store)
    offline(store, 0, "metadata", "--from-drives", "--recovery-key", key)
    transfers.revive(store)
    transfers.confirm(store)
    check_both(store)


def test_hidden_versions_are_restriped(store):
    hide_in_both(store)
    store.cli("cluster", "set", "backup-grace", "0s", "--force")
    store.cli("cluster", "restripe", "2+3", "--yes")
    until("the re-striping", lambda: store.cli("status")["restripe"])
    until("its end", lambda: store.cli("status")["restripe"], 180, accept=lambda left: not left, interval=1)
    destroy_drives(store, 1, 2, 3)
    check_both(store)


def test_hidden_versions_are_rebuilt_and_are_no_orphans(store):
    hide_in_both(store)
    assert sum(store.cli("check", drive)["live"]["shards"] for drive in range(1, 6)) == 2 * 2 * 3
    degraded = set()
    for drive in (1, 2, 3):
        store.cli("jobs", "pause", "repair")
        destroy_drives(store, drive)
        until("the failure", lambda: verdict(store)["warnings"], accept=lambda it: "drive-" in json.dumps(it))
        degraded |= {it["bucket"].split("-")[0] for it in store.cli("objects", "--degraded")["hidden"]}
        store.cli("jobs", "resume", "repair")
        if drive < 3:
            store.run("drive", "remove", drive, "--yes", "--wait", check=True)
    assert degraded == {"kept", "sthree"}
    check_both(store)


def test_a_bucket_with_only_history_is_split_and_merged(store):
    bodies = {f"{number:03}": os.urandom(15_000) for number in range(100)}
    alias = hide(store, "kept", bodies)
    assert [it["start"][:2] for it in store.cli("bucket", "split", "kept", "--into", 2, "--wait")["ranges"]] in (
        ["", "04"],
        ["", "05"],
    )
    assert contents(store, alias) == bodies
    assert len(store.cli("bucket", "merge", "kept", "--wait")["ranges"]) == 1
    store.cli("cluster", "set", "split-size", "1MiB")
    until("an automatic split", lambda: "above split-size" in store.logs(), 90, interval=0.5)
    assert contents(store, alias) == bodies


def test_each_site_has_its_own_history(sites):
    a, b = sites
    create(a, "data")
    a.cli("site", "add", "b", "--deletes", "--yes")
    settled(a, b)
    assert b.cli("bucket", "history", "data", "--keep", "1d")["changed"]
    version = a.s3().put_object(Bucket="data", Key="key", Body=BODIES["medium"])["VersionId"]

    def arrives(site, bucket, expected):
        until("the bucket", lambda: error(site.s3().head_bucket, Bucket=bucket), equals=None)
        until("the replica", lambda: content(site.s3(), bucket, "key") == expected)

    arrives(b, "data", BODIES["medium"])
    a.s3().delete_object(Bucket="data", Key="key", VersionId=version)
    arrives(b, "data", None)
    a.cli("purge", "s3://data", "--yes")
    assert [len(site.cli("deleted", "s3://data")["changes"]) for site in sites] == [0, 1]
    b.cli("undelete", "s3://data/key", "--yes")
    arrives(a, "data", BODIES["medium"])

    a.s3().delete_object(Bucket="data", Key="key", VersionId=a.s3().head_object(Bucket="data", Key="key")["VersionId"])
    arrives(b, "data", None)
    a.s3().delete_bucket(Bucket="data")
    tags = {"TagSet": [{"Key": "only", "Value": "here"}]}
    until("the unpairing", lambda: error(b.s3().put_bucket_tagging, Bucket="data", Tagging=tags), equals=None)
    a.cli("bucket", "recover", "data")
    until("the clash", lambda: json.dumps(site_status(a)), accept=lambda text: "another bucket of this name" in text)
    b.s3().delete_bucket(Bucket="data")
    a.cli("undelete", "s3://data/key", "--yes")
    arrives(b, "data", BODIES["medium"])
    settled(a, b)


def test_the_deletes_of_an_import_can_be_undone(sites):
    a, b = sites
    create(a, "data")
    b.bucket("data")
    b.s3().put_object(Bucket="data", Key="other", Body=b"stays")
    transfers.imported(a, "b/data")
    b.s3().delete_object(Bucket="data", Key="a/key")
    transfers.imported(a, "b/data", "--delete")
    assert content(a.s3(), "data", "a/key") is None
    a.cli("undelete", "s3://data", "--yes")
    a.run("import", "b/data", "--delete")
    assert contents(a, "data") == {"a/key": b"data", "other": b"stays"}


def test_lifecycle_rules_leave_a_snapshot_readable(dev):
    with dev("--lifecycle-day", "1s") as (s3, cli):
        cli("cluster", "set", "class.GLACIER", "2+2")
        s3.create_bucket(Bucket="aging")
        s3.put_object(Bucket="aging", Key="key", Body=BODIES["large"])
        alias = cli("bucket", "snapshot", "create", "aging")["alias"]
        for action, code in (
            ({"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}, "InvalidObjectState"),
            ({"Expiration": {"Days": 1}}, "NoSuchKey"),
        ):
            rules = {"Rules": [{"Status": "Enabled", "Filter": {}} | action]}
            s3.put_bucket_lifecycle_configuration(Bucket="aging", LifecycleConfiguration=rules)
            until("the rule", lambda: error(s3.get_object, Bucket="aging", Key="key", Range="bytes=0-0"), equals=code)
            assert content(s3, alias, "key") == BODIES["large"]
        (change,) = cli("deleted", "s3://aging")["changes"]
        assert "lifecycle" in change.values()


def test_an_undelete_and_a_rollback_send_events_and_a_purge_does_not(store):
    s3 = store.s3()
    create(store, "kept")
    snapshot(store, "kept", "empty")
    with receiver() as hook:
        notify(store, "kept", rule(store.cli("target", "add", "hook", "--webhook", hook.url)["arn"]))
        s3.put_object(Bucket="kept", Key="key", Body=b"data")
        s3.delete_object(Bucket="kept", Key="key")
        store.cli("undelete", "s3://kept", "--yes")
        store.cli("bucket", "rollback", "kept", "--to", "empty", "--yes")
        store.cli("purge", "s3://kept", "--yes")
        s3.put_object(Bucket="kept", Key="key", Body=b"last")
        kinds = [name.split(":")[0] for name in by_key(hook.records(5))["key"]]
        assert kinds == ["ObjectCreated", "ObjectRemoved"] * 2 + ["ObjectCreated"]


def test_purged_bytes_leave_the_archive(new_cluster):
    store = new_cluster(nodes=1, bootstrap=("--profile", "1+1", "--groups", "1", "--read-grace", "1s"))
    store.cli("cluster", "set", "archive-window", "0s")
    secret, other = os.urandom(32), os.urandom(32)
    hide(store, "kept", {"secret": secret, "other": other})
    # With tables of this size, only the purge causes a new base.
    transfers.put_many(store.s3(), "kept", map(str, range(100)), size=15_000)
    catch_up(store)
    store.cli("purge", "s3://kept/secret", "--yes")
    assert secret in archived(store)
    transfers.revive(store)

    def written():
        return metric(store.metrics_url(), "ashlar_job_done_total", "metadata-archive")

    def size():
        report = store.cli("check", 1)
        return sum(part["bytes"] for part in report.values() if isinstance(part, dict) and "shards" in part)

    until("a new base", written, 60, accept=lambda count: count > 1_500_000, interval=0.5)
    until("the end of the old one", size, 90, accept=lambda count: count < 2_000_000, interval=1)
    until("the end of all garbage", lambda: garbage_bytes(store), 60, equals=0, interval=0.5)
    assert written() < 3_000_000
    left = archived(store)
    assert (secret in left, other in left) == (False, True)
