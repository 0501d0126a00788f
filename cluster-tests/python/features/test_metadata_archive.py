"""All data directories are lost, and the cluster comes back from its drives."""

import json
import os
import shutil
import time
from datetime import UTC, datetime

import pytest

from features import transfers
from features.archive import collect, kill, offline
from harness.metrics import metric
from harness.processes import run
from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.wait import until

BODIES = {"small": os.urandom(4096), "medium": os.urandom(100_000), "large": os.urandom(3 << 20)}
KEPT = ("--warm-up", "0s", "--bucket", "small", "--keep")


def status(cluster, node=0):
    return cluster.cli("status", node=node)


def fill(cluster):
    cluster.s3().create_bucket(Bucket="photos")
    for key, body in BODIES.items():
        cluster.s3().put_object(Bucket="photos", Key=key, Body=body)


def contents(cluster, keys=ROOT_KEYS):
    client = cluster.s3(keys, node=1)
    listed = client.list_objects_v2(Bucket="photos").get("Contents", [])
    return {entry["Key"]: client.get_object(Bucket="photos", Key=entry["Key"])["Body"].read() for entry in listed}


def catch_up(cluster):
    """The age in `status` lags, so this first waits for it to show a change of its own."""
    cluster.s3().put_bucket_tagging(Bucket="photos", Tagging={"TagSet": [{"Key": "a", "Value": os.urandom(4).hex()}]})

    def is_behind():
        cluster.s3().delete_object(Bucket="photos", Key="absent")
        return status(cluster)["archive"]["age_ms"] > 0

    until("the archive to be behind", is_behind)
    until("the archive to catch up", lambda: [status(cluster, n)["archive"]["age_ms"] for n in (0, 1)], equals=[0, 0])


def new_key(cluster):
    key = cluster.folder / "recovery-key"
    for command in ("new-key", "confirm-key"):
        cluster.cli("backup", command, key)
    return key


def restore(cluster, *flags, others=(1, 2)):
    report = json.loads(offline(cluster, 0, "metadata", collect(cluster, others), "--from-drives", *flags).stdout)
    for node in others:
        offline(cluster, node, "node", report["identity_dir"])
    assert "nothing was changed" in offline(cluster, 0, "node", report["identity_dir"], check=False).stderr
    assert [node for node in others if (cluster.nodes[node].folder / "data/metadata").exists()] == []
    for node in (0, *others):
        cluster.restart(node)
    until("the restored state", lambda: "complete_until" in cluster.run("status", node=1).stdout)
    return report


def on_drives(cluster, *texts):
    found = run("grep", "-rlF", *(f"-e{text}" for text in texts), *cluster.folder.glob("*/drive?"), check=False)
    return found.stdout.split()


@pytest.mark.release(part="backups")
def test_with_the_recovery_key_everything_comes_back_and_a_wrong_time_is_not_final(new_cluster):
    cluster = new_cluster(capacity="256 MiB")
    assert status(cluster)["archive"]["recovery_key"] == "none"
    ann = keys_of(cluster.cli("user", "create", "--id", "ann"))
    cluster.cli("backup", "new-key", cluster.folder / "old-key")
    key = new_key(cluster)
    both = cluster.file("both", (cluster.folder / "old-key").read_text() + key.read_text())
    cluster.refused("several recovery keys", "backup", "confirm-key", both)
    cluster.cli("policy", "put", "read", cluster.file("policy", policy(("Allow", "s3:GetObject", "photos/*"))))
    bob = keys_of(cluster.cli("user", "create", "--id", "bob"))
    fill(cluster)
    catch_up(cluster)
    before_mistake = datetime.now(UTC).isoformat()
    cluster.s3().put_object(Bucket="photos", Key="small", Body=b"overwritten")
    catch_up(cluster)
    assert on_drives(cluster, bob[0])
    assert on_drives(cluster, ROOT_KEYS[1], ann[1], bob[1]) == []

    kill(cluster)
    assert "ashlar restore collect" in offline(cluster, 0, "metadata", "--from-drives", check=False).stderr
    restore(cluster, "--recovery-key", key, "--to", before_mistake)
    assert contents(cluster) == BODIES

    kill(cluster, wipe=False)
    refused = offline(cluster, 0, "metadata", collect(cluster, [1, 2]), "--from-drives", check=False)
    assert (refused.returncode, "metadata survives" in refused.stderr) == (1, True), refused
    report = restore(cluster, "--recovery-key", key, "--yes", "--to", datetime.now(UTC).isoformat())
    assert contents(cluster) == BODIES | {"small": b"overwritten"}, report
    assert [error(cluster.s3(keys).list_buckets) for keys in (ann, bob)] == [None, None]
    until("the report", lambda: status(cluster)["verdict"]["restore"]["groups_left"], 60, equals=[])
    assert cluster.cli("restore", "confirm")["unreadable_objects"] == 0
    assert status(cluster)["archive"]["recovery_key"] == "unconfirmed"
    until("a safe cluster", lambda: status(cluster)["verdict"]["level"], 60, equals="safe")


def test_without_the_key_and_without_a_node_the_objects_come_back(new_cluster):
    cluster = new_cluster(capacity="256 MiB")
    fill(cluster)
    catch_up(cluster)

    def written():
        return sum(metric(cluster.metrics_url(n), "ashlar_job_done_total", "archive") for n in range(3))

    def writes_within_six_seconds():
        """That is longer than the intervals of entries and heads together."""
        before = written()
        time.sleep(6)
        return written() - before

    until("an idle cluster to write no archive", writes_within_six_seconds, 7, equals=0)
    assert written() > 0

    kill(cluster)
    refused = offline(cluster, 0, "metadata", collect(cluster, [1]), "--from-drives", check=False)
    assert (refused.returncode, "passwords are lost" in refused.stderr) == (1, True), refused
    report = restore(cluster, "--yes", others=[1])
    assert status(cluster)["verdict"]["restore"]["secrets_were_lost"]
    assert report["warnings"] == ["drives of node 3 were not read"]
    assert contents(cluster, keys_of(report)) == BODIES
    assert error(cluster.s3().list_buckets) == "SignatureDoesNotMatch"


@pytest.mark.release(part="backups")
def test_a_store_that_small_objects_have_filled_through_the_archive_recovers_when_they_are_deleted(new_cluster):
    cluster = new_cluster(nodes=1, capacity="64 MiB", bootstrap=("--profile", "1+1", "--groups", "1"))
    client = cluster.s3()
    client.create_bucket(Bucket="small")

    def write():
        cluster.load("--mix", "put", "--size", "16000", "--time", "1s", "--write-limit", "8MiB", *KEPT)
        return status(cluster)["archive"]["age_ms"]

    until("the archive to stall", write, 120, accept=lambda age: age > 12_000)
    for page in client.get_paginator("list_objects_v2").paginate(Bucket="small"):
        client.delete_objects(Bucket="small", Delete={"Objects": [{"Key": it["Key"]} for it in page["Contents"]]})
    until("the archive to catch up", lambda: status(cluster)["archive"]["age_ms"], 90, equals=0, interval=0.5)
    until("room", lambda: error(client.put_object, Bucket="small", Key="large", Body=bytes(20 << 20)), 90, equals=None)


def test_orphans_of_several_pages_are_deleted_and_counted(new_cluster):
    cluster = new_cluster(nodes=1, bootstrap=("--profile", "1+1", "--groups", "1"))
    cluster.s3().create_bucket(Bucket="small")

    def write(objects):
        cluster.load("--mix", "head", "--size", "20KiB", "--objects", str(objects), "--time", "1s", *KEPT)

    write(300)
    cluster.cli("backup", "metadata", cluster.folder / "backup")
    write(400)
    transfers.restore(cluster, cluster.folder / "backup")
    transfers.confirm(cluster)
    for deleted in (400, 0):
        reply = cluster.cli("check", "1", "--delete-before-restore", "--yes")
        assert (reply["deleted"], reply["live"]["shards"], reply["before_restore"]["shards"]) == (deleted, 300, 0)


def test_a_removal_that_endangers_the_archive_does_not_count_it_as_objects(new_cluster):
    cluster = new_cluster(nodes=1, drives=4, bootstrap=("--profile", "2+2", "--groups", "1"))
    until("a complete archive", lambda: status(cluster)["archive"]["is_complete"])
    for drive in sorted(cluster.folder.glob("0/drive?"))[:3]:
        shutil.rmtree(drive)
    until("failed drives", lambda: [it["condition"] for it in status(cluster)["drives"]].count("failed"), equals=3)

    why = "the metadata archive on the drives would lose its earlier states"
    cluster.refused(f"because {why}", "drive", "replace", "1", cluster.folder / "spare", "--same-device", "--yes")
    cluster.refused(f"no object is known to be at risk, but {why}", "drive", "remove", "1")
    assert cluster.cli("objects", "--unreadable")["objects"] == []
    assert cluster.cli("drive", "remove", "1", "--yes", "--accept-loss")["objects_at_risk"] == 0
