"""The Raft replicas of a released build and of this one work together, whichever of them leads.

Two of three nodes run at a time, so an election and a commit need both. Node 2 has missed writes, so only node 0 can
win, and only node 0 can send what node 2 lacks. That holds also if the leadership moves afterwards.
"""

import pytest
from harness.releases import ALL_RELEASES, released_build
from load.buckets import fill, open_bucket

from upgrades.mixed import MixedCluster

BUCKET = "raft"
GROUP = 1
WRITES = 20
# Empty objects, enough for a snapshot of several pieces.
FILLERS = 7000
FILL_SECONDS = 300

RELEASES = [pytest.param(release, marks=pytest.mark.release(part="upgrade")) for release in ALL_RELEASES]


def replica(cluster, node):
    replicas = cluster.cli("group", "list", node=node)["replicas"]
    return next(found for found in replicas if (found["group"], found["node"]) == (GROUP, node + 1))


def generation(cluster, node):
    """Each snapshot that a replica installs becomes the next generation of its tables."""
    return int((cluster.nodes[node].folder / f"data/metadata/group-{GROUP}/kv/CURRENT").read_text())


def write(cluster, node, prefix):
    s3 = cluster.s3(node=node)
    for number in range(WRITES):
        s3.put_object(Bucket=BUCKET, Key=f"{prefix}/{number}", Body=f"{prefix}/{number}")


def check(cluster, node, *prefixes):
    s3 = cluster.s3(node=node)
    for key in (f"{prefix}/{number}" for prefix in prefixes for number in range(WRITES)):
        assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == key.encode()


def fill_log(cluster, beyond):
    """Overwrites objects until node 0 has purged its log beyond this index. That takes 20,000 entries."""

    def purged():
        fill(cluster, BUCKET, FILLERS)
        return replica(cluster, 0)["purged_index"] or 0

    cluster.wait("a purge of the log", purged, FILL_SECONDS, accept=lambda index: index > beyond)


def catch_up(cluster, leading, following):
    """Replaces the nodes 0 and 1 by 0 and 2. Returns the replica of node 0 before that, and that of node 2 after it."""
    cluster.halt(1)
    before = replica(cluster, 0)
    cluster.halt(0)
    cluster.resume(leading, 0)
    cluster.resume(following, 2)
    cluster.settle()
    after = cluster.wait(
        "node 2 to catch up",
        lambda: replica(cluster, 2),
        accept=lambda found: (found["applied_index"] or 0) > before["last_log_index"],
    )
    assert after["term"] > before["term"]
    return before, after


@pytest.mark.parametrize("leader", ["released", "current"])
@pytest.mark.parametrize("release", RELEASES)
def test_a_leader_of_one_build_sends_entries_and_a_snapshot_to_the_other(ashlar, folder, resources, release, leader):
    released = released_build(folder, release)
    leading, following = (released, ashlar) if leader == "released" else (ashlar, released)
    cluster = resources.enter_context(MixedCluster(released, release, groups=1))
    open_bucket(cluster, BUCKET)

    cluster.halt(2)
    first = generation(cluster, 2)
    cluster.settle()
    write(cluster, 0, "entries")
    before, after = catch_up(cluster, leading, following)
    assert (before["purged_index"], after["purged_index"]) == (None, None)
    assert generation(cluster, 2) == first
    write(cluster, 2, "mixed")
    check(cluster, 2, "entries", "mixed")

    # The released program writes the many entries of a snapshot, because this one may be a slow debug build.
    behind = replica(cluster, 2)["last_log_index"]
    cluster.halt(0, 2)
    cluster.resume(released, 0, 1)
    cluster.settle()
    write(cluster, 0, "snapshot")
    # Node 2 may have got a few more entries before it stopped.
    fill_log(cluster, behind + 1000)
    before, after = catch_up(cluster, leading, following)
    assert (after["snapshot_index"] or 0) >= before["purged_index"]
    assert generation(cluster, 2) > first
    write(cluster, 2, "last")

    # Node 1 lacks the last writes, so node 2 leads, with the tables that it has installed.
    cluster.halt(0)
    cluster.resume(leading, 1)
    cluster.settle()
    check(cluster, 2, "entries", "mixed", "snapshot", "last")
    assert cluster.cli("bucket", "stats", BUCKET, node=2)["objects"] == FILLERS + 4 * WRITES
    cluster.resume(leading, 0)
    cluster.settle()
    cluster.check_sound()
