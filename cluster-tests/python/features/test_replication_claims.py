"""What replication claims and stores when the other side is replaced, restored, behind a proxy, or misbehaves."""

import datetime
import json
import threading
import time

import pytest

from features.relay import Relay
from features.transfers import LOCK, add_remote, caught_up, confirm, content, put_many, restore, state, tags, versions
from harness.cluster import Cluster
from harness.processes import run
from harness.releases import LAST_RELEASE, released_build
from harness.s3 import ROOT_KEYS
from harness.stores import STORE_KEYS
from harness.wait import until

ENABLED = {"Status": "Enabled"}
SMALL = {"nodes": 1, "drives": 4}


@pytest.fixture(scope="module")
def other(ashlar, cluster):
    with Cluster(ashlar, **SMALL) as site:
        add_remote(cluster, "other", site.url())
        add_remote(site, "home", cluster.url())
        yield site


def replicated(cluster, bucket, remote, *flags, **options):
    cluster.s3().create_bucket(Bucket=bucket, **options)
    cluster.cli("bucket", "replicate", bucket, "--to", f"{remote}/{bucket}", *flags)
    return cluster.s3()


def compared(cluster, bucket, remote, *flags):
    done = cluster.run("bucket", "compare", bucket, f"{remote}/{bucket}", *flags)
    assert done.stdout, done
    return done.returncode, json.loads(done.stdout)


def empty(s3, bucket):
    for key, version, *_ in versions(s3, bucket):
        s3.delete_object(Bucket=bucket, Key=key, VersionId=version)


@pytest.mark.parametrize("is_hidden", [False, True])
def test_two_sites_of_the_kind_s3_do_not_loop(cluster, other, resources, is_hidden):
    name = f"loop-{int(is_hidden)}"
    cluster.s3().create_bucket(Bucket=name)
    relays = [resources.enter_context(Relay(site.url())) for site in (other, cluster)]
    for site, relay in zip((cluster, other), relays, strict=True):
        assert add_remote(site, f"{name}-detected", relay.url)["kind"] == "ashlar"
        relay.before = lambda _, path, __: 400 if is_hidden and "ashlar-replica" in path else None
        add_remote(site, name, relay.url, ROOT_KEYS, "--kind", "s3")
        site.cli("bucket", "replicate", name, "--to", f"{name}/{name}")
    cluster.s3().put_object(Bucket=name, Key="k", Body=b"one")
    for site in (cluster, other, cluster):
        caught_up(site, name)
    assert [len(versions(site.s3(), name)) for site in (cluster, other)] == [1, 1]
    assert (state(cluster, name)["verified"], state(other, name)["skipped"]) == (not is_hidden, is_hidden)

    relays[0].before = lambda *_: None
    assert add_remote(cluster, name, relays[0].url, ROOT_KEYS, "--replace")["kind"] == "ashlar"
    downgrade = ("--access-key", ROOT_KEYS[0], "--secret-file", cluster.folder / "remote-secret", "--kind", "s3")
    cluster.refused("kind stays ashlar", "remote", "add", name, relays[0].url, *downgrade, "--replace")
    new = [{"Key": "a", "Value": "b"}]
    cluster.s3().put_object_tagging(Bucket=name, Key="k", Tagging={"TagSet": new})
    caught_up(cluster, name)
    assert (len(versions(other.s3(), name)), tags(other.s3(), name, "k")) == (1, new)
    for site in (cluster, other):
        site.cli("bucket", "replication", "remove", name, "--force")


def test_a_replaced_destination_needs_an_administrator(cluster, other):
    here, there = replicated(cluster, "again", "other"), other.s3()
    put_many(here, "again", map(str, range(10)))
    caught_up(cluster, "again")
    assert not cluster.cli("bucket", "replication", "accept", "again")["changed"]
    empty(there, "again")
    there.delete_bucket(Bucket="again")
    there.create_bucket(Bucket="again")
    there.put_bucket_versioning(Bucket="again", VersioningConfiguration=ENABLED)
    here.put_object(Bucket="again", Key="secret")
    assert state(cluster, "again")["recovery_point_ms"] is None
    cluster.refused("replication accept again", "bucket", "replicate", "again", "--to", "other/again")
    assert versions(there, "again") == []
    assert cluster.cli("bucket", "replication", "accept", "again")["changed"]
    caught_up(cluster, "again")
    assert versions(there, "again") == versions(here, "again")

    add_remote(cluster, "mirror", cluster.url(1))
    cluster.refused("this very bucket", "bucket", "replicate", "again", "--to", "mirror/again")


def test_a_restored_destination_gets_everything_again(cluster, new_cluster):
    site = new_cluster(**SMALL)
    add_remote(cluster, "restored", site.url())
    add_remote(site, "home", cluster.url())
    here, there = replicated(cluster, "refill", "restored"), replicated(site, "refill", "home")
    site.cli("backup", "metadata", site.folder / "backup")
    for one, key in ((cluster, "ours"), (site, "its own")):
        one.s3().put_object(Bucket="refill", Key=key)
        caught_up(one, "refill")
    assert state(cluster, "refill")["sent"] == 1, "a replica does not go back to its sender"
    restore(site, site.folder / "backup")
    held = until("the hold", lambda: state(cluster, "refill"), accept=lambda found: "restore confirm" in found["error"])
    assert (held["recovery_point_ms"], versions(there, "refill")) == (None, [])
    confirm(site)
    caught_up(cluster, "refill")
    assert versions(there, "refill") == versions(here, "refill") != []
    cluster.cli("bucket", "replication", "remove", "refill")


def test_the_last_release_is_not_verified(cluster, folder):
    with Cluster(released_build(folder, LAST_RELEASE), **SMALL) as old, Relay(old.url()) as relay:
        add_remote(cluster, "old", relay.url, ROOT_KEYS, "--kind", "s3")
        add_remote(old, "new", cluster.url())
        for s3 in (replicated(cluster, "mixed", "old"), replicated(old, "mixed", "new")):
            s3.put_object(Bucket="mixed", Key="k", Body=b"x")
        for site in (old, cluster, old):
            caught_up(site, "mixed")
        assert versions(old.s3(), "mixed") == versions(cluster.s3(), "mixed")
        assert (len(versions(old.s3(), "mixed")), state(cluster, "mixed")["verified"]) == (2, False)
        cluster.cli("bucket", "replication", "remove", "mixed")


def test_only_new_rules_of_the_operator_forward_replicas(cluster, other):
    here, there = replicated(cluster, "chain", "other"), other.s3()
    here.put_object(Bucket="chain", Key="a")
    caught_up(cluster, "chain")
    other.cli("bucket", "replicate", "chain", "--to", "third")
    here.put_object(Bucket="chain", Key="b")
    for site in (cluster, other):
        caught_up(site, "chain")
    assert (versions(there, "third"), state(other, "chain")["left_out"]) == (versions(here, "chain"), [])

    def configured(prefix):
        rule = ENABLED | {"Prefix": prefix, "Destination": {"Bucket": "arn:aws:s3:::third"}}
        there.put_bucket_replication(Bucket="chain", ReplicationConfiguration={"Role": "", "Rules": [rule]})
        return state(other, "chain")

    narrow, narrower, wide = map(configured, ("a", "ab", ""))
    assert narrow["since_ms"] == narrower["since_ms"] < wide["since_ms"]
    assert [what.split()[0] for what in narrow["left_out"]] == ["versions", "replicas"]


def test_compare_finds_and_repairs_what_clients_read(cluster, other):
    here, there = replicated(cluster, "reads", "other", ObjectLockEnabledForBucket=True), other.s3()
    keys = ("undeleted", "rolled back", "purged", "tagged", "held", "theirs")
    last = {key: here.put_object(Bucket="reads", Key=key, Body=b"old")["VersionId"] for key in keys}
    last["undeleted"] = here.delete_object(Bucket="reads", Key="undeleted")["VersionId"]
    last["rolled back"] = here.put_object(Bucket="reads", Key="rolled back", Body=b"new")["VersionId"]
    caught_up(cluster, "reads")
    assert compared(cluster, "reads", "other")[0] == 0
    for key in keys[:3]:
        here.delete_object(Bucket="reads", Key=key, VersionId=last[key])
    there.put_object_tagging(Bucket="reads", Key="tagged", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    there.put_object_legal_hold(Bucket="reads", Key="held", LegalHold={"Status": "ON"})
    there.put_object(Bucket="reads", Key="theirs", Body=b"written there")
    code, report = compared(cluster, "reads", "other")
    assert (code, report["counts"]) == (1, {"current": 4, "differs": 2, "only-there": 4})

    before = {entry[1] for entry in versions(there, "reads")}
    _, report = compared(cluster, "reads", "other", "--repair", "--yes")
    assert (report["queued"], [left["key"] for left in report["skipped"]]) == (5, ["theirs"]), report
    caught_up(cluster, "reads")
    assert [content(there, "reads", key) for key in keys] == [b"old", b"old", None, b"old", b"old", b"written there"]
    assert before < {entry[1] for entry in versions(there, "reads")} and tags(there, "reads", "tagged") == []
    differences = compared(cluster, "reads", "other", "--read")[1]["differences"]
    assert [found["key"] for found in differences if found["kind"] != "only-there"] == ["theirs"]

    rule = ENABLED | {"Filter": {}, "Expiration": {"Days": 1}}
    there.put_bucket_lifecycle_configuration(Bucket="reads", LifecycleConfiguration={"Rules": [rule]})
    there.delete_object(Bucket="reads", Key="tagged", VersionId=last["tagged"])
    _, report = compared(cluster, "reads", "other", "--repair", "--resend-deleted", "--yes")
    assert report["queued"] == 0 and "lifecycle" in report["skipped"][0]["detail"]


def test_a_replica_gets_the_store_key_if_its_named_key_is_absent(ashlar, new_cluster, resources):
    source, other = Cluster(ashlar, **SMALL, encrypted=True), new_cluster(**SMALL, encrypted=True)
    run(ashlar, "key", "new", source.folder / "keys", "--name", "photos")
    add_remote(resources.enter_context(source), "other", other.url())
    named = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "photos"}
    replicated(source, "named", "other").put_object(Bucket="named", Key="k", Body=b"x", **named)
    caught_up(source, "named")
    assert other.s3().head_object(Bucket="named", Key="k")["ServerSideEncryption"] == "AES256"


def test_compare_sees_the_metadata_of_another_current_version(cluster, other):
    replicated(cluster, "typed", "other")
    cluster.s3().put_object(Bucket="typed", Key="k", Body=b"same", ContentType="text/html")
    caught_up(cluster, "typed")
    for content_type, code in (("text/html", 0), ("text/plain", 1)):
        other.s3().put_object(Bucket="typed", Key="k", Body=b"same", ContentType=content_type)
        assert cluster.run("bucket", "compare", "typed", "other/typed").returncode == code


def test_refused_versions_block_nothing(cluster, other, resources):
    relay = resources.enter_context(Relay(other.url()))
    add_remote(cluster, "picky", relay.url)
    here = replicated(cluster, "stall", "picky")
    relay.before = lambda _, path, __: 500 if "/bad" in path else None
    put_many(here, "stall", [f"bad{number}" for number in range(20)])
    here.put_object(Bucket="stall", Key="good", Body=b"x")
    until("the rest", lambda: [state(cluster, "stall")[name] for name in ("pending", "failed")], equals=[20, 20])
    assert content(other.s3(), "stall", "good") == b"x"
    cluster.refused("versions are pending", "bucket", "compare", "stall", "picky/stall", "--repair", "--yes")
    key, version, *_ = versions(here, "stall")[0]
    cluster.cli("bucket", "replication", "skip", "stall", key, version)
    cluster.refused("not pending", "bucket", "replication", "skip", "stall", key, version)
    cluster.cli("jobs", "pause", "replication")
    assert cluster.cli("bucket", "replication", "resend", "stall")["queued"] == 19
    relay.before = lambda method, path, _: 500 if method == "GET" and "/good" in path else None
    cluster.cli("jobs", "resume", "replication")
    caught_up(cluster, "stall")
    assert [row["key"] for row in state(cluster, "stall")["skipped_versions"]] == [key]
    cluster.cli("bucket", "replication", "resend", "stall", key, version)
    caught_up(cluster, "stall")
    code, report = compared(cluster, "stall", "picky", "--read")
    assert (code, report["same"], report["counts"], state(cluster, "stall")["skipped"]) == (1, 20, {"unreadable": 1}, 0)
    cluster.cli("bucket", "replication", "remove", "stall")


def test_deletes_cross_on_request_and_respect_locks(cluster, other):
    here, there = replicated(cluster, "purge", "other", "--deletes", ObjectLockEnabledForBucket=True), other.s3()
    put_many(here, "purge", ("a", "held"))
    here.delete_object(Bucket="purge", Key="a")
    caught_up(cluster, "purge")
    there.put_object_legal_hold(Bucket="purge", Key="held", LegalHold={"Status": "ON"})
    empty(here, "purge")
    caught_up(cluster, "purge")
    (kept,) = state(cluster, "purge")["skipped_versions"]
    assert [entry[:2] for entry in versions(there, "purge")] == [[kept["key"], kept["version"]]]
    there.put_object_legal_hold(Bucket="purge", Key="held", LegalHold={"Status": "OFF"})
    cluster.cli("bucket", "replication", "resend", "purge", kept["key"], kept["version"])
    caught_up(cluster, "purge")
    assert versions(there, "purge") == []


def test_governance_applies_after_a_shorter_compliance(cluster, other, resources):
    sites, where = (cluster, other), {"Bucket": "locks", "Key": "k"}
    relays = [resources.enter_context(Relay(site.url())) for site in reversed(sites)]
    cluster.s3().create_bucket(Bucket="locks", ObjectLockEnabledForBucket=True)
    for site, relay in zip(sites, relays, strict=True):
        add_remote(site, "link", relay.url)
        site.cli("bucket", "replicate", "locks", "--to", "link/locks")
    cluster.s3().put_object(**where)
    caught_up(cluster, "locks")
    end = datetime.datetime.fromtimestamp(int(time.time()) + 10, datetime.UTC)
    short = {"Mode": "COMPLIANCE", "RetainUntilDate": end}
    long = {"Mode": "GOVERNANCE", "RetainUntilDate": LOCK["ObjectLockRetainUntilDate"]}
    relays[0].before = relays[1].before = lambda *_: 503
    for site, retention in zip(sites, (short, long), strict=True):
        site.s3().put_object_retention(**where, Retention=retention)
    relays[0].before = relays[1].before = lambda *_: None
    for expected in (short, long):
        until(
            "both",
            lambda: [site.s3().get_object_retention(**where)["Retention"] for site in sites],
            equals=[expected] * 2,
        )
    for site in sites:
        site.cli("bucket", "replication", "remove", "locks")


def test_a_new_destination_gets_the_defaults_of_its_source(new_cluster, other):
    site = new_cluster(**SMALL, encrypted=True)
    s3 = site.s3()
    s3.create_bucket(Bucket="defaults", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}}
    s3.put_object_lock_configuration(Bucket="defaults", ObjectLockConfiguration=lock)
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    s3.put_bucket_encryption(Bucket="defaults", ServerSideEncryptionConfiguration=rules)
    add_remote(site, "keyless", other.url())
    warnings = site.cli("bucket", "replicate", "defaults", "--to", "keyless/defaults")["warnings"]
    assert "lacks the default encryption" in warnings[1]
    assert other.s3().get_object_lock_configuration(Bucket="defaults")["ObjectLockConfiguration"] == lock


def test_a_marker_that_reaches_minio_twice_stays(minio, cluster, resources):
    relay = resources.enter_context(Relay(minio.url))
    add_remote(cluster, "lossy", relay.url, STORE_KEYS, "--kind", "minio")
    here = replicated(cluster, "twice", "lossy")
    relay.loses = lambda *request: request[0] == "DELETE" and relay.seen.count(request) == 1
    here.put_object(Bucket="twice", Key="k", Body=b"x")
    marker = here.delete_object(Bucket="twice", Key="k")["VersionId"]
    for _ in range(2):
        caught_up(cluster, "twice")
        assert (content(minio.s3, "twice", "k"), len(versions(minio.s3, "twice"))) == (None, 2)
        cluster.cli("bucket", "replication", "remove", "twice")
        replicated(cluster, "twice", "lossy", "--deletes")
    here.delete_object(Bucket="twice", Key="k", VersionId=marker)
    caught_up(cluster, "twice")
    assert content(minio.s3, "twice", "k") == b"x"
    cluster.cli("bucket", "replication", "remove", "twice")


@pytest.mark.parametrize("kind", ["s3", "minio"])
def test_replies_of_other_stores_are_checked(minio, cluster, kind):
    name = f"checked-{kind}"
    add_remote(cluster, name, minio.url, STORE_KEYS, "--kind", kind)
    here = replicated(cluster, name, name)
    here.delete_object(Bucket=name, Key="absent")
    here.put_object(Bucket=name, Key="folder/")
    for key in ("report", "/report"):
        here.put_object(Bucket=name, Key=key, Body=key.encode())
    until("the refusal", lambda: [state(cluster, name)[count] for count in ("pending", "failed")], equals=[1, 1])
    assert content(minio.s3, name, "report") == b"report"
    minio.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Suspended"})
    for body in (b"1", b"2", b"3"):
        here.put_object(Bucket=name, Key="k", Body=body)
    assert (
        "versioning is not enabled" in cluster.cli("bucket", "replication", "status", name)["destinations"][0]["error"]
    )
    minio.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration=ENABLED)
    until("the versions", lambda: state(cluster, name)["pending"], equals=1)
    assert len([entry for entry in versions(minio.s3, name) if entry[0] == "k" and entry[1] != "null"]) == 3
    cluster.cli("bucket", "replication", "remove", name, "--force")


def test_a_write_that_a_split_has_overtaken_does_not_stay_current(minio, cluster, resources):
    relay, first, released = resources.enter_context(Relay(minio.url)), threading.Lock(), threading.Event()
    resources.callback(released.set)
    add_remote(cluster, "slow", relay.url, STORE_KEYS)
    here = replicated(cluster, "split", "slow")

    def hold_back(_method, _path, body):
        if body == b"old" and first.acquire(blocking=False):
            released.wait()

    relay.before = hold_back
    for key, body in (("a", b""), ("z", b"old"), ("z", b"new")):
        here.put_object(Bucket="split", Key=key, Body=body)
    until("the first write", first.locked)
    cluster.cli("bucket", "split", "split", "--at", "m")
    until("the new owner", lambda: content(minio.s3, "split", "z"), equals=b"new")
    released.set()
    until("the late write and its repair", lambda: len(versions(minio.s3, "split")), equals=5)
    assert content(minio.s3, "split", "z") == b"new"
    cluster.cli("bucket", "replication", "remove", "split", "--force")
