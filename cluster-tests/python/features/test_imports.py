"""Imports of buckets from MinIO, SeaweedFS and another cluster."""

import concurrent.futures
import json
import os

import stores
from replication import CUSTOMER, LOCK, PARTS_OF_LARGE, caught_up, put_large, tags, versions
from stores import add_remote, needs
from world import ROOT_KEYS, error, keys_of, policy, until

KEY = "a b+é/k%20"
NEW_TAGS = [{"Key": "new", "Value": "tag"}]


def imported(world, *words, complete=True):
    done = world.run("import", *words)
    assert done.returncode == (0 if complete else 1) and done.stdout, done
    (report,) = json.loads(done.stdout)["imports"]
    assert report["complete"] == complete
    return report


def exceptions(report):
    return sorted((found["kind"], found["key"] or found["detail"].split(":")[0]) for found in report["exceptions"])


def put_many(s3, bucket, keys, size=10):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=os.urandom(size)), keys))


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


def differences(here, there, bucket):
    pairs = zip(everything(here, bucket), everything(there, bucket), strict=True)
    return [(ours, theirs) for ours, theirs in pairs if ours != theirs]


def history(world, there, remote, bucket):
    """Versions, markers, parts, tags and locks; then changes of each."""
    here, source = world.s3(), f"{remote}/{bucket}"
    there.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    for body in (b"", b"one", os.urandom(300_000)):
        more = {"Metadata": {"color": "red"}, "ContentType": "text/x", "CacheControl": "no-cache"}
        there.put_object(Bucket=bucket, Key=KEY, Body=body, Tagging="a=b%20c", **more)
        marker = there.delete_object(Bucket=bucket, Key=KEY)["VersionId"]
    put_large(there, bucket, "large")
    there.put_object(Bucket=bucket, Key="locked", Body=b"x", **LOCK)
    amount = {"objects": 2, "versions": 5, "delete_markers": 3, "bytes": 300_004 + sum(map(len, PARTS_OF_LARGE))}
    assert imported(world, source, "--dry-run")["copied"] == amount
    assert error(here.head_bucket, Bucket=bucket) == "404"
    report = imported(world, source)
    assert [report[name] for name in ("source", "here", "arrived", "copied")] == [amount] * 4
    assert (report["by_checksum"], report["exceptions"]) == (5, []), report
    assert not (found := differences(here, there, bucket)), found
    assert here.get_object(Bucket=bucket, Key="large", PartNumber=2)["Body"].read() == PARTS_OF_LARGE[1]

    there.delete_object(Bucket=bucket, Key=KEY, VersionId=marker)
    there.put_object_tagging(Bucket=bucket, Key="large", Tagging={"TagSet": NEW_TAGS})
    there.put_object_legal_hold(Bucket=bucket, Key="locked", LegalHold={"Status": "OFF"})
    there.put_object(Bucket=bucket, Key="new", Body=b"new")
    report = imported(world, source, complete=False)
    assert (report["copied"]["bytes"], report["updated"]) == (3, 1), report
    assert exceptions(report) == [("failed", KEY), ("note", "locked"), ("vanished", KEY)], report
    assert tags(here, bucket, "large") == NEW_TAGS
    assert here.head_object(Bucket=bucket, Key="locked").items() >= LOCK.items()
    report = imported(world, source, "--delete", "--read")
    assert (exceptions(report), report["by_content"]) == ([("deleted", KEY)], 6), report
    # SeaweedFS gives a version a new time when its legal hold changes. An imported version keeps the time that it had.
    if remote != "seaweed":
        assert not (found := differences(here, there, bucket)), found
    assert [entry[:2] for entry in versions(here, bucket)] == [entry[:2] for entry in versions(there, bucket)]
    assert here.get_object_legal_hold(Bucket=bucket, Key="locked")["LegalHold"] == {"Status": "OFF"}


def changed_on_both_sides(world, there, remote, bucket):
    here, source = world.s3(), f"{remote}/{bucket}"
    there.create_bucket(Bucket=bucket)
    put_many(there, bucket, ["same", "replaced", "vanished", "written", "deleted"])
    there.put_object(Bucket=bucket, Key="folder/")
    imported(world, source)
    for key in ("replaced", "written"):
        there.put_object(Bucket=bucket, Key=key, Body=b"there")
    there.delete_object(Bucket=bucket, Key="vanished")
    for key in ("written", "own"):
        here.put_object(Bucket=bucket, Key=key, Body=b"here")
    here.delete_object(Bucket=bucket, Key="deleted")
    left = [("changed-here", "own"), ("conflict", "deleted"), ("conflict", "written")]
    for flags, kind in ((["--delete", "--dry-run"], "deleted"), ([], "vanished"), (["--delete"], "deleted")):
        report = imported(world, source, *flags, complete=False)
        assert exceptions(report) == [*left, (kind, "vanished")], report
    assert [entry[0] for entry in versions(here, bucket)] == ["folder/", "own", "replaced", "same", "written"]
    assert here.get_object(Bucket=bucket, Key="replaced")["Body"].read() == b"there"
    assert here.get_object(Bucket=bucket, Key="written")["Body"].read() == b"here"
    world.refused("not running", "import", "cancel", bucket)
    world.say("import", "finish", bucket, "--yes")
    world.refused("no import", "import", "status", bucket)


def settings(world, there):
    here, where = world.s3(), {"Bucket": "with-settings"}
    there.create_bucket(**where)
    there.put_object(**where, Key="k", Body=b"null version")
    there.put_bucket_versioning(**where, VersioningConfiguration={"Status": "Enabled"})
    there.put_object(**where, Key="k", Body=b"second")
    there.put_bucket_tagging(**where, Tagging={"TagSet": NEW_TAGS})
    there.put_bucket_policy(**where, Policy=policy(("Allow", "s3:GetObject", "with-settings/*", {"Principal": "*"})))
    rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "k"}, "Expiration": {"Days": 1}}]
    there.put_bucket_lifecycle_configuration(**where, LifecycleConfiguration={"Rules": rules})
    assert exceptions(imported(world, "old/with-settings")) == [("note", "lifecycle")]
    assert versions(here, "with-settings") == versions(there, "with-settings")
    until("the rules", lambda: error(here.get_bucket_lifecycle_configuration, **where) is None)
    assert here.get_bucket_lifecycle_configuration(**where)["Rules"] == rules
    assert here.get_bucket_tagging(**where)["TagSet"] == NEW_TAGS
    assert here.get_bucket_policy_status(**where)["PolicyStatus"]["IsPublic"]
    assert "Expiration" not in here.head_object(**where, Key="k")
    world.say("bucket", "lifecycle", "start", "with-settings")
    here.delete_bucket_policy(**where)
    assert exceptions(imported(world, "old/with-settings")) == [("note", "policy")]
    assert error(here.get_bucket_policy, **where) == "NoSuchBucketPolicy"
    assert "Expiration" in here.head_object(**where, Key="k")


@needs("minio")
def from_minio(world):
    with stores.minio(world) as store:
        add_remote(world, "old", store.url, stores.KEYS)
        history(world, store.s3, "old", "history")
        changed_on_both_sides(world, store.s3, "old", "changing")
        settings(world, store.s3)
        world.say("bucket", "replicate", "history", "--to", "history-copy")
        caught_up(world, "history")
        assert everything(world.s3(), "history-copy") == everything(store.s3, "history")
        world.refused("is a remote", "bucket", "replicate", "with-settings", "--to", "old")
        world.say("bucket", "replicate", "with-settings", "--to", "old/with-settings")
        caught_up(world, "with-settings")
        assert versions(store.s3, "with-settings") == versions(world.s3(), "with-settings")
        world.say("bucket", "replication", "remove", "with-settings")
        world.refused("NoSuchBucket", "import", "old/mistyped")
        world.refused("import finish", "import", "old/changing", "--to", "history")
        world.s3(keys_of(world.say("user", "create", "squatter"))).create_bucket(Bucket="taken")
        world.refused("--owner squatter", "import", "old/changing", "--to", "taken")

        # As a replica, MinIO takes any ETag.
        def with_wrong_etag(request, **_):
            request.headers["x-minio-source-etag"] = "0" * 32
            request.headers["x-minio-source-replication-request"] = "true"

        store.s3.create_bucket(Bucket="damaged")
        store.s3.put_object(Bucket="damaged", Key="encrypted", Body=b"x", ServerSideEncryption="AES256")
        store.s3.meta.events.register("before-sign.s3.PutObject", with_wrong_etag)
        store.s3.put_object(Bucket="damaged", Key="wrong", Body=b"x")
        report = imported(world, "old/damaged", complete=False)
        assert exceptions(report) == [("failed", "encrypted"), ("failed", "wrong")], report
        assert versions(world.s3(), "damaged") == []
        add_remote(world, "old", world.url(), ROOT_KEYS, "--replace")
        world.refused("once without --delete", "import", "old/history", "--delete")


@needs("minio")
def encrypted_sources(world):
    with stores.minio(world) as store, stores.cluster(world) as site:
        store.s3.create_bucket(Bucket="secret")
        path = world.folder / "large"
        path.write_bytes(os.urandom(9 << 20))
        for method in ("AES256", "aws:kms"):
            store.s3.put_object(Bucket="secret", Key=method, Body=b"x" * 50_000, ServerSideEncryption=method)
            store.s3.upload_file(path, "secret", f"{method} parts", {"ServerSideEncryption": method})
        add_remote(site, "old", store.url, stores.KEYS)
        assert imported(site, "old")["by_content"] >= 3
        assert everything(site.s3(), "secret") == everything(store.s3, "secret")
        assert site.s3().head_object(Bucket="secret", Key="aws:kms parts")["ServerSideEncryption"] == "AES256"

        add_remote(world, "cluster", site.url(), ROOT_KEYS)
        history(world, site.s3(), "cluster", "own-history")
        site.s3().put_object(Bucket="own-history", Key="customer", Body=b"x", **CUSTOMER)
        for flags in (["--dry-run"], []):
            (found,) = imported(world, "cluster/own-history", *flags, complete=False)["exceptions"]
            assert found["key"] == "customer" and "SSE-C" in found["detail"], found


@needs("minio")
def interrupted_import(world):
    """Several pages; a cancelled run; every node killed during the next."""
    with stores.minio(world) as store:
        store.s3.create_bucket(Bucket="many")
        store.s3.put_bucket_versioning(Bucket="many", VersioningConfiguration={"Status": "Enabled"})
        put_many(store.s3, "many", [f"{number % 700}" for number in range(2100)] + ["hot"] * 250, 2000)
        add_remote(world, "slow", store.url, stores.KEYS, "--bandwidth", "600KiB")
        world.say("import", "slow", "--no-wait")
        world.refused("import cancel", "remote", "remove", "slow")
        world.say("import", "cancel", "many")
        assert imported(world, "status", "many", complete=False)["state"] == "stopped"
        world.say("import", "slow", "--no-wait")
        until("progress", lambda: imported(world, "status", "many", complete=False)["position"])
        for node in range(3):
            world.restart(node)
        until("the cluster", lambda: world.run("import", "status", "many").stdout)
        report = imported(world, "status", "many", "--wait")
        assert (report["arrived"]["versions"], report["here"]) == (2350, report["source"]), report
        ours, theirs = ([entry[:2] for entry in versions(s3, "many")] for s3 in (world.s3(), store.s3))
        assert ours == theirs
        assert imported(world, "slow", "--dry-run")["arrived"] == report["source"]
        assert world.say("bucket", "compare", "many", "slow/many")["same"] == 2350


@needs("weed")
def from_seaweedfs(world):
    with stores.seaweedfs(world) as store:
        add_remote(world, "seaweed", store.url, stores.KEYS)
        history(world, store.s3, "seaweed", "weed-history")
        changed_on_both_sides(world, store.s3, "seaweed", "weed-changing")
        # It lists the folder `a` before `a.txt`, and its listing of versions skips that key.
        keys = ["a.txt", *(f"a/{number:04}" for number in range(1100)), "b"]
        for bucket in ("weed-plain", "weed-versioned"):
            store.s3.create_bucket(Bucket=bucket)
            if bucket == "weed-versioned":
                store.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
            put_many(store.s3, bucket, keys)
            for flags in ([], ["--dry-run", "--delete", "--quick"]):
                report = imported(world, f"seaweed/{bucket}", *flags)
                assert (report["arrived"]["objects"], report["exceptions"]) == (len(keys), []), report
            assert [entry[0] for entry in versions(world.s3(), bucket)] == keys
