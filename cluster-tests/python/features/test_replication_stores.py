"""Replication with deletes by version id to stores that treat keys, markers, locks and listings in their own ways."""

import datetime
import itertools
import json
import re

import pytest

from features.relay import Relay
from features.transfers import add_remote, caught_up, content, put_many, state, tags, versions
from harness.cluster import Cluster
from harness.s3 import ROOT_KEYS
from harness.stores import STORE_KEYS
from harness.wait import until

NUMBERS = itertools.count()
STORES = ["minio", pytest.param("seaweedfs", marks=pytest.mark.release(part="transfers"))]
TAGS = [{"Key": "a", "Value": "b"}]


class Link:
    """A bucket with object lock that is replicated through a relay."""

    def __init__(self, site, relay, there, kind):
        self.site, self.relay, self.here, self.there = site, relay, site.s3(), there
        self.bucket = f"link-{next(NUMBERS)}"
        self.copy = f"{self.bucket}-copy"
        add_remote(site, self.bucket, relay.url, ROOT_KEYS if kind == "ashlar" else STORE_KEYS, "--kind", kind)
        self.here.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        site.cli("bucket", "replicate", self.bucket, "--to", f"{self.bucket}/{self.copy}", "--deletes")

    def put(self, key, body=b"x", **options):
        return self.here.put_object(Bucket=self.bucket, Key=key, Body=body, **options)["VersionId"]

    def delete(self, key, **options):
        return self.here.delete_object(Bucket=self.bucket, Key=key, **options)["VersionId"]

    def tag(self, key):
        self.here.put_object_tagging(Bucket=self.bucket, Key=key, Tagging={"TagSet": TAGS})

    def hold(self, key, status):
        self.here.put_object_legal_hold(Bucket=self.bucket, Key=key, LegalHold={"Status": status})

    def retain(self, key, new):
        self.here.put_object_retention(Bucket=self.bucket, Key=key, Retention=new, BypassGovernanceRetention=True)

    def lock(self, key):
        head = self.there.head_object(Bucket=self.copy, Key=key)
        return {name.removeprefix("ObjectLock"): value for name, value in head.items() if "Lock" in name and value}

    def read(self, *keys):
        """What the destination serves once nothing is pending."""
        caught_up(self.site, self.bucket)
        return [content(self.there, self.copy, key) for key in keys]

    def fails(self, count):
        def is_reached(found):
            return found["pending"] == found["failed"] == count

        until("the failures", lambda: state(self.site, self.bucket), accept=is_reached)

    def heal(self):
        self.relay.before = lambda *_: None
        self.site.run("bucket", "replication", "resend", self.bucket)

    def compare(self, *flags):
        done = self.site.run("bucket", "compare", self.bucket, f"{self.bucket}/{self.copy}", *flags)
        assert done.stdout, done
        return json.loads(done.stdout)["counts"]


@pytest.fixture(scope="module")
def site(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as site:
        yield site


@pytest.fixture
def link_to(site, resources, request):
    def link_to(name, kind=None):
        store = None if name == "ashlar" else request.getfixturevalue(name)
        url, there = (store.url, store.s3) if store else (site.url(), site.s3())
        link = Link(site, resources.enter_context(Relay(url)), there, kind or name.replace("seaweedfs", "s3"))
        resources.callback(site.cli, "bucket", "replication", "remove", link.bucket, "--force")
        return link

    return link_to


def retention(mode, year):
    return {"Mode": mode, "RetainUntilDate": datetime.datetime(year, 1, 1, tzinfo=datetime.UTC)}


@pytest.mark.parametrize("store", STORES)
def test_no_key_replaces_another(link_to, store):
    link = link_to(store)
    for key in ("y", "back/slash"):
        link.put(key, b"right")
    link.read()
    refused_by_one = ("back\\slash", "folder__XLDIR__")
    odd = {key: link.put(key) for key in ("dots/../y", f"../{link.copy}/dots", "dots\\..\\y", "/y", *refused_by_one)}
    link.fails(5)
    assert [content(link.there, link.copy, key) for key in ("y", "back/slash")] == [b"right"] * 2
    assert list(link.compare("--read")) == ["pending"]
    for key, version in odd.items():
        link.delete(key, VersionId=version)
    assert link.read("y", "back/slash") == [b"right"] * 2
    assert [path for _, path in link.relay.seen if "dots" in path] == []


def test_a_late_version_stays_below_its_marker_at_minio(link_to):
    link = link_to("minio")
    link.put("k")
    link.delete("k")
    link.relay.before = lambda _, __, body: 403 if body == b"secret" else None
    link.put("k", b"secret")
    link.fails(1)
    replies = itertools.count()
    link.relay.loses = lambda method, _: method == "DELETE" and next(replies) == 0
    link.delete("k")
    link.fails(1)
    link.heal()
    assert (link.read("k"), link.compare()) == ([None], {})


@pytest.mark.parametrize("kind", ["minio", "s3"])
def test_deleting_a_marker_has_the_same_effect_at_minio(link_to, kind):
    link, keys = link_to("minio", kind), ("twice", "absent", "folder/")
    link.put("twice")
    link.put("folder/", b"")
    markers = {key: link.delete(key) for key in keys}
    second = link.delete("twice")
    link.put("absent")
    assert link.read(*keys) == [None, b"x", None]
    for key, marker in markers.items():
        link.delete(key, VersionId=marker)
    assert link.read(*keys) == [None, b"x", b""]
    link.delete("twice", VersionId=second)
    assert link.read("twice") == [b"x"]


@pytest.mark.parametrize("store", ["ashlar", "minio"])
def test_the_copy_of_a_repair_follows_its_version(link_to, store):
    link = link_to(store)
    ids = {key: link.put(key) for key in ("deleted", "changed")}
    link.read()
    for key in ids:
        link.there.put_object_tagging(Bucket=link.copy, Key=key, Tagging={"TagSet": [{"Key": "z", "Value": "z"}]})
    assert link.compare("--repair", "--yes") == {"differs": 2}
    link.read()
    assert len(versions(link.there, link.copy)) == 4
    link.delete("deleted", VersionId=ids["deleted"])
    link.tag("changed")
    link.hold("changed", "ON")
    assert link.read(*ids) == [None, b"x"]
    assert (tags(link.there, link.copy, "changed"), link.lock("changed")) == (TAGS, {"LegalHoldStatus": "ON"})
    assert link.compare() == {"only-there": 1}


@pytest.mark.parametrize("store", STORES)
def test_changes_of_locks_cross(link_to, store):
    link = link_to(store)
    governed = {f"ObjectLock{name}": value for name, value in retention("GOVERNANCE", 2090).items()}
    changes = {"stricter": retention("COMPLIANCE", 2091), "shorter": retention("GOVERNANCE", 2080), "removed": {}}
    ids = {key: link.put(key, **governed) for key in (*changes, "bypassed")}
    ids |= {key: link.put(key, ObjectLockLegalHoldStatus="ON") for key in ("lifted", "held there")}
    link.hold("held there", "OFF")
    link.read()
    link.there.put_object_legal_hold(Bucket=link.copy, Key="held there", LegalHold={"Status": "ON"})
    link.relay.before = lambda *_: 503
    link.hold("lifted", "OFF")
    deleted = ("bypassed", "lifted", "held there")
    for key in deleted:
        link.delete(key, VersionId=ids[key], BypassGovernanceRetention=key == "bypassed")
    link.heal()
    assert link.read(*deleted) == [None, None, b"x"]
    for key, new in changes.items():
        link.retain(key, new)
        link.hold(key, "ON")
    # SeaweedFS cannot remove a retention.
    stays = {"removed": retention("GOVERNANCE", 2090)} if store == "seaweedfs" else {}
    link.fails(len(stays))
    expected = [new | {"LegalHoldStatus": "ON"} for new in (changes | stays).values()]
    until("the locks", lambda: list(map(link.lock, changes)), equals=expected)


def test_a_change_counts_when_the_store_shows_it(link_to):
    link = link_to("minio")
    put_many(link.here, link.bucket, ("tag", "hold", "retention", "refused"))
    link.read()

    def misbehave(method, path, _):
        if method == "PUT" and "refused?legal-hold" not in path:
            return 403 if "refused" in path else 200
        return None

    link.relay.before = misbehave
    link.tag("tag")
    for key in ("retention", "refused"):
        link.retain(key, retention("GOVERNANCE", 2090))
    for key in ("hold", "refused"):
        link.hold(key, "ON")
    link.fails(4)
    link.site.cli("bucket", "replication", "resend", link.bucket)
    until("the hold", lambda: link.lock("refused"), equals={"LegalHoldStatus": "ON"})
    link.fails(4)
    link.heal()
    link.read()
    assert link.compare() == {}


def test_a_backlog_keeps_its_order_when_the_kind_becomes_minio(link_to):
    link = link_to("minio", "s3")
    link.relay.before = lambda method, *_: 403 if method == "PUT" else None
    for key, body in (("k", b"old"), ("k", b"new"), ("deleted", b"old")):
        link.put(key, body)
    link.delete("deleted")
    link.fails(4)
    link.relay.before = lambda method, _, body: 403 if body == b"new" or method == "DELETE" else None
    link.site.cli("bucket", "replication", "resend", link.bucket)
    link.fails(2)
    add_remote(link.site, link.bucket, link.relay.url, STORE_KEYS, "--kind", "minio", "--replace")
    link.heal()
    assert (link.read("k", "deleted"), link.compare()) == ([b"new", None], {})


@pytest.mark.parametrize("store", STORES)
def test_compare_asks_for_versions_that_a_listing_leaves_out(link_to, store):
    link = link_to(store)
    for key in ("kept", "kept", "marked", "gone", "hidden"):
        link.put(key)
    link.delete("marked")
    link.read()
    assert {method for method, path in link.relay.seen if "kept" in path} == {"PUT"}
    link.there.delete_object(Bucket=link.copy, Key="gone", VersionId=versions(link.there, link.copy)[0][1])
    link.there.delete_object(Bucket=link.copy, Key="hidden")
    entries = re.compile(rb"<(Version|DeleteMarker)>.*?</\1>")
    link.relay.rewrites = lambda path, status, data: "max-keys=50" in path and (status, entries.sub(b"", data))
    assert link.compare("--read") == {"deleted-there": 1, "current": 1}


def test_throttled_versions_wait_and_block_nothing(link_to):
    link = link_to("minio")
    link.relay.before = lambda _, path, __: 429 if "/slow" in path else None
    put_many(link.here, link.bucket, [f"slow{number}" for number in range(20)])
    link.put("other")
    until("three attempts", lambda: sum(method == "PUT" and "/slow0" in path for method, path in link.relay.seen) > 2)
    until("the other", lambda: [state(link.site, link.bucket)[name] for name in ("pending", "failed")], equals=[20, 0])
    link.relay.before = lambda *_: None
    assert (link.read("other"), link.compare()) == ([b"x"], {})
