"""The verdict of an import is right: real stores, incomplete listings, keys that are left alone, and throttling."""

import json
import os
import re
import threading
import time

import pytest

from features.ceph import running_ceph
from features.compare_stores import differences
from features.relay import Relay
from features.transfers import LOCK, add_remote, imported, put_large, put_many
from harness.cluster import Cluster
from harness.processes import run
from harness.s3 import policy
from harness.stores import STORE_KEYS, running_minio
from harness.wait import until

services = pytest.mark.release(part="services")
VERSIONED = {"VersioningConfiguration": {"Status": "Enabled"}}
TAGGED = {"Tagging": {"TagSet": [{"Key": "new", "Value": "tag"}]}}
DESCRIBED = {"ContentType": "text/x", "CacheControl": "no-cache", "Metadata": {"color": "red"}, "Tagging": "a=b"}
ODD_KEYS = ["_u", "a b+é%20", "d-1", "d.txt", "d/1", "d/e/2", "d0", "100%", "x&<y>"]


@pytest.fixture(scope="module")
def cluster(ashlar):
    with Cluster(ashlar, nodes=1, drives=3, encrypted=True, bootstrap=["--profile", "2+1"]) as running:
        yield running


@pytest.fixture(scope="module")
def minio(cluster):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MINIO_SCANNER_SPEED", "fastest")
        with running_minio() as store:
            add_remote(cluster, "minio", store.url, STORE_KEYS)
            yield store


@pytest.fixture(scope="module")
def ceph(cluster):
    with running_ceph() as store:
        add_remote(cluster, "ceph", store.url, STORE_KEYS)
        yield store


@pytest.fixture
def relayed(cluster, resources):
    """`relayed(store, name)` creates a bucket, and a remote of that name behind the relay that it returns."""

    def start(store, name):
        relay = resources.enter_context(Relay(store.url))
        add_remote(cluster, name, relay.url, STORE_KEYS)
        store.s3.create_bucket(Bucket=name)
        return relay

    return start


def named(report, kind):
    """The details of one kind of exception, by key or setting."""
    found = (entry for entry in report["exceptions"] if entry["kind"] == kind)
    return {entry["key"] or entry["detail"].split(":")[0]: entry["detail"] for entry in found}


def without(keys, listing):
    return re.sub(
        rb"<(Version|Contents)>.*?</\1>", lambda entry: b"" if re.search(keys, entry[0]) else entry[0], listing
    )


@services
@pytest.mark.parametrize("name", ["ceph", "minio", "seaweedfs"])
def test_an_independent_comparison_finds_no_difference(request, cluster, name):
    store, bucket, plain = request.getfixturevalue(name), f"{name}-all", f"{name}-plain"
    add_remote(cluster, bucket, store.url, STORE_KEYS)
    there, many = store.s3, [f"t/12%3A{number // 30:02}/{number:04}" for number in range(1100)]
    there.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    there.create_bucket(Bucket=plain)
    for each in (bucket, plain):
        for key in many:
            there.put_object(Bucket=each, Key=key, Body=key.encode())
        for key in ODD_KEYS * 3:
            there.put_object(Bucket=each, Key=key, Body=os.urandom(2000), **DESCRIBED)
        there.delete_object(Bucket=each, Key="100%")
        put_large(there, each, "large")
    there.put_object(Bucket=bucket, Key="locked", Body=b"x", **LOCK)
    oldest = there.list_object_versions(Bucket=bucket, Prefix="d0")["Versions"][-1]["VersionId"]
    there.put_object_tagging(Bucket=bucket, Key="d0", VersionId=oldest, **TAGGED)
    for each, count in ((bucket, 1129), (plain, 1109)):
        assert imported(cluster, f"{bucket}/{each}", "--no-settings")["arrived"]["versions"] == count
        assert differences(there, cluster.s3(), each, [*many, *ODD_KEYS, "large", "locked"]) == {}
        again = imported(cluster, f"{bucket}/{each}", "--dry-run", "--quick")
        assert (again["source"]["versions"], again["copied"]["versions"]) == (count, 0)
        assert named(again, "note").keys() <= {"cors", "listing", "object ACLs"}


@services
def test_settings_of_ceph(cluster, ceph):
    there, here, where = ceph.s3, cluster.s3(), {"Bucket": "ceph-settings"}
    there.create_bucket(**where)
    there.put_object(**where, Key="control\x01", Body=b"x")
    assert named(imported(cluster, "ceph/ceph-settings"), "note").keys() == {"object ACLs"}
    there.put_bucket_acl(**where, ACL="public-read")
    there.put_public_access_block(**where, PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    there.put_bucket_tagging(**where, **TAGGED)
    cors = [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]
    there.put_bucket_cors(**where, CORSConfiguration={"CORSRules": cors})
    rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "k"}, "Expiration": {"Days": 1}}]
    there.put_bucket_lifecycle_configuration(**where, LifecycleConfiguration={"Rules": rules})
    for verb in ("set", "enable"):
        quota = ["--quota-scope=bucket", "--bucket=ceph-settings", "--max-objects=100000"]
        run("radosgw-admin", "-c", ceph.folder / "ceph.conf", "quota", verb, *quota)
    assert named(imported(cluster, "ceph/ceph-settings", complete=False), "setting").keys() == {"acl", "quota"}
    assert here.get_public_access_block(**where)["PublicAccessBlockConfiguration"]["BlockPublicPolicy"]
    assert here.get_bucket_tagging(**where)["TagSet"] == TAGGED["Tagging"]["TagSet"]
    assert here.get_bucket_cors(**where)["CORSRules"] == cors
    assert here.get_bucket_lifecycle_configuration(**where)["Rules"] == rules


@services
def test_a_hold_on_an_old_version_does_not_change_its_place(cluster, seaweedfs):
    there, where = seaweedfs.s3, {"Bucket": "held", "Key": "k"}
    add_remote(cluster, "weed", seaweedfs.url, STORE_KEYS)
    there.create_bucket(Bucket="held", ObjectLockEnabledForBucket=True)
    ids = [there.put_object(**where, Body=body)["VersionId"] for body in (b"1", b"2", b"3")]
    written = int(time.time())
    until("the next second", lambda: int(time.time()) > written)
    there.put_object_legal_hold(**where, VersionId=ids[0], LegalHold={"Status": "ON"})
    imported(cluster, "weed/held")
    assert differences(there, cluster.s3(), "held", ["k"]) == {}


@services
def test_the_count_of_ceph_shows_what_no_listing_has(cluster, ceph, relayed):
    relay, where = relayed(ceph, "counted"), {"Bucket": "counted", "Key": "un finished%"}
    put_many(ceph.s3, "counted", ["hidden", "shown"])
    ceph.s3.upload_part(**where, UploadId=ceph.s3.create_multipart_upload(**where)["UploadId"], PartNumber=1, Body=b"x")
    relay.rewrites = lambda _, status, body: body and (status, without(b"hidden", body))
    assert named(imported(cluster, "counted/counted", "--no-settings", complete=False), "failed").keys() == {"listing"}
    relay.rewrites = lambda *_: None
    assert imported(cluster, "counted/counted", "--no-settings")["exceptions"] == []


@services
def test_the_count_of_minio_shows_keys_below_another_key(cluster, minio):
    def listing(remote, bucket, kind):
        (report,) = json.loads(cluster.run("import", f"{remote}/{bucket}", "--dry-run").stdout)["imports"]
        return named(report, kind).get("listing", "")

    for bucket, key in (("shadowed", "logs"), ("marked", "logs"), ("visible", "other")):
        minio.s3.create_bucket(Bucket=bucket)
        if bucket != "shadowed":
            minio.s3.put_bucket_versioning(Bucket=bucket, **VERSIONED)
        for each in ("logs/1", key):
            minio.s3.put_object(Bucket=bucket, Key=each, Body=b"x")
    minio.s3.delete_object(Bucket="marked", Key="logs")
    minio.mc("admin", "user", "add", "there", "reader", "reader-secret")
    minio.mc("admin", "policy", "attach", "there", "readwrite", "--user", "reader")
    add_remote(cluster, "reader", minio.url, ("reader", "reader-secret"))
    for remote, bucket in (("minio", "marked"), ("reader", "shadowed")):
        until("MinIO's scan", lambda remote=remote, bucket=bucket: listing(remote, bucket, "failed"), 120)
        assert "1 more" in named(imported(cluster, f"{remote}/{bucket}", complete=False), "failed")["listing"]
        assert differences(minio.s3, cluster.s3(), bucket, ["logs", "logs/1"]).keys() == {"logs/1"}
    until("MinIO's scan", lambda: "agrees" in listing("minio", "visible", "note"), 120)
    imported(cluster, "minio/visible")
    minio.s3.put_object(Bucket="visible", Key="logs", Body=b"x")
    assert "still serves" in named(imported(cluster, "minio/visible", complete=False), "failed")["logs/1"]


@pytest.mark.parametrize(("name", "first"), [("versioned", "versions="), ("plain", "list-type=")])
def test_a_second_listing_adds_keys_that_the_first_leaves_out(cluster, minio, relayed, name, first):
    relay, keys = relayed(minio, name), ["a-hidden", "b", "c-hidden", "d", "e-hidden"]
    if name == "versioned":
        minio.s3.put_bucket_versioning(Bucket=name, **VERSIONED)
    put_many(minio.s3, name, keys * 2)
    relay.rewrites = lambda path, _, body: first in path and "prefix" not in path and (200, without(b"hidden", body))
    report = imported(cluster, f"{name}/{name}")
    assert differences(minio.s3, cluster.s3(), name, keys) == {}
    assert report["source"]["objects"] == 5
    assert named(report, "note").keys() == {*keys[::2], "listing", "object ACLs"}


def test_a_lock_that_cannot_be_read_under_one_prefix_fails_its_version(cluster, minio):
    minio.s3.create_bucket(Bucket="partly", ObjectLockEnabledForBucket=True)
    put_many(minio.s3, "partly", map(str, range(40)))
    minio.s3.put_object(Bucket="partly", Key="z/k", Body=b"x", **LOCK)
    rights = policy(("Allow", "s3:*", "partly*"), ("Deny", "s3:GetObjectRetention", "partly/z/*"))
    minio.mc("admin", "policy", "create", "there", "partly", cluster.file("partly.json", rights))
    minio.mc("admin", "user", "add", "there", "partly", "partly-secret")
    minio.mc("admin", "policy", "attach", "there", "partly", "--user", "partly")
    add_remote(cluster, "partly", minio.url, ("partly", "partly-secret"))
    assert named(imported(cluster, "partly/partly", "--no-settings", complete=False), "failed").keys() == {"z/k"}


def test_an_undelete_of_a_key_that_was_changed_here_is_a_conflict(cluster, minio):
    where = {"Bucket": "undeleted", "Key": "k"}
    minio.s3.create_bucket(Bucket="undeleted")
    minio.s3.put_bucket_versioning(Bucket="undeleted", **VERSIONED)
    version, marker = (call(**where)["VersionId"] for call in (minio.s3.put_object, minio.s3.delete_object))
    imported(cluster, "minio/undeleted")
    cluster.s3().put_object_tagging(**where, VersionId=version, **TAGGED)
    minio.s3.delete_object(**where, VersionId=marker)
    assert "hides it" in named(imported(cluster, "minio/undeleted", "--delete", complete=False), "conflict")["k"]


def test_a_lock_that_a_key_lacks_after_a_change_here_is_a_conflict(cluster, minio):
    def lock(s3):
        s3.put_object_legal_hold(Bucket="locks", Key="held", LegalHold={"Status": "ON"})
        retention = {"Mode": "GOVERNANCE", "RetainUntilDate": LOCK["ObjectLockRetainUntilDate"]}
        s3.put_object_retention(Bucket="locks", Key="retained", Retention=retention)

    keys = ["held", "retained", "free"]
    minio.s3.create_bucket(Bucket="locks", ObjectLockEnabledForBucket=True)
    put_many(minio.s3, "locks", keys)
    imported(cluster, "minio/locks")
    for key in keys:
        cluster.s3().put_object_tagging(Bucket="locks", Key=key, **TAGGED)
    lock(minio.s3)
    assert named(imported(cluster, "minio/locks", complete=False), "conflict") == {
        "held": "it is here, but lacks the source's legal hold",
        "retained": "it is here, but lacks the source's retention",
    }
    lock(cluster.s3())
    assert named(imported(cluster, "minio/locks"), "changed-here").keys() == set(keys)


def test_a_copy_by_another_tool_must_have_the_metadata(cluster, minio):
    whole = DESCRIBED | {"ServerSideEncryption": "AES256"}
    for s3, bare in ((minio.s3, whole), (cluster.s3(), {})):
        s3.create_bucket(Bucket="copied")
        for key, options in (("bare", bare), ("whole", whole), ("untyped", {})):
            s3.put_object(Bucket="copied", Key=key, Body=b"x", **options)
    report = imported(cluster, "minio/copied", "--quick", complete=False)
    lacks = "it is here, but lacks the source's Content-Type, Cache-Control, metadata, tags, encryption"
    assert (named(report, "conflict"), report["arrived"]["objects"]) == ({"bare": lacks}, 2)


def test_a_default_encryption_is_not_imported_without_its_key(cluster, minio):
    minio.s3.create_bucket(Bucket="kms")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "test"}}
    minio.s3.put_bucket_encryption(Bucket="kms", ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert "--name test" in named(imported(cluster, "minio/kms", complete=False), "setting")["encryption"]
    cluster.s3().put_object(Bucket="kms", Key="k", Body=b"x")


def test_settings_that_are_dropped_or_mean_something_else_are_named(cluster, minio, relayed):
    relay = relayed(minio, "aws")
    answers = {
        "versioning": "<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>",
        "notification": "<EventBridgeConfiguration/>",
        "accelerate": "<Status>Enabled</Status>",
        "inventory": "<InventoryConfiguration><Id>daily</Id></InventoryConfiguration>",
        "metrics": "<IsTruncated>false</IsTruncated>",
    }
    answers = {f"/aws?{name}=": (200, f"<Answer>{text}</Answer>".encode()) for name, text in answers.items()}
    relay.rewrites = lambda path, *_: answers.get(path)
    report = imported(cluster, "aws/aws", complete=False)
    assert named(report, "setting").keys() == {"versioning", "notification"}
    assert named(report, "note").keys() == {"accelerate", "inventory", "listing", "object ACLs"}

    minio.s3.create_bucket(Bucket="excluding")
    minio.mc("version", "enable", "there/excluding", "--excluded-prefixes", "tmp/")
    public = policy(("Allow", "s3:GetObject", "excluding/*", {"Principal": "*"}))
    minio.s3.put_bucket_policy(Bucket="excluding", Policy=public)
    assert named(imported(cluster, "minio/excluding"), "note").keys() == {"cors", "listing", "policy", "versioning"}


def test_an_encrypted_object_is_downloaded_again_only_if_its_etag_is_no_md5(cluster, minio, relayed):
    relay, methods = relayed(minio, "sse"), {"s3": "AES256", "kms": "aws:kms", "garbled": "AES256"}
    for key, method in methods.items():
        minio.s3.put_object(Bucket="sse", Key=key, Body=os.urandom(3_000_000), ServerSideEncryption=method)
    relay.rewrites = lambda path, _, body: path == "/sse/garbled" and (200, os.urandom(len(body)))
    assert named(imported(cluster, "sse/sse", complete=False), "failed").keys() == {"garbled"}
    assert [relay.seen.count(("GET", f"/sse/{key}")) for key in methods] == [1, 2, 2]
    assert differences(minio.s3, cluster.s3(), "sse", methods).keys() == {"garbled"}


@services
def test_twenty_seconds_of_slow_down_fail_nothing(cluster, minio, relayed):
    relay = relayed(minio, "slow")
    put_many(minio.s3, "slow", map(str, range(200)))
    end, refusal = time.monotonic() + 20, (503, b"<Error><Code>SlowDown</Code></Error>")
    relay.rewrites = lambda path, *_: path.startswith("/slow/") and time.monotonic() < end and refusal
    assert imported(cluster, "slow/slow")["arrived"]["objects"] == 200


def test_objects_that_are_always_throttled_starve_no_others(cluster, minio, relayed):
    relay = relayed(minio, "stuck")
    put_many(minio.s3, "stuck", map(str, range(10, 70)))
    relay.before = lambda _, path, __: 503 if re.fullmatch(r"/stuck/1[012]", path) else None
    cluster.cli("import", "stuck/stuck", "--no-wait")
    until("the other objects", lambda: cluster.s3().list_objects_v2(Bucket="stuck")["KeyCount"], 20, equals=57)
    relay.before = lambda *_: None
    imported(cluster, "status", "stuck", "--wait")


@pytest.mark.release(part="transfers")
def test_the_concurrency_falls_to_what_the_source_allows(cluster, minio, relayed):
    relay, places, refused = relayed(minio, "narrow"), threading.Semaphore(2), []
    put_many(minio.s3, "narrow", map(str, range(200)))

    def admit(_, path, __):
        if not re.fullmatch(r"/narrow/\d+", path):
            return None
        if not places.acquire(blocking=False):
            refused.append(path)
            return 429
        time.sleep(0.03)  # The latency of the source.
        return places.release()

    relay.before = admit
    assert imported(cluster, "narrow/narrow")["arrived"]["objects"] == 200
    assert 0 < len(set(refused)) < 70
