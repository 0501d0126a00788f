"""A standby site: the manual's drill behind nginx, and what crosses between two small clusters."""

import concurrent.futures
import contextlib
import itertools
import json
import os
import re
import threading
import urllib.request

import pytest

from features.calls import CUSTOMER
from features.receiver import receiver
from features.sites import connect, settled, status, works
from features.transfers import (
    LOCK,
    add_remote,
    caught_up,
    confirm,
    content,
    kill,
    new_site,
    put_large,
    restore,
    revive,
    versions,
)
from harness import ROOT
from harness.cluster import Cluster
from harness.processes import run
from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.tls import certificate
from harness.wait import until
from identity.nginx import nginx


def everything(site, keys):
    """What a user and the operator see, without `compare` or `site status`."""
    s3, seen = site.s3(keys), {"users": [user for user in site.cli("user", "list")["users"] if user["id"] != "root"]}
    for bucket in (found["Name"] for found in s3.list_buckets()["Buckets"]):
        seen[bucket] = listed = versions(s3, bucket)
        for key, version, *_ in (entry for entry in listed if entry[-1] is not None):
            got = s3.get_object(Bucket=bucket, Key=key, VersionId=version, **CUSTOMER if key == "customer" else {})
            seen[bucket, key, version] = [hash(got["Body"].read()), *map(got.get, (*LOCK, "TagCount", "Metadata"))]
    return seen


@contextlib.contextmanager
def load(s3, acknowledged):
    """Overwrites and deletes a few keys until the block ends, or the site does."""
    stop = threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
            where = {"Bucket": "data", "Key": f"k{number % 11}"}
            done = s3.delete_object(**where) if number % 5 == 0 else s3.put_object(**where, Body=os.urandom(30_000))
            acknowledged.append(done["VersionId"])

    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(write)
        try:
            wanted = len(acknowledged) + 30
            until("some writes", lambda: len(acknowledged) > wanted)
            yield
        finally:
            stop.set()


@pytest.mark.release(part="transfers")
def test_drill(ashlar, folder, free_ports):
    chain, key = certificate(folder)
    ports = {"a": free_ports(), "b": free_ports()}
    recipe = re.search(r"```nginx\n(.*?)```", (ROOT / "docs/operations/proxies.md").read_text(), re.DOTALL)[1]
    recipe = recipe.replace("/etc/ssl/s3/chain.pem", str(chain)).replace("/etc/ssl/s3/key.pem", str(key))

    @contextlib.contextmanager
    def behind_nginx(name):
        with new_site(ashlar, Cluster.settings + 's3.trusted_proxies = ["127.0.0.1/32"]\n') as site:
            text = re.sub(
                r"n(\d)\.example\.net:9000", lambda node: f"127.0.0.1:{site.nodes[int(node[1]) - 1].port}", recipe
            )
            with nginx(site, ports[name], text.replace("listen 443", f"listen 127.0.0.1:{ports[name]}")):
                yield site

    def link(a, b):
        for site, name, other in ((a, "b", b), (b, "a", a)):
            connect(site, name, other, f"https://127.0.0.1:{ports[name]}", "--ca-file", chain, "--replace")

    def fail_back(a, b):
        settled(b, a)
        assert a.cli("site", "promote")["changed"] and not a.cli("site", "promote")["changed"]
        settled(a, b)
        assert not status(b)["is_primary"]
        assert everything(a, ann) == everything(b, ann)
        assert set(acknowledged) <= {entry[1] for entry in versions(a.s3(ann), "data")}
        assert a.cli("bucket", "compare", "data", "b/data", "--read")["counts"] == {}

    with behind_nginx("b") as b:
        with behind_nginx("a") as a:
            ann, acknowledged = keys_of(a.cli("user", "create", "ann")), []
            s3 = a.s3(ann)
            s3.create_bucket(Bucket="data")
            s3.put_object(Bucket="data", Key="null", Body=b"old", Tagging="a=b", ServerSideEncryption="AES256")
            put_large(s3, "data", "customer", **CUSTOMER)
            link(a, b)
            a.refused("--noncurrent-days", "site", "add", "b")
            assert a.cli("site", "add", "b", "--yes")["versioned"] == ["data"]
            s3.create_bucket(Bucket="later", ObjectLockEnabledForBucket=True)
            s3.put_object(Bucket="later", Key="locked", **LOCK)
            settled(a, b)
            with load(s3, acknowledged):
                kill(a)
            b.cli("site", "promote")
            bob = keys_of(b.cli("user", "create", "bob"))
            b.s3(ann).create_bucket(Bucket="meanwhile")
            with load(b.s3(ann), acknowledged):
                revive(a)
            fail_back(a, b)
        b.cli("site", "promote")
        with load(b.s3(ann), acknowledged):
            assert "not verified" in status(b)["verdict"]
        with behind_nginx("a") as a:
            link(a, b)
            until("the doubt", lambda: status(b), accept=lambda found: "another cluster" in found["verdict"])
            a.refused("it is a primary", "site", "add", "b", "--yes")
            b.cli("site", "add", "a", "--yes")
            fail_back(a, b)
            assert works(a, bob)


def test_the_standby_copies_settings_and_refuses_changes(sites):
    a, b = sites
    ann, bob = (keys_of(a.cli("user", "create", name)) for name in ("ann", "bob"))
    given = keys_of(
        a.cli("service-account", "create", "--user", "ann", "--access-key", "app", "--secret-key", "its-secret")
    )
    stranger = keys_of(b.cli("user", "create", "stranger"))
    here, there = a.s3(ann), b.s3(given)
    here.create_bucket(Bucket="data", ObjectOwnership="ObjectWriter")
    rights = policy(
        ("Allow", "s3:PutObject", "data/*", {"Principal": {"AWS": "arn:aws:iam:::user/bob"}}),
        ("Deny", "s3:Replicate*", "data/*", {"Principal": "*"}),
    )
    here.put_bucket_policy(Bucket="data", Policy=rights)
    a.s3(bob).put_object(Bucket="data", Key="of bob", Body=b"x")
    here.put_object(Bucket="data", Key="second", Body=b"y")
    a.cli("bucket", "quota", "data", "--objects", "1")
    for site in sites:
        site.bucket("clash")
    a.bucket("replicated")
    a.cli("bucket", "replicate", "replicated", "--to", "b/replicated")
    caught_up(a, "replicated")

    plan = a.cli("site", "add", "b", "--dry-run")
    assert "the user stranger is deleted" in plan["overwritten"] and works(b, stranger)
    a.cli("site", "add", "b", "--yes", "--noncurrent-days", "30", "--deletes")
    assert not a.cli("site", "add", "b")["changed"]
    until(
        "the clash alone",
        lambda: [line[:30] for line in status(a)["not_covered"]],
        equals=["the bucket clash: the standby "],
    )
    assert len(versions(b.s3(), "clash")) == 1
    b.s3().delete_object(Bucket="clash", Key="a/key")
    b.s3().delete_bucket(Bucket="clash")
    a.s3(bob).put_object_acl(Bucket="data", Key="of bob", GrantRead="id=ann", GrantFullControl="id=bob")
    settled(a, b)
    assert [works(b, keys) for keys in (given, stranger, b.link, a.link)] == [True, False, False, True]
    assert versions(there, "data") == versions(here, "data")
    acls = [site.s3(bob).get_object_acl(Bucket="data", Key="of bob") for site in sites]
    assert (acls[1]["Owner"]["ID"], acls[1]["Grants"]) == ("bob", acls[0]["Grants"])
    assert there.get_bucket_policy(Bucket="data")["Policy"] == rights
    assert error(there.put_object, Bucket="data", Key="third") == "QuotaExceeded"
    assert error(there.get_bucket_replication, Bucket="data") == "ReplicationConfigurationNotFoundError"
    assert error(b.s3().get_object, Bucket="data", Key="second") == "AccessDenied"
    (rule,) = there.get_bucket_lifecycle_configuration(Bucket="data")["Rules"]
    assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}

    for words in ("user create eve", "bucket create new", "bucket quota data --objects 9", "user delete bob"):
        b.refused("on the primary site, a", *words.split())
    assert {error(call, Bucket="data") for call in (there.delete_bucket_policy, there.delete_bucket)} == {
        "InvalidBucketState"
    }
    b.refused("site remove", "remote", "remove", "a", "--force")
    here.delete_bucket_replication(Bucket="data")
    here.put_bucket_versioning(Bucket="data", VersioningConfiguration={"Status": "Enabled"})
    here.delete_object(Bucket="data", Key="second", VersionId="null")
    a.s3().delete_object(Bucket="clash", Key="a/key", VersionId="null")
    a.s3().delete_bucket(Bucket="clash")
    settled(a)
    assert (content(there, "data", "second"), error(b.s3().head_bucket, Bucket="clash")) == (None, None)
    assert error(there.get_bucket_lifecycle_configuration, Bucket="data") == "NoSuchLifecycleConfiguration"
    assert re.search(r"ashlar_site_is_primary\S* 1", urllib.request.urlopen(a.metrics_url()).read().decode())

    for site in sites:
        site.cli("site", "remove", "--yes")
    b.cli("user", "create", "eve")
    assert [found["bucket"] for found in a.cli("bucket", "replication", "status")["destinations"]] == ["replicated"]


def test_no_promotion_or_restore_undoes_a_revocation(sites):
    a, b = sites
    ann, bob, eve, dan = (keys_of(a.cli("user", "create", name)) for name in ("ann", "bob", "eve", "dan"))
    a.cli("site", "add", "b", "--yes")
    settled(a)
    session = keys_of(b.client("sts", ann).get_session_token())
    a.cli("user", "revoke-sessions", "ann")
    b.cli("user", "disable", "bob")
    until("both revocations", lambda: [works(b, session), works(a, bob), works(b, bob)], equals=[False] * 3)
    a.cli("user", "enable", "bob")
    until("the enabled user", lambda: works(b, bob))
    settled(a)

    kill(b)
    a.cli("user", "key", "delete", eve[0])
    late = keys_of(a.cli("user", "create", "late"))
    changes, found = [f"deletion of access key {eve[0]} of user eve", "creation of user late"], status(a)
    pending = [line.split("UTC  ")[1] for line in found["pending_changes"]]
    assert pending == changes
    assert "2 changes of users and settings" in found["verdict"]
    kill(a)
    revive(b)
    b.cli("site", "promote")
    revive(a)
    until("the former primary", lambda: [works(b, eve), works(a, eve), works(a, late)], equals=[False] * 3)
    assert [line.split("UTC  ")[1] for line in status(a)["discarded_changes"]] == changes

    b.cli("backup", "metadata", b.folder / "backup")
    b.cli("user", "delete", "dan")
    new = keys_of(b.cli("user", "create", "new"))
    settled(b)
    restore(b, b.folder / "backup")
    confirm(b)
    until("the revocation", lambda: works(b, dan), equals=False)
    assert "was restored" in status(a)["error"] and works(a, new)
    b.cli("site", "promote")
    settled(b)
    assert [works(a, keys) for keys in (new, dan, ann)] == [False, False, True]


def test_events_are_raised_where_a_client_has_written(sites):
    a, b = sites
    with receiver() as hook:
        arn = a.cli("target", "add", "hook", "--webhook", hook.url)["arn"]
        a.s3().create_bucket(Bucket="data")
        rules = [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*", "s3:Replication:*"]}]
        a.s3().put_bucket_notification_configuration(
            Bucket="data", NotificationConfiguration={"QueueConfigurations": rules}
        )
        assert a.cli("site", "add", "b", "--yes")["warnings"][1:] == ["not covered: the event target hook: add it on b"]
        b.cli("target", "add", "hook", "--webhook", hook.url)
        settled(a, b)
        for key, site in (("1", a), ("2", b), ("3", a)):
            site.s3().put_object(Bucket="data", Key=key)
            settled(site)
        expected = [
            (key, name) for key in "123" for name in ("ObjectCreated:Put", "Replication:OperationCompletedReplication")
        ]
        assert sorted((event["s3"]["object"]["key"], event["eventName"]) for event in hook.records(6)) == expected


def test_a_pair_needs_root_a_way_back_and_a_private_link(new_cluster):
    a, b = (new_cluster(nodes=1, drives=4) for _ in range(2))
    add_remote(a, "user", b.url(), keys_of(b.cli("user", "create", "ann")))
    add_remote(a, "open", b.url().replace("127.0.0.1", "0.0.0.0"), ROOT_KEYS)
    connect(a, "self", a)
    connect(a, "b", b)
    reasons = {"user": "Only root", "open": "https", "self": "this cluster", "b": "leads back", "typo": "no remote"}
    for remote, reason in reasons.items():
        a.refused(reason, "site", "add", remote, "--yes")
    for command in ("status", "promote"):
        a.refused("no second site", "site", command)


@pytest.mark.release(part="transfers")
def test_ansible_pairs_once_and_overwrites_nothing(sites, tmp_path):
    a, b = sites
    key, secret, _ = keys_of(b.cli("service-account", "create", "--user", "root"))
    site = {"name": "b", "url": b.url(), "access_key": key, "secret_key": secret, "standby": True}
    (tmp_path / "ashlar").symlink_to(a.program)
    play = {
        "hosts": "localhost",
        "gather_facts": False,
        "environment": {"PATH": f"{tmp_path}:{os.environ['PATH']}"},
        "vars": {"ashlar_site": site, "ashlar_admin": ["--admin", str(a.admin_socket(0)), "--json"]},
        "tasks": [{"import_tasks": str(ROOT / "ansible/roles/ashlar/tasks/second_site.yml")}],
    }
    (tmp_path / "play.yml").write_text(json.dumps([play]))

    def apply(check=True):
        printed = run("ansible-playbook", "-v", tmp_path / "play.yml", check=check).stdout
        assert secret not in printed
        return printed

    b.cli("user", "create", "stranger")
    assert re.search("stranger is deleted.* To accept that", apply(check=False))
    assert not status(a)
    b.cli("user", "delete", "stranger")
    assert "changed=1" in apply()
    settled(a)
    assert "changed=0" in apply()
    b.cli("site", "promote")
    until("the new role", lambda: status(a)["is_primary"], equals=False)
    assert "changed=0" in apply()


def test_a_primary_that_has_lost_its_secrets_does_not_overwrite_those_of_the_standby(sites):
    a, b = sites
    ann = keys_of(a.cli("user", "create", "ann"))
    a.cli("site", "add", "b", "--yes")
    settled(a)
    # The confirmation waits until the archive has all earlier changes.
    for command in ("new-key", "confirm-key"):
        a.cli("backup", command, a.folder / "recovery-key")
    kill(a)
    run(a.program, "restore", "metadata", "--from-drives", "--yes", "--config", a.nodes[0].folder / "node.toml")
    revive(a)
    confirm(a)
    a.refused("without its recovery key", "site", "promote")
    assert [works(a, ann), works(b, ann)] == [False, True]

    connect(a, "b", b, None, "--replace")
    connect(b, "a", a, None, "--replace")
    b.cli("site", "promote")
    until("the secret", lambda: works(a, ann))
