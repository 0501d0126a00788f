"""Paired sites after deletes, undeletes, lifecycle rules and discarded changes: what each serves, and to whom."""

import functools

import pytest

from features.sites import connect, settled, status, works
from features.transfers import add_remote, caught_up, confirm, content, kill, restore, revive, state, versions
from harness.cluster import Cluster
from harness.dev import running_dev
from harness.metrics import metric
from harness.s3 import error, keys_of, policy
from harness.wait import until

FREED = "ashlar_datapath_garbage_rows_total"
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


def test_an_undelete_hides_no_write_that_was_on_its_way(sites):
    a, b = sites
    here, there = a.s3(), b.s3()
    here.create_bucket(Bucket="data")
    pair(a, b)
    here.put_object(**KEY, Body=b"old")
    marker = here.delete_object(**KEY)["VersionId"]
    settled(a)
    b.cli("jobs", "pause", "replication")
    b.restart(0)
    settled(b)
    for body in (b"new", b"newer"):
        there.put_object(**KEY, Body=body)
    here.delete_object(**KEY, VersionId=marker)
    settled(a)
    assert content(there, "data", "k") == b"old"
    b.cli("jobs", "resume", "replication")
    settled(b, a)
    assert [content(s3, "data", "k") for s3 in (here, there)] == [b"newer"] * 2
    there.delete_object(**KEY, VersionId=marker)
    b.cli("bucket", "compare", "data", "a/data")


@pytest.mark.release(part="transfers")
def test_versions_that_a_restore_brings_back_are_named(sites):
    a, b = sites
    here, there = a.s3(), b.s3()
    here.create_bucket(Bucket="data")
    pair(a, b, "--deletes")
    writers = {"kept": here, "ours": here, "theirs": there}
    ids = {key: s3.put_object(Bucket="data", Key=key, Body=b"x")["VersionId"] for key, s3 in writers.items()}
    marker = {"Bucket": "data", "Key": "theirs"}
    marker["VersionId"] = there.delete_object(**marker)["VersionId"]
    settled(a, b)
    kill(a)
    there.put_object_tagging(Bucket="data", Key="ours", Tagging={"TagSet": [{"Key": "is", "Value": "pending"}]})
    b.cli("backup", "metadata", b.folder / "backup")
    revive(a)
    settled(b)
    for key in ("ours", "theirs"):
        here.delete_object(Bucket="data", Key=key, VersionId=ids[key])
    here.delete_object(**marker)
    settled(a)
    restore(b, b.folder / "backup")
    confirm(b)
    for skipped in (["ours", "theirs", "theirs"], ["ours", "theirs"]):
        settled(b, verdict="you would lose what is not covered")
        assert sorted(found["key"] for found in state(b, "data")["skipped_versions"]) == skipped
        assert [key for key, *_ in versions(here, "data")] == ["kept"]
        there.delete_object(**marker)
    b.cli("bucket", "replication", "resend", "data", "ours", ids["ours"])
    there.delete_object(Bucket="data", Key="theirs", VersionId=ids["theirs"])
    settled(b, a)
    assert [[key for key, *_ in versions(s3, "data")] for s3 in (here, there)] == [["kept", "ours"]] * 2


def test_no_delete_crosses_once_the_option_is_off(sites):
    a, b = sites
    a.s3().create_bucket(Bucket="data")
    pair(a, b, "--deletes")
    version = a.s3().put_object(**KEY, Body=b"x")["VersionId"]
    a.cli("jobs", "pause", "site")
    a.restart(0)
    settled(a)
    a.cli("site", "add", "b", "--yes", "--deletes=false")
    a.s3().delete_object(**KEY, VersionId=version)
    caught_up(a, "data")
    assert content(b.s3(), "data", "k") == b"x"


@pytest.mark.release(part="transfers")
def test_an_unreadable_copy_is_not_covered(sites):
    a, b = sites
    here, there, body = a.s3(), b.s3(), bytes(1 << 20)
    here.create_bucket(Bucket="data")
    pair(a, b)
    version = here.put_object(**KEY, Body=body)["VersionId"]
    settled(a)
    b.cli("backup", "metadata", b.folder / "backup")
    b.cli("cluster", "set", "read-grace", "1s", "--force")
    there.delete_object(**KEY, VersionId=version)
    until("the garbage collection", lambda: b.cli("jobs", "run", "gc") and metric(b.metrics_url(), FREED), interval=1)
    restore(b, b.folder / "backup")
    confirm(b)
    settled(a, verdict="you would lose what is not covered")
    assert status(a)["not_covered"] == ["objects that b cannot read: see `ashlar status` there"]
    here.copy_object(**KEY, CopySource=KEY | {"VersionId": version})
    caught_up(a, "data")
    there.delete_object(**KEY, VersionId=version)
    settled(a)
    assert content(there, "data", "k") == body


def test_a_bucket_is_not_compared_with_itself(new_cluster):
    site = new_cluster(nodes=1, drives=4)
    site.bucket("data")
    add_remote(site, "self", site.url())
    for to in ("data", "self/data"):
        site.refused("this very bucket", "bucket", "compare", "data", to)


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


def test_each_site_has_its_own_folder_in_the_audit_bucket(sites):
    a, b = sites
    a.s3().create_bucket(Bucket="audit")
    pair(a, b)
    for site in sites:
        site.cli("cluster", "set", "audit-bucket", "audit")

    def folders():
        for site in sites:
            site.cli("jobs", "run", "audit-copy")
        return {key.rpartition("/")[0] for key, *_ in versions(a.s3(), "audit")}

    until("two folders", lambda: len(folders()), equals=2, interval=1)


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
