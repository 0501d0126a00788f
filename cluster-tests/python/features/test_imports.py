"""Imports of buckets from MinIO, SeaweedFS and another cluster."""

import os

import pytest

from features.calls import CUSTOMER
from features.transfers import (
    LOCK,
    PARTS_OF_LARGE,
    add_remote,
    caught_up,
    imported,
    new_site,
    put_large,
    put_many,
    tags,
    versions,
)
from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.stores import STORE_KEYS
from harness.wait import until

KEY = "a b+é/k%20"
NEW_TAGS = [{"Key": "new", "Value": "tag"}]


@pytest.fixture
def cluster(new_cluster):
    """These tests import whole remotes and kill nodes, so each has its own cluster."""
    return new_cluster()


def exceptions(report):
    """All but the notes that every bucket of a store gets."""
    named = ((found["kind"], found["key"] or found["detail"].split(":")[0]) for found in report["exceptions"])
    general = [("note", name) for name in ("cors", "listing", "object ACLs")]
    return sorted(found for found in named if found not in general)


def everything(s3, bucket):
    """All that a client can see of all versions."""
    fields = ("ContentType", "CacheControl", "Metadata", "ETag", *LOCK)
    found = []
    for key, version, *listed in versions(s3, bucket):
        found.append([key, version, *listed])
        if listed[-1] is not None:
            where = {"Bucket": bucket, "Key": key, "VersionId": version}
            read = s3.get_object(**where)
            read["Metadata"] = {name.lower(): value for name, value in read["Metadata"].items()}
            found[-1] += [hash(read["Body"].read()), s3.get_object_tagging(**where)["TagSet"], *map(read.get, fields)]
    return found


def history(cluster, there, remote, bucket):
    """Versions, markers, parts, tags and locks; then changes of each."""
    here, source = cluster.s3(), f"{remote}/{bucket}"
    there.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    for body in (b"", b"one", os.urandom(300_000)):
        more = {"Metadata": {"color": "red"}, "ContentType": "text/x", "CacheControl": "no-cache"}
        there.put_object(Bucket=bucket, Key=KEY, Body=body, Tagging="a=b%20c", **more)
        marker = there.delete_object(Bucket=bucket, Key=KEY)["VersionId"]
    put_large(there, bucket, "large")
    there.put_object(Bucket=bucket, Key="locked", Body=b"x", **LOCK)
    amount = {"objects": 2, "versions": 5, "delete_markers": 3, "bytes": 300_004 + sum(map(len, PARTS_OF_LARGE))}
    assert imported(cluster, source, "--dry-run")["copied"] == amount
    assert error(here.head_bucket, Bucket=bucket) == "404"
    report = imported(cluster, source)
    assert [report[name] for name in ("source", "here", "arrived", "copied")] == [amount] * 4
    assert (report["by_checksum"], exceptions(report)) == (5, []), report
    assert everything(here, bucket) == everything(there, bucket)
    assert here.get_object(Bucket=bucket, Key="large", PartNumber=2)["Body"].read() == PARTS_OF_LARGE[1]

    there.delete_object(Bucket=bucket, Key=KEY, VersionId=marker)
    there.put_object_tagging(Bucket=bucket, Key="large", Tagging={"TagSet": NEW_TAGS})
    there.put_object_legal_hold(Bucket=bucket, Key="locked", LegalHold={"Status": "OFF"})
    there.put_object(Bucket=bucket, Key="new", Body=b"new")
    report = imported(cluster, source, complete=False)
    assert (report["copied"]["bytes"], report["updated"]) == (3, 1), report
    assert exceptions(report) == [("failed", KEY), ("note", "locked"), ("vanished", KEY)], report
    assert tags(here, bucket, "large") == NEW_TAGS
    assert here.head_object(Bucket=bucket, Key="locked").items() >= LOCK.items()
    report = imported(cluster, source, "--delete", "--read")
    assert (exceptions(report), report["by_content"]) == ([("deleted", KEY)], 6), report
    # SeaweedFS gives a version a new time when its legal hold changes. An imported version keeps the time that it had.
    if remote != "seaweed":
        assert everything(here, bucket) == everything(there, bucket)
    assert [entry[:2] for entry in versions(here, bucket)] == [entry[:2] for entry in versions(there, bucket)]
    assert here.get_object_legal_hold(Bucket=bucket, Key="locked")["LegalHold"] == {"Status": "OFF"}


def changed_on_both_sides(cluster, there, remote, bucket):
    here, source = cluster.s3(), f"{remote}/{bucket}"
    there.create_bucket(Bucket=bucket)
    put_many(there, bucket, ["same", "replaced", "vanished", "written", "deleted"])
    there.put_object(Bucket=bucket, Key="folder/")
    imported(cluster, source)
    for key in ("replaced", "written"):
        there.put_object(Bucket=bucket, Key=key, Body=b"there")
    there.delete_object(Bucket=bucket, Key="vanished")
    for key in ("written", "own"):
        here.put_object(Bucket=bucket, Key=key, Body=b"here")
    here.delete_object(Bucket=bucket, Key="deleted")
    left = [("changed-here", "own"), ("conflict", "deleted"), ("conflict", "written")]
    for flags, kind in ((["--delete", "--dry-run"], "deleted"), ([], "vanished"), (["--delete"], "deleted")):
        report = imported(cluster, source, *flags, complete=False)
        assert exceptions(report) == [*left, (kind, "vanished")], report
    assert [entry[0] for entry in versions(here, bucket)] == ["folder/", "own", "replaced", "same", "written"]
    assert here.get_object(Bucket=bucket, Key="replaced")["Body"].read() == b"there"
    assert here.get_object(Bucket=bucket, Key="written")["Body"].read() == b"here"
    cluster.refused("not running", "import", "cancel", bucket)
    cluster.cli("import", "finish", bucket, "--yes")
    cluster.refused("no import", "import", "status", bucket)


def settings(cluster, there):
    here, where = cluster.s3(), {"Bucket": "with-settings"}
    there.create_bucket(**where)
    there.put_object(**where, Key="k", Body=b"null version")
    there.put_bucket_versioning(**where, VersioningConfiguration={"Status": "Enabled"})
    there.put_object(**where, Key="k", Body=b"second")
    there.put_bucket_tagging(**where, Tagging={"TagSet": NEW_TAGS})
    there.put_bucket_policy(**where, Policy=policy(("Allow", "s3:GetObject", "with-settings/*", {"Principal": "*"})))
    rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "k"}, "Expiration": {"Days": 1}}]
    there.put_bucket_lifecycle_configuration(**where, LifecycleConfiguration={"Rules": rules})
    assert exceptions(imported(cluster, "old/with-settings")) == [("note", "lifecycle"), ("note", "policy")]
    assert versions(here, "with-settings") == versions(there, "with-settings")
    until("the rules", lambda: error(here.get_bucket_lifecycle_configuration, **where), equals=None)
    assert here.get_bucket_lifecycle_configuration(**where)["Rules"] == rules
    assert here.get_bucket_tagging(**where)["TagSet"] == NEW_TAGS
    assert here.get_bucket_policy_status(**where)["PolicyStatus"]["IsPublic"]
    assert "Expiration" not in here.head_object(**where, Key="k")
    cluster.cli("bucket", "lifecycle", "start", "with-settings")
    here.delete_bucket_policy(**where)
    assert exceptions(imported(cluster, "old/with-settings")) == [("note", "policy")]
    assert error(here.get_bucket_policy, **where) == "NoSuchBucketPolicy"
    assert "Expiration" in here.head_object(**where, Key="k")


def test_from_minio(minio, cluster):
    add_remote(cluster, "old", minio.url, STORE_KEYS)
    history(cluster, minio.s3, "old", "history")
    changed_on_both_sides(cluster, minio.s3, "old", "changing")
    settings(cluster, minio.s3)
    cluster.cli("bucket", "replicate", "history", "--to", "history-copy")
    caught_up(cluster, "history")
    assert everything(cluster.s3(), "history-copy") == everything(minio.s3, "history")
    cluster.refused("is a remote", "bucket", "replicate", "with-settings", "--to", "old")
    cluster.cli("bucket", "replicate", "with-settings", "--to", "old/with-settings")
    caught_up(cluster, "with-settings")
    assert versions(minio.s3, "with-settings") == versions(cluster.s3(), "with-settings")
    cluster.cli("bucket", "replication", "remove", "with-settings")
    cluster.refused("NoSuchBucket", "import", "old/mistyped")
    cluster.refused("import finish", "import", "old/changing", "--to", "history")
    cluster.s3(keys_of(cluster.cli("user", "create", "squatter"))).create_bucket(Bucket="taken")
    cluster.refused("--owner squatter", "import", "old/changing", "--to", "taken")

    # As a replica, MinIO takes any ETag.
    def with_wrong_etag(request, **_):
        request.headers["x-minio-source-etag"] = "0" * 32
        request.headers["x-minio-source-replication-request"] = "true"

    minio.s3.create_bucket(Bucket="damaged")
    minio.s3.put_object(Bucket="damaged", Key="encrypted", Body=b"x", ServerSideEncryption="AES256")
    minio.s3.meta.events.register("before-sign.s3.PutObject", with_wrong_etag)
    minio.s3.put_object(Bucket="damaged", Key="wrong", Body=b"x")
    report = imported(cluster, "old/damaged", complete=False)
    assert exceptions(report) == [("failed", "encrypted"), ("failed", "wrong")], report
    assert versions(cluster.s3(), "damaged") == []
    add_remote(cluster, "old", cluster.url(), ROOT_KEYS, "--replace")
    cluster.refused("once without --delete", "import", "old/history", "--delete")


@pytest.mark.release(part="transfers")
def test_encrypted_sources(ashlar, minio, cluster):
    with new_site(ashlar) as site:
        minio.s3.create_bucket(Bucket="secret")
        path = cluster.folder / "large"
        path.write_bytes(os.urandom(9 << 20))
        for method in ("AES256", "aws:kms"):
            minio.s3.put_object(Bucket="secret", Key=method, Body=b"x" * 50_000, ServerSideEncryption=method)
            minio.s3.upload_file(path, "secret", f"{method} parts", {"ServerSideEncryption": method})
        add_remote(site, "old", minio.url, STORE_KEYS)
        assert imported(site, "old")["by_content"] == 2
        assert everything(site.s3(), "secret") == everything(minio.s3, "secret")
        assert site.s3().head_object(Bucket="secret", Key="aws:kms parts")["ServerSideEncryption"] == "AES256"

        add_remote(cluster, "cluster", site.url(), ROOT_KEYS)
        history(cluster, site.s3(), "cluster", "own-history")
        site.s3().put_object(Bucket="own-history", Key="customer", Body=b"x", **CUSTOMER)
        for flags in (["--no-settings", "--dry-run"], ["--no-settings"]):
            (found,) = imported(cluster, "cluster/own-history", *flags, complete=False)["exceptions"]
            assert found["key"] == "customer" and "SSE-C" in found["detail"], found


@pytest.mark.release(part="transfers")
def test_interrupted_import(minio, cluster):
    """Several pages; a cancelled run; every node killed during the next."""
    minio.s3.create_bucket(Bucket="many")
    minio.s3.put_bucket_versioning(Bucket="many", VersioningConfiguration={"Status": "Enabled"})
    put_many(minio.s3, "many", [f"{number % 700}" for number in range(2100)] + ["hot"] * 250, 2000)
    add_remote(cluster, "slow", minio.url, STORE_KEYS, "--bandwidth", "600KiB")
    cluster.cli("import", "slow", "--no-wait")
    cluster.refused("import cancel", "remote", "remove", "slow")
    cluster.cli("import", "cancel", "many")
    assert imported(cluster, "status", "many", complete=False)["state"] == "stopped"
    cluster.cli("import", "slow", "--no-wait")
    until("progress", lambda: imported(cluster, "status", "many", complete=False)["position"])
    for node in range(3):
        cluster.restart(node)
    until("the cluster", lambda: cluster.run("import", "status", "many").stdout)
    report = imported(cluster, "status", "many", "--wait")
    assert (report["arrived"]["versions"], report["here"]) == (2350, report["source"]), report
    ours, theirs = ([entry[:2] for entry in versions(s3, "many")] for s3 in (cluster.s3(), minio.s3))
    assert ours == theirs
    assert imported(cluster, "slow", "--dry-run")["arrived"] == report["source"]
    assert cluster.cli("bucket", "compare", "many", "slow/many")["same"] == 2350


@pytest.mark.release(part="transfers")
def test_from_seaweedfs(seaweedfs, cluster):
    add_remote(cluster, "seaweed", seaweedfs.url, STORE_KEYS)
    history(cluster, seaweedfs.s3, "seaweed", "weed-history")
    changed_on_both_sides(cluster, seaweedfs.s3, "seaweed", "weed-changing")
    # It lists the folder `a` before `a.txt`, and its listing of versions skips that key.
    keys = ["a.txt", *(f"a/{number:04}" for number in range(1100)), "b"]
    for bucket in ("weed-plain", "weed-versioned"):
        seaweedfs.s3.create_bucket(Bucket=bucket)
        if bucket == "weed-versioned":
            seaweedfs.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        put_many(seaweedfs.s3, bucket, keys)
        for flags in ([], ["--dry-run", "--delete", "--quick"]):
            report = imported(cluster, f"seaweed/{bucket}", *flags)
            assert (report["arrived"]["objects"], exceptions(report)) == (len(keys), []), report
        assert [entry[0] for entry in versions(cluster.s3(), bucket)] == keys
