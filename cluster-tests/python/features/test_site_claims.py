"""Paired sites after deletes, undeletes, lifecycle rules and discarded changes: what each serves, and to whom."""

import functools

import pytest

from features.sites import connect, settled, status, works
from features.transfers import content, kill, revive, versions
from harness.cluster import Cluster
from harness.dev import running_dev
from harness.s3 import error, keys_of, policy
from harness.wait import until

KEY = {"Bucket": "data", "Key": "k"}


def pair(a, b, *flags):
    a.cli("site", "add", "b", "--yes", *flags)
    settled(a, b)


def erase(s3, bucket):
    for key, version, *_ in versions(s3, bucket):
        s3.delete_object(Bucket=bucket, Key=key, VersionId=version)


def test_a_current_or_locked_version_returns_to_the_site_that_lacks_it(sites):
    a, b = sites
    here, there = a.s3(), b.s3()
    here.create_bucket(Bucket="data", ObjectLockEnabledForBucket=True)
    pair(a, b)
    first, second = (here.put_object(**KEY, Body=body)["VersionId"] for body in (b"1", b"2"))
    marker = here.delete_object(**KEY)["VersionId"]
    settled(a)
    for version, served in ((marker, b"2"), (second, b"1")):
        here.delete_object(**KEY, VersionId=version)
        settled(a)
        assert content(there, "data", "k") == served
    assert there.get_object(**KEY, VersionId=second)["Body"].read() == b"2"

    there.put_object(**KEY, Body=b"3")
    settled(b)
    for site in sites:
        site.cli("site", "remove", "--yes")
    erase(there, "data")
    pair(a, b)
    assert content(there, "data", "k") == b"3"
    here.put_object_legal_hold(**KEY, VersionId=first, LegalHold={"Status": "ON"})
    settled(a)
    assert there.head_object(**KEY, VersionId=first)["ObjectLockLegalHoldStatus"] == "ON"


def test_a_bucket_that_the_primary_has_deleted_is_closed_to_others(sites):
    a, b = sites
    ann, bob = (keys_of(a.cli("user", "create", name)) for name in ("ann", "bob"))
    here = a.s3(ann)
    here.create_bucket(Bucket="data")
    here.put_object(**KEY, Body=b"x")
    readers = {"Principal": {"AWS": "arn:aws:iam:::user/bob"}}
    here.put_bucket_policy(Bucket="data", Policy=policy(("Allow", "s3:GetObject", "data/*", readers)))
    pair(a, b)
    assert content(b.s3(bob), "data", "k") == b"x"
    erase(here, "data")
    here.delete_bucket(Bucket="data")
    settled(a)
    assert [error(b.s3(keys).get_object, **KEY) for keys in (ann, bob)] == [None, "AccessDenied"]
    b.cli("site", "promote")
    until("the advice", lambda: "`ashlar site add` again" in str(status(b)["not_covered"]))
    assert error(here.get_object, **KEY) == "NoSuchBucket"
    assert "the bucket data" in b.cli("site", "add", "a", "--yes")["overwritten"][0]
    settled(b)
    assert content(a.s3(bob), "data", "k") == b"x"


def test_a_failover_frees_no_name_and_widens_no_key(sites):
    a, b = sites
    a.cli("user", "create", "ann")
    create = ["service-account", "create", "--user", "ann", "--access-key", "app", "--secret-key", "its-secret"]
    app = keys_of(a.cli(*create))
    pair(a, b)
    assert works(b, app)
    kill(b)
    a.cli("user", "create", "late")
    a.cli("service-account", "delete", "app")
    a.cli(*create, "--policy", a.file("narrow.json", policy(("Allow", "s3:GetObject", "data/*"))))
    kill(a)
    revive(b)
    assert [b.cli("site", "promote")["changed"] for _ in range(2)] == [True, False]
    revive(a)
    settled(b, a, b)
    b.refused("--restore", "user", "create", "late")
    assert [works(site, app) for site in sites] == [False, False]
    assert "user late" in str(a.cli("site", "promote")["warnings"])


def test_reports_name_what_only_one_site_has(sites):
    a, b = sites
    a.cli("user", "create", "ann")
    a.s3().create_bucket(Bucket="data")
    pair(a, b)
    for job in ("site", "replication"):
        a.cli("jobs", "pause", job)
    a.restart(0)
    settled(a, b)
    b.cli("user", "disable", "ann")
    assert "1 change of users" in status(b)["verdict"]
    a.s3().put_object(**KEY)
    assert "would lose 1 version" in str(b.cli("site", "promote")["warnings"])


def test_deletes_at_a_remote_need_the_administrator(sites):
    a, _ = sites
    s3 = a.s3(keys_of(a.cli("user", "create", "ann")))
    s3.create_bucket(Bucket="data")
    a.cli("bucket", "replicate", "data", "--to", "b/data")
    rules = {
        "Bucket": "data",
        "ReplicationConfiguration": s3.get_bucket_replication(Bucket="data")["ReplicationConfiguration"],
    }

    def with_deletes(params, **_):
        params["body"] = params["body"].replace(
            b"</Rule>", b"<DeleteReplication><Status>Enabled</Status></DeleteReplication></Rule>"
        )

    s3.meta.events.register_first("before-call.s3.PutBucketReplication", with_deletes)
    with pytest.raises(s3.exceptions.ClientError, match="--to b/data --deletes"):
        s3.put_bucket_replication(**rules)
    a.cli("remote", "allow", "data", "--to", "b/data", "--deletes")
    s3.put_bucket_replication(**rules)


def test_a_standby_applies_no_withdrawn_lifecycle_rule(ashlar, folder, resources):
    def start(name):
        (folder / name).mkdir()
        site = resources.enter_context(running_dev(ashlar, folder / name, "--lifecycle-day", "2s"))
        site.folder, site.secrets, site.file = folder / name, [], functools.partial(Cluster.file, site)
        return site

    def job(name):
        return str([found for found in b.cli("jobs")["jobs"] if found["name"] == name])

    a, b = start("a"), start("b")
    connect(a, "b", b)
    connect(b, "a", a)
    here, there = a.s3(), b.s3()
    here.create_bucket(Bucket="data")
    rules = {"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}]}
    here.put_bucket_lifecycle_configuration(Bucket="data", LifecycleConfiguration=rules)
    pair(a, b, "--deletes")
    here.put_object(**KEY, Body=b"x")
    until("both markers", lambda: [len(versions(s3, "data")) for s3 in (here, there)], equals=[2, 2])
    b.cli("jobs", "pause", "site")
    until("the pause", lambda: job("site"), accept=lambda found: "'paused'" in found)
    here.delete_bucket_lifecycle(Bucket="data")
    # Each site has a marker of its own.
    here.delete_object(**KEY, VersionId=versions(here, "data")[1][1])
    until("the waiting rule", lambda: job("lifecycle"), accept=lambda found: "its rules wait" in found)
    assert content(there, "data", "k") == b"x"
