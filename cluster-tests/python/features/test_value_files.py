"""Small objects whose value files are damaged, in clusters without a metadata archive to repair them from."""

import contextlib
import itertools
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from harness.cluster import Cluster
from harness.metrics import metric
from harness.s3 import ROOT_KEYS
from harness.wait import until

from features.calls import http
from features.mc import Mc
from features.transfers import caught_up

REPAIRED = "repaired damaged small objects"
BODIES = [random.Random(number).randbytes(16_000) for number in range(30)]


def end_archive(cluster):
    cluster.cli("cluster", "set", "archive-window", "off", "--force")
    until("a pass without an archive", lambda: cluster.run("jobs", "run", "metadata-archive").returncode, equals=0)


@contextlib.contextmanager
def unarchived(ashlar, **options):
    with Cluster(ashlar, **options) as cluster:
        end_archive(cluster)
        yield cluster


def fill(cluster):
    s3 = cluster.s3()
    s3.create_bucket(Bucket="small")
    for number, body in enumerate(BODIES):
        s3.put_object(Bucket="small", Key=f"key-{number}", Body=body)
    return s3


def damage(node, number):
    damage_bodies(node, [BODIES[number]])


def damage_bodies(node, bodies):
    def holders():
        files = node.folder.glob("data/metadata/*/kv/*/values/*")
        return [file for file in files if bodies[-1] in file.read_bytes()]

    with until("the value on the node", holders)[0].open("r+b") as file:
        content = file.read()
        for body in bodies:
            file.seek(content.index(body))
            file.write(b"damage")


def erase_values(node):
    for file in node.folder.glob("data/metadata/*/kv/*/values/*"):
        with file.open("r+b") as values:
            values.write(bytes(file.stat().st_size))


def check(s3, numbers):
    for number in numbers:
        assert s3.get_object(Bucket="small", Key=f"key-{number}")["Body"].read() == BODIES[number]


def delete(s3, numbers):
    for number in numbers:
        s3.delete_object(Bucket="small", Key=f"key-{number}")


def unreadable(cluster, *bucket, kind="objects"):
    found = cluster.cli("objects", "--unreadable", *bucket)[kind]
    return [(each["bucket"], each["key"], each["version_id"]) for each in found]


def complete_list(cluster):
    def is_complete(found):
        return not found["incomplete"]

    return until("the end of the search", lambda: cluster.cli("objects", "--unreadable"), accept=is_complete)


def wait_for_log(node, text):
    until(text, (node.folder / "log").read_text, accept=lambda log: text in log)


def test_damage_that_garbage_collection_finds_is_repaired_without_a_quorum_of_others(ashlar):
    with unarchived(ashlar) as cluster:
        s3 = fill(cluster)
        damage(cluster.nodes[2], 0)
        cluster.nodes[1].process.kill()
        delete(s3, range(15, 30))
        wait_for_log(cluster.nodes[2], REPAIRED)
        assert metric(cluster.metrics_url(2), "ashlar_metadata_digest_mismatches_total")
        check(cluster.s3(node=2), range(15))


def test_replicas_with_different_damage_repair_each_other(ashlar):
    with unarchived(ashlar) as cluster:
        fill(cluster)
        for number, node in enumerate(cluster.nodes):
            damage(node, number)
        for number, node in enumerate(cluster.nodes):
            check(cluster.s3(node=number), range(30))
            wait_for_log(node, REPAIRED)
        cluster.cli("backup", "metadata", cluster.folder / "backup")


def test_a_backup_that_finds_damage_waits_for_its_repair(ashlar):
    with unarchived(ashlar) as cluster:
        fill(cluster)
        for number, node in enumerate(cluster.nodes):
            damage(node, number)
        cluster.cli("backup", "metadata", cluster.folder / "backup")
        copied = b"".join(file.read_bytes() for file in (cluster.folder / "backup").glob("*.tables"))
        assert [copied.count(body) for body in BODIES] == [1] * len(BODIES)


def test_replicas_that_an_append_stops_still_repair_their_source(ashlar):
    with unarchived(ashlar) as cluster:
        s3 = fill(cluster)
        for node, number in zip(cluster.nodes, (1, 0, 0), strict=True):
            damage(node, number)
        try:
            s3.put_object(Bucket="small", Key="key-0", Body=b"tail", WriteOffsetBytes=len(BODIES[0]))
        except ClientError as error:
            # If the append stops the leader, nobody can confirm it until the group has a quorum again.
            assert "The outcome of the request is not known" in str(error)
        for node in cluster.nodes[1:]:
            wait_for_log(node, "replaced the tables of a metadata replica")
        for number in range(3):
            check(cluster.s3(node=number), range(1, 30))
        assert s3.get_object(Bucket="small", Key="key-0")["Body"].read() == BODIES[0] + b"tail"


def test_an_object_that_is_damaged_on_every_replica_is_refused_with_that_reason(ashlar):
    with unarchived(ashlar) as cluster:
        s3 = fill(cluster)
        for node in cluster.nodes:
            damage(node, 0)
        cluster.nodes[2].process.kill()
        with pytest.raises(ClientError) as refusal:
            check(s3, [0])
        assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
        wait_for_log(cluster.nodes[0], "a small object is damaged on every replica")
        until("the verdict", lambda: "DANGER: some small objects" in cluster.run("status").stdout)
        assert unreadable(cluster) == [("small", "key-0", "null")]
        assert http("GET", f"{cluster.url()}/-/health/cluster/read").status == 200
        (info,) = Mc(cluster.url(), ROOT_KEYS, cluster.folder).json("admin info s")
        assert (info["info"]["mode"], info["info"]["objects"]["count"]) == ("online", len(BODIES))
        check(s3, range(1, 30))


def test_only_versions_that_no_replica_has_are_listed_until_they_are_deleted(ashlar):
    with unarchived(ashlar) as cluster:
        s3 = cluster.s3()
        for bucket in ("small", "other"):
            s3.create_bucket(Bucket=bucket)
        s3.put_bucket_versioning(Bucket="small", VersioningConfiguration={"Status": "Enabled"})
        lost, repaired, _ = (s3.put_object(Bucket="small", Key="a é", Body=body)["VersionId"] for body in BODIES[:3])
        for node in cluster.nodes:
            damage(node, 0)
        damage(cluster.nodes[0], 1)
        with pytest.raises(ClientError):
            s3.get_object(Bucket="small", Key="a é", VersionId=lost)
        until("the list", lambda: unreadable(cluster), equals=[("small", "a é", lost)])
        assert [len(unreadable(cluster, bucket)) for bucket in ("small", "other")] == [1, 0]
        assert s3.get_object(Bucket="small", Key="a é", VersionId=repaired)["Body"].read() == BODIES[1]
        s3.delete_object(Bucket="small", Key="a é", VersionId=lost)
        assert unreadable(cluster) == []


def test_a_lost_object_in_history_is_not_listed_as_its_successor(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3 = fill(cluster)
        cluster.cli("bucket", "history", "small", "--keep", "1d")
        damage(cluster.nodes[0], 0)
        with pytest.raises(ClientError):
            check(s3, [0])
        s3.put_object(Bucket="small", Key="key-0", Body=b"new")
        until("the list", lambda: unreadable(cluster, kind="hidden"), equals=[("small", "key-0", "null")])
        assert unreadable(cluster) == []


@pytest.mark.release(part="features")
def test_lost_objects_do_not_hold_up_the_repair_of_others(ashlar):
    with unarchived(ashlar) as cluster:
        s3 = cluster.s3()
        s3.create_bucket(Bucket="small")
        bodies = [random.Random(number).randbytes(600) for number in range(301)]
        for number, body in enumerate(bodies):
            s3.put_object(Bucket="small", Key=f"key-{number}", Body=body)
        # The last object is damaged only on the first node.
        for node, count in zip(cluster.nodes, (301, 300, 300), strict=True):
            damage_bodies(node, bodies[:count])
        for number in range(3):
            with pytest.raises(ClientError):
                cluster.s3(node=number).get_object(Bucket="small", Key="key-0")
        wait_for_log(cluster.nodes[0], REPAIRED)
        until("the verdict", lambda: "DANGER: some small objects" in cluster.run("status").stdout)
        until("the list", lambda: {key for _, key, _ in unreadable(cluster)}, equals={f"key-{n}" for n in range(300)})


@pytest.mark.release(part="features")
def test_a_list_that_is_cut_short_says_so_and_continues_after_deletes(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3 = cluster.s3()
        s3.create_bucket(Bucket="small")
        bodies = {f"key-{number}": random.Random(number).randbytes(600) for number in range(4100)}
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: s3.put_object(Bucket="small", Key=key, Body=bodies[key]), bodies))
        erase_values(cluster.nodes[0])
        with pytest.raises(ClientError):
            s3.get_object(Bucket="small", Key="key-0")
        listed = until("the full list", lambda: unreadable(cluster), accept=lambda found: len(found) == 4096)
        assert cluster.cli("objects", "--unreadable")["incomplete"]
        assert "has not ended" in cluster.run("objects", "--unreadable").stderr

        keys = [key for _, key, _ in listed]
        for batch in itertools.batched(keys, 1000, strict=False):
            s3.delete_objects(Bucket="small", Delete={"Objects": [{"Key": key} for key in batch]})
        assert {each["key"] for each in complete_list(cluster)["objects"]} == bodies.keys() - keys


def lose(cluster, body, **where):
    """Damages an object on all nodes, and lets each of them find that out."""
    for node in cluster.nodes:
        damage_bodies(node, [body])
    with pytest.raises(ClientError):
        cluster.s3().get_object(**where)
    until("the list", lambda: [key for _, key, _ in unreadable(cluster)], equals=[where["Key"]])


def test_an_object_that_is_readable_again_is_not_listed(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3 = fill(cluster)
        lose(cluster, BODIES[0], Bucket="small", Key="key-0")
        complete_list(cluster)
        for file in cluster.nodes[0].folder.glob("data/metadata/*/kv/*/values/*"):
            if (offset := file.read_bytes().find(b"damage" + BODIES[0][6:])) >= 0:
                with file.open("r+b") as values:
                    values.seek(offset)
                    values.write(BODIES[0])
        assert unreadable(cluster) == []
        check(s3, range(30))


def test_a_split_waits_for_the_delete_of_a_lost_object_and_keeps_its_neighbours_available(ashlar):
    with unarchived(ashlar) as cluster:
        s3 = fill(cluster)
        for node in cluster.nodes:
            damage(node, 7)
        cluster.cli("bucket", "split", "small", "--at", "key-5")
        until("the reason", lambda: "a small object is damaged" in cluster.run("bucket", "info", "small").stdout)
        check(s3, set(range(30)) - {7})
        until("the list", lambda: unreadable(cluster), equals=[("small", "key-7", "null")])
        delete(s3, [7])
        cluster.cli("bucket", "split", "small", "--at", "key-5", "--wait")
        assert len(cluster.cli("bucket", "info", "small")["layout"]["ranges"]) == 2
        check(s3, set(range(30)) - {7})


@pytest.mark.release(part="features")
def test_an_undelete_names_a_lost_object_and_restores_the_others(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3 = fill(cluster)
        cluster.cli("bucket", "history", "small", "--keep", "1d")
        damage(cluster.nodes[0], 0)
        delete(s3, range(30))
        cluster.cli("undelete", "s3://small", "--yes", "--no-wait")

        def state():
            return cluster.cli("bucket", "history", "small")["job"]

        job = until("the end of the job", state, 60, accept=lambda job: job["restored"] + job["failed"] == len(BODIES))
        assert ([failed["key"] for failed in job["failed_keys"]], job["restored"]) == (["key-0"], 29)
        check(s3, range(1, 30))


@pytest.mark.release(part="features")
def test_the_first_base_of_an_archive_waits_for_the_delete_of_a_lost_object(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3 = fill(cluster)
        lose(cluster, BODIES[0], Bucket="small", Key="key-0")
        cluster.cli("cluster", "set", "archive-window", "24h")
        until("the reason", lambda: "a damaged small object prevents a base" in cluster.run("jobs").stdout)
        assert not cluster.cli("status")["archive"]["is_complete"]
        assert [each["key"] for each in complete_list(cluster)["objects"]] == ["key-0"]
        assert "the metadata archive lacks damaged small objects" in cluster.logs()
        cluster.refused("`ashlar objects --unreadable` lists it", "explain", "small", "key-0")
        delete(s3, [0])
        until("the base", lambda: cluster.cli("status")["archive"]["is_complete"])


def test_a_replica_that_would_move_a_lost_version_waits_for_its_delete(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3, enabled, ids = cluster.s3(), {"Status": "Enabled"}, {}
        for bucket, body in (("from", BODIES[0]), ("into", BODIES[1])):
            s3.create_bucket(Bucket=bucket)
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=enabled)
            ids[bucket] = s3.put_object(Bucket=bucket, Key="k", Body=body)["VersionId"]
        # Nothing has found this damage when the replica arrives.
        damage(cluster.nodes[0], 1)
        rule = enabled | {"Priority": 1, "Filter": {}, "DeleteMarkerReplication": enabled}
        rule |= {"Destination": {"Bucket": "arn:aws:s3:::into"}, "ExistingObjectReplication": enabled}
        s3.put_bucket_replication(Bucket="from", ReplicationConfiguration={"Role": "", "Rules": [rule]})
        wait_for_log(cluster.nodes[0], "refused a write that needs a damaged small object")
        s3.delete_object(Bucket="into", Key="k", VersionId=ids["into"])
        caught_up(cluster, "from")
        assert s3.get_object(Bucket="into", Key="k")["Body"].read() == BODIES[0]


def test_a_single_node_loses_only_the_damaged_object(ashlar):
    with unarchived(ashlar, nodes=1, drives=4) as cluster:
        s3 = fill(cluster)
        damage(cluster.nodes[0], 0)
        with pytest.raises(ClientError):
            check(s3, [0])
        wait_for_log(cluster.nodes[0], "key-0")
        until("the alert", lambda: metric(cluster.metrics_url(), "ashlar_metadata_digest_mismatches_total"))
        until("the warning", lambda: "damaged data in metadata group" in cluster.run("status").stdout)
        check(s3, range(1, 30))
        s3.put_object(Bucket="small", Key="key-0", Body=BODIES[0])
        check(s3, range(30))
        until("the end of the warning", lambda: "damaged data" not in cluster.run("status").stdout)
        cluster.cli("backup", "metadata", cluster.folder / "backup")
