"""This build goes on with the work that a released build has left in its frozen stores.

`cluster-tests/released/features.py` makes the images. The story `released_stores_open` checks what all images share.
"""

import hashlib
import json
import tarfile

import pytest
from features.receiver import by_key, receiver
from harness.cluster import Cluster
from harness.processes import run
from harness.releases import RELEASES
from harness.s3 import ROOT_KEYS, error

from upgrades.level5 import name_and_version
from upgrades.mixed import MixedCluster

# Those of the root user of every image.
IMAGE_KEYS = ("AKDEVSTORY2345672345", "onlyThisStoryKnowsTheSecretOfItsCluster0", None)


def told(data):
    return {"len": len(data), "sha256": hashlib.sha256(data).hexdigest()}


class Image(MixedCluster):
    """The nodes of an image as servers. Unlike `ashlar dev`, they keep its feature level."""

    def __init__(self, ashlar, release, name):
        manifest = json.loads((RELEASES / release / f"{name}.json").read_text())
        super().__init__(ashlar, release, nodes=manifest["nodes"])
        self.objects = manifest["objects"]
        self.state = json.loads((RELEASES / release / "state" / f"{name}.json").read_text())
        with tarfile.open(RELEASES / release / f"{name}.tar.gz") as image:
            image.extractall(self.folder, filter="data")
        for node in range(self.size):
            folder = (self.folder / f"node-{node + 1}").rename(self.folder / str(node))
            self.drives = len(list(folder.glob("drive-*")))
            for drive in range(self.drives):
                (folder / f"drive-{drive + 1}").rename(folder / f"drive{drive}")
        peers = [f"127.0.0.1:{self.port + 3 * node + 1}" for node in range(self.size)]
        self.common_settings += f"rpc_peers = {json.dumps(peers)}\n"

    def form(self, nodes):
        for node in range(nodes):
            self.start(node)
        self.settle()

    def s3(self, keys=IMAGE_KEYS, node=0, **options):
        return super().s3(keys, node, **options)

    def put(self, bucket, key, length=20_000, node=0):
        data = (key.encode() * length)[:length]
        self.objects[bucket][key] = told(data)
        return self.s3(node=node).put_object(Bucket=bucket, Key=key, Body=data)

    def check_objects(self):
        """Through every node. Pages of three keys also end inside of the ranges of a split bucket."""
        for node in self.running():
            s3 = self.s3(node=node)
            for bucket, objects in self.objects.items():
                pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 3})
                assert [found["Key"] for page in pages for found in page["Contents"]] == sorted(objects)
                assert {key: told(s3.get_object(Bucket=bucket, Key=key)["Body"].read()) for key in objects} == objects


def opens(name):
    """Gives a test the fixture `image`, once for each release that has this image."""
    releases = sorted(path.parents[1].name for path in RELEASES.glob(f"*/state/{name}.json"))
    assert releases, f"no release has the image {name}"
    return pytest.mark.parametrize("image", [(release, name) for release in releases], ids=releases, indirect=True)


@pytest.fixture
def image(request, ashlar, resources):
    return resources.enter_context(Image(ashlar, *request.param))


@opens("split")
def test_a_split_bucket_serves_all_ranges_and_a_paused_split_ends(image):
    def layout(bucket):
        return image.cli("bucket", "info", bucket)["layout"]

    starts = image.state["starts"]
    ranges = [(found["start"], found["group"]) for found in layout("plain")["ranges"]]
    assert ranges == list(zip(starts, image.state["groups"], strict=True))
    image.check_objects()

    assert layout("splitting")["moves_left"] > 0
    image.cli("jobs", "resume", "bucket-split")
    moved = image.wait("the split", lambda: layout("splitting"), accept=lambda found: not found["moves_left"])
    assert [found["start"] for found in moved["ranges"]] == starts

    for bucket, objects in image.objects.items():
        for number, start in enumerate(starts):
            first = start or "a"
            image.put(bucket, f"{first}/new", node=number % image.size)
            image.put(bucket, f"{first}/0", node=number % image.size)
            image.s3().delete_object(Bucket=bucket, Key=f"{first}/1")
            del objects[f"{first}/1"]
    image.check_objects()
    image.check_sound()


@opens("restriping")
def test_a_restriping_ends(image):
    def slots(keys):
        return {len(chunk["slots"]) for key in keys for chunk in image.cli("explain", "plain", key)["chunks"]}

    assert slots(image.state["left"]) == {image.state["old_slots"]}
    assert image.cli("status")["restripe"]
    image.check_objects()

    image.cli("jobs", "resume", "restripe")
    image.wait("the old profile to be retired", lambda: image.cli("status")["restripe"], accept=lambda left: not left)
    assert slots(image.objects["plain"]) == {image.state["new_slots"]}
    image.check_objects()
    image.check_sound()


@pytest.mark.parametrize("release", sorted(path.parents[1].name for path in RELEASES.glob("*/state/restriping.json")))
def test_a_drive_index_is_read_from_its_runs_and_the_log_after_them(ashlar, folder, release):
    with tarfile.open(RELEASES / release / "restriping.tar.gz") as image:
        image.extractall(folder, filter="data")
    drive = folder / "node-1/drive-1"
    assert list(drive.glob("index/*.run"))
    found = json.loads(run(ashlar, "drive", "inspect", drive, "--verify", "--json").stdout)
    assert (found["format_version"], found["sound"], found["recovery"]["rebuilt"]) == (3, True, False)
    assert 0 < found["recovery"]["replayed_records"] < found["shards"]


@opens("events")
def test_waiting_events_are_delivered_in_order_and_before_new_ones(image, resources):
    def counts():
        [target] = image.cli("target", "list")["targets"]
        return {"waiting": target["waiting"], "lost": target["lost"]}

    expected = image.state["waiting"]
    assert counts() == {"waiting": sum(map(len, expected.values())), "lost": 0}
    for key, events in expected.items():
        events.append(["ObjectCreated:Put", image.put("watched", key)["VersionId"]])

    webhook = resources.enter_context(receiver())
    image.cli("target", "add", "hook", "--webhook", webhook.url, "--replace")
    image.wait("the queue to be empty", counts, equals={"waiting": 0, "lost": 0})
    records = webhook.records(sum(map(len, expected.values())))
    assert by_key(records, name_and_version) == expected
    for sequencers in by_key(records, lambda record: record["s3"]["object"]["sequencer"]).values():
        assert sequencers == sorted(set(sequencers))
    image.check_sound()


@opens("replication")
def test_pending_versions_arrive_at_the_destination(image, ashlar, resources):
    def counts():
        [found] = image.cli("bucket", "replication", "status", "source")["destinations"]
        return {"pending": found["pending"], "dropped": found["dropped"]}

    versions, markers = image.state["versions"], image.state["markers"]
    assert counts() == {"pending": len(versions) + len(markers), "dropped": 0}

    site = resources.enter_context(Cluster(ashlar, nodes=1, drives=4))
    there = site.s3()
    there.create_bucket(Bucket="copy")
    there.put_bucket_versioning(Bucket="copy", VersioningConfiguration={"Status": "Enabled"})
    keys = ["--access-key", ROOT_KEYS[0], "--secret-file", image.file("secret", ROOT_KEYS[1])]
    image.cli("remote", "add", "site-b", site.url(), *keys, "--replace")
    image.wait("nothing to be pending", counts, equals={"pending": 0, "dropped": 0})

    # A listing has the newest version of each key first. The version that had been replicated is not sent again.
    listed = there.list_object_versions(Bucket="copy")
    for kind, expected in (("Versions", versions), ("DeleteMarkers", markers)):
        in_order = sorted(reversed(expected), key=lambda found: found["key"])
        assert [found["VersionId"] for found in listed[kind]] == [found["version"] for found in in_order]
    for version in versions:
        name = {"Key": version["key"], "VersionId": version["version"]}
        assert told(there.get_object(Bucket="copy", **name)["Body"].read()) == version["body"]
        assert there.get_object_tagging(Bucket="copy", **name)["TagSet"] == [{"Key": "turn", "Value": version["turn"]}]
        assert image.s3().head_object(Bucket="source", **name)["ReplicationStatus"] == "COMPLETED"

    etag = image.put("source", "new")["ETag"]
    image.wait("the new version", counts, equals={"pending": 0, "dropped": 0})
    assert there.head_object(Bucket="copy", Key="new")["ETag"] == etag
    image.check_sound()


@opens("identities")
def test_groups_and_service_accounts_allow_and_deny_as_before(image):
    clients = {name: image.s3((*keys, None)) for name, keys in image.state["keys"].items()}

    def is_allowed(s3, request):
        method, path = request.split()
        bucket, key = path.split("/")
        call = {"GET": s3.get_object, "PUT": s3.put_object}[method]
        code = error(call, Bucket=bucket, Key=key) if key else error(s3.create_bucket, Bucket=bucket)
        assert code in (None, "AccessDenied", "InvalidAccessKeyId"), request
        return code is None

    def allowed():
        return {name: [it for it in image.state["requests"] if is_allowed(s3, it)] for name, s3 in clients.items()}

    expected = image.state["allowed"]
    assert allowed() == expected

    image.cli("user", "group", "remove", "interns", "--user", "bob")
    image.cli("user", "group", "add", "analysts", "--user", "carol")
    image.cli("user", "key", "enable", image.state["keys"]["disabled account of alice"][0])
    analysts = dict.fromkeys(["bob", "account of bob", "carol", "disabled account of alice"], expected["alice"])
    image.wait("the changed rights", allowed, equals=expected | analysts)
    image.check_sound()
