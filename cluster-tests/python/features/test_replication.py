"""Replication between buckets, to a second cluster of three nodes, to MinIO and to SeaweedFS."""

import datetime
import os
import time
import urllib.request

import pytest

from features.calls import CUSTOMER
from features.transfers import LOCK, PARTS_OF_LARGE, add_remote, caught_up, new_site, put_large, tags, versions
from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.stores import STORE_KEYS
from harness.tls import certificate
from harness.wait import until


def fill(s3, bucket):
    for body in (b"", b"one", os.urandom(300_000)):
        s3.put_object(Bucket=bucket, Key="a b+é/../k", Body=body, Metadata={"color": "red"}, Tagging="a=b%20c")
    put_large(s3, bucket, "large")
    s3.put_object(Bucket=bucket, Key="gone", Body=b"x")
    s3.delete_object(Bucket=bucket, Key="gone")


def test_local_replication(cluster):
    user = keys_of(cluster.cli("user", "create", "copier"))
    s3, enabled = cluster.s3(user), {"Status": "Enabled"}
    until("the key", lambda: error(s3.create_bucket, Bucket="from"), equals=None)
    s3.create_bucket(Bucket="into")
    cluster.s3().create_bucket(Bucket="foreign")

    def configure(to):
        rule = enabled | {"Priority": 1, "Filter": {"Prefix": "a"}, "DeleteMarkerReplication": enabled}
        rules = [rule | {"Destination": {"Bucket": f"arn:aws:s3:::{to}"}}]
        return error(s3.put_bucket_replication, Bucket="from", ReplicationConfiguration={"Role": "", "Rules": rules})

    assert configure("into") == "InvalidRequest"
    for client, bucket in ((s3, "from"), (s3, "into"), (cluster.s3(), "foreign")):
        client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=enabled)
    assert [configure(to) for to in ("foreign", "absent", "from", "into")] == ["InvalidRequest"] * 3 + [None]
    assert s3.get_bucket_replication(Bucket="from")["ReplicationConfiguration"]["Rules"][0]["Filter"] == {"Prefix": "a"}
    suspended = {"Status": "Suspended"}
    assert error(s3.put_bucket_versioning, Bucket="from", VersioningConfiguration=suspended) == "InvalidBucketState"
    fill(s3, "from")
    caught_up(cluster, "from")
    assert versions(s3, "into") == versions(s3, "from")[:3]
    where = {"Key": "a b+é/../k"}
    assert [s3.head_object(Bucket=bucket, **where)["ReplicationStatus"] for bucket in ("from", "into")] == [
        "COMPLETED",
        "REPLICA",
    ]

    rights = policy(("Allow", "s3:*", "*"), ("Deny", "s3:ReplicateObject", "into/a2"))
    cluster.cli("policy", "put", "copy", cluster.file("copy.json", rights))
    cluster.cli("policy", "attach", "copy", "--user", "copier")
    s3.put_object(Bucket="from", Key="a2")
    until("the failure", lambda: s3.head_object(Bucket="from", Key="a2")["ReplicationStatus"], equals="FAILED")
    (failure,) = cluster.cli("bucket", "replication", "status", "from")["destinations"][0]["failures"]
    assert failure["key"] == "a2" and "s3:ReplicateObject" in failure["detail"]
    s3.delete_bucket_replication(Bucket="from")
    assert error(s3.get_bucket_replication, Bucket="from") == "ReplicationConfigurationNotFoundError"
    until(
        "the row to go",
        lambda: s3.head_object(Bucket="from", Key="a2"),
        accept=lambda found: "ReplicationStatus" not in found,
    )
    assert len(versions(s3, "into")) == 3


def test_two_sites(ashlar, cluster):
    """Sets up both directions, loses one site, writes on both, and repairs a deleted replica."""
    with new_site(ashlar) as site:
        here, there = cluster.s3(), site.s3()

        def both_sides():
            return versions(here, "both"), versions(there, "both")

        here.create_bucket(Bucket="both", ObjectLockEnabledForBucket=True)
        fill(here, "both")
        assert add_remote(cluster, "site", site.url())["kind"] == "ashlar"
        add_remote(site, "home", cluster.url())
        cluster.cli("bucket", "replicate", "both", "--to", "site/both")
        caught_up(cluster, "both")
        early = [{"Key": "before", "Value": "the way back"}]
        there.put_object_tagging(Bucket="both", Key="large", Tagging={"TagSet": early})
        site.cli("bucket", "replicate", "both", "--to", "home/both")
        until("the tags of a replica", lambda: tags(here, "both", "large"), equals=early)
        assert not cluster.cli("bucket", "replicate", "both", "--to", "site/both")["changed"]
        caught_up(cluster, "both")
        assert versions(there, "both") == versions(here, "both")
        assert there.get_object(Bucket="both", Key="large", PartNumber=2)["Body"].read() == PARTS_OF_LARGE[1]

        put_large(there, "both", "secret", **CUSTOMER)
        there.put_object(Bucket="both", Key="small secret", Body=b"text", **CUSTOMER)
        site.cli("bucket", "replicate", "both", "--to", "copy")
        until("the copies", lambda: error(there.head_object, Bucket="copy", Key="secret", **CUSTOMER), equals=None)
        assert there.get_object(Bucket="copy", Key="secret", **CUSTOMER)["Body"].read() == b"".join(PARTS_OF_LARGE)

        for node in site.nodes:
            node.process.kill()
        before = datetime.datetime.now(datetime.UTC)
        here.put_object(Bucket="both", Key="contested", Body=b"first")
        written = datetime.datetime.now(datetime.UTC)
        until_then = before.replace(microsecond=0) + datetime.timedelta(days=1)
        retention = {"Mode": "COMPLIANCE", "RetainUntilDate": until_then}
        here.put_object_retention(Bucket="both", Key="large", Retention=retention)
        here.put_object_tagging(Bucket="both", Key="large", Tagging={"TagSet": [{"Key": "new", "Value": "tag"}]})
        (down,) = cluster.cli("bucket", "replication", "status", "both")["destinations"]
        assert (down["pending"], down["failed"]) == (2, 0) and "cannot connect" in down["error"]
        assert down["recovery_point_ms"] <= written.timestamp() * 1000
        cluster.cli("jobs", "pause", "replication")
        for node in site.nodes:
            site.restart(node.number)
        until("the site", lambda: error(there.put_object, Bucket="both", Key="contested", Body=b"second"), equals=None)
        cluster.cli("jobs", "resume", "replication")
        until("equal sides", both_sides, accept=lambda sides: sides[0] == sides[1])
        caught_up(cluster, "both")
        assert [s3.get_object(Bucket="both", Key="contested")["Body"].read() for s3 in (here, there)] == [b"second"] * 2
        assert there.get_object_retention(Bucket="both", Key="large")["Retention"] == retention
        assert tags(there, "both", "large") == [{"Key": "new", "Value": "tag"}]

        compare = ("bucket", "compare", "both", "site/both")
        assert cluster.cli(*compare, "--read")["counts"] == {}
        oldest = versions(there, "both")[2]
        there.delete_object(Bucket="both", Key=oldest[0], VersionId=oldest[1])
        cluster.refused("--resend-deleted", *compare, "--repair", "--yes")
        assert cluster.cli(*compare, "--repair", "--resend-deleted", "--yes")["queued"] == 1
        until("the repair", both_sides, accept=lambda sides: sides[0] == sides[1])
        cluster.refused("--force", "remote", "remove", "site")
        cluster.cli("bucket", "replication", "remove", "both", "--force")
        cluster.cli("remote", "remove", "site")


def test_failover(ashlar, folder):
    """One bucket with encrypted objects: site A is destroyed, B takes over, and a new A is filled over TLS."""
    options = {"store": {"ServerSideEncryption": "AES256"}, "customer": CUSTOMER}

    def check(s3):
        assert s3.get_object(Bucket="data", Key="store")["ServerSideEncryption"] == "AES256"
        assert s3.get_object(Bucket="data", Key="store")["Body"].read() == b"store" * 9000
        assert s3.get_object(Bucket="data", Key="customer", **CUSTOMER)["Body"].read() == b"customer" * 9000
        assert s3.get_object(Bucket="data", Key="parts", **CUSTOMER)["Body"].read() == b"".join(PARTS_OF_LARGE)

    with new_site(ashlar) as b:
        with new_site(ashlar) as a:
            a.s3().create_bucket(Bucket="data")
            for one, other in ((a, b), (b, a)):
                add_remote(one, "other", other.url())
                one.cli("bucket", "replicate", "data", "--to", "other/data")
            for key, encryption in options.items():
                a.s3().put_object(Bucket="data", Key=key, Body=key.encode() * 9000, **encryption)
            put_large(a.s3(), "data", "parts", **CUSTOMER)
            caught_up(a, "data")
        check(b.s3())
        b.s3().put_object(Bucket="data", Key="during the outage", Body=b"new")
        pages = [f"http://127.0.0.1:{node.port + 2}/metrics" for node in b.nodes]

        def pending():
            lines = [line for page in pages for line in urllib.request.urlopen(page).read().decode().splitlines()]
            return [line.split()[-1] for line in lines if line.startswith("ashlar_replication_pending_versions")]

        until("the metric", pending, accept=lambda found: "1" in found)
        with new_site(ashlar) as a:
            chain, key = certificate(folder)
            a.restart(1, f's3.tls_cert = "{chain}"\ns3.tls_key = "{key}"\n')
            url = a.url(1).replace("http", "https")
            until("the node", lambda: error(a.s3(url=url, verify=str(chain)).list_buckets), equals=None)
            add_remote(b, "other", url, ROOT_KEYS, "--replace", "--ca-file", chain, "--bandwidth", "6MiB")
            compare, began = ("bucket", "compare", "data", "other/data"), time.monotonic()
            b.cli("bucket", "replicate", "data", "--to", "other/data")
            caught_up(b, "data")
            assert time.monotonic() - began > 2.5, "5 MiB at one node's share of the bandwidth"
            assert b.cli(*compare, "--read")["same"] == 4
            assert versions(a.s3(), "data") == versions(b.s3(), "data")
            check(a.s3())


def test_locks_only_grow(cluster):
    """A source without the rights to weaken a lock cannot unlock the backup."""
    s3, where = cluster.s3(), {"Bucket": "vault", "Key": "k"}
    for bucket in ("vault", "backup"):
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    keys = keys_of(cluster.cli("user", "create", "sender"))
    cluster.cli("policy", "put", "send", cluster.file("send.json", policy(("Allow", "s3:ReplicateObject", "backup/*"))))
    cluster.cli("policy", "attach", "send", "--user", "sender")
    add_remote(cluster, "limited", cluster.url(), keys)
    cluster.cli("bucket", "replicate", "vault", "--to", "limited/backup")
    s3.put_object(**where, **LOCK)
    caught_up(cluster, "vault")
    s3.put_object_legal_hold(**where, LegalHold={"Status": "OFF"})
    s3.put_object_retention(**where, Retention={}, BypassGovernanceRetention=True)
    caught_up(cluster, "vault")
    assert s3.head_object(Bucket="backup", Key="k").items() >= LOCK.items()
    cluster.cli("bucket", "replication", "remove", "vault")


def to_store(cluster, store, name, kept, *flags):
    """`kept`: the fields of `versions` that the store keeps."""
    here, there = cluster.s3(), store.s3
    add_remote(cluster, name, store.url, STORE_KEYS, *flags)
    here.create_bucket(Bucket=name)
    for body in (b"before versioning", b"null version"):
        here.put_object(Bucket=name, Key="key", Body=body)
    cluster.cli("bucket", "replicate", name, "--to", f"{name}/{name}")
    for number in range(5):
        here.put_object(Bucket=name, Key="key", Body=b"x" * number, Tagging="a=b%20c")
    put_large(here, name, "large +é")
    caught_up(cluster, name, 60)
    here.put_object_tagging(Bucket=name, Key="large +é", Tagging={"TagSet": [{"Key": "new", "Value": "tag"}]})
    here.delete_object(Bucket=name, Key="key")
    caught_up(cluster, name)
    assert tags(there, name, "large +é") == [{"Key": "new", "Value": "tag"}]
    ours, theirs = ([[entry[at] for at in kept] for entry in versions(s3, name)] for s3 in (here, there))
    assert theirs == ours
    compared = cluster.cli("bucket", "compare", name, f"{name}/{name}", "--read")
    assert (compared["same"], compared["read"], compared["counts"]) == (8, 7, {})
    cluster.cli("bucket", "replication", "remove", name)

    locked = f"{name}-locked"
    here.create_bucket(Bucket=locked, ObjectLockEnabledForBucket=True)
    here.put_object(Bucket=locked, Key="k", Body=b"x", **LOCK)
    cluster.cli("bucket", "replicate", locked, "--to", f"{name}/{locked}")
    caught_up(cluster, locked)
    assert there.head_object(Bucket=locked, Key="k").items() >= LOCK.items()
    cluster.cli("bucket", "replication", "remove", locked)


def test_to_minio(minio, cluster):
    """As MinIO, and as any S3 store."""
    to_store(cluster, minio, "exact", (0, 2, 3, 4, 5))
    to_store(cluster, minio, "plain", (0, 3, 4, 5), "--kind", "s3")


@pytest.mark.release(part="transfers")
def test_to_seaweedfs(seaweedfs, cluster):
    to_store(cluster, seaweedfs, "weed", (0, 3, 4, 5))
