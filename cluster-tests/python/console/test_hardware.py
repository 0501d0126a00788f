"""Jobs, drives and nodes, healthy and degraded."""

import os
import re
import shutil

import pytest

from harness.wait import until

pytestmark = pytest.mark.release(part="console")

DONE = "Done: no object depends on it any more."
REBUILD_MS = 240_000


def test_drives(new_cluster):
    cluster = new_cluster()
    # The pages need rows to show, and the drive needs data to rebuild.
    cluster.cli("user", "create", "ben")
    cluster.cli("user", "group", "create", "staff")
    cluster.cli("user", "group", "add", "staff", "--user", "ben")
    cluster.bucket("stored")
    for number in range(8):
        cluster.s3().put_object(Bucket="stored", Key=str(number), Body=os.urandom(1 << 20))
    with cluster.person() as ann:
        for name in ("users", "groups", "groups?group=staff", "policies", "explain", "nodes", "jobs"):
            assert ann.open(name).ok
            ann.inspect(name.replace("?group=", "-"))
        assert not ann.page.locator(".badge:text-is('idle')").first.is_visible()
        for button, paused in (("Pause", 1), ("Resume", 0)):
            ann.submit(button, row="lifecycle")
            assert sum(job["paused"] for job in cluster.cli("jobs")["jobs"]) == paused
        ann.follow("Nodes and drives", "Node 1")
        ann.submit("Start maintenance", sees="In maintenance until")
        assert re.search(r"Version\s+\d.*CPU\s+\d+ %.*Memory\s+[\d.]+ MiB.* ms", ann.page.inner_text("#node"), re.S)
        ann.inspect("node")
        ann.submit("End maintenance")
        ann.follow("Drive 1", "Drain…", exact=False)
        ann.sees("Data to move or rebuild")
        ann.follow("Back to drive 1", "Replace…")
        (cluster.folder / "new-drive").mkdir()
        fields = {"Directory of the new drive": str(cluster.folder / "new-drive"), "It shares its device": True}
        ann.submit("Replace", fields, sees="replaces this drive")
        ann.inspect("drive")
        ann.sees(DONE, REBUILD_MS)


def test_lost_node(new_cluster):
    """A fourth node takes the place of the third."""
    cluster = new_cluster()
    s3, body = cluster.s3(), os.urandom(1 << 20)
    s3.create_bucket(Bucket="precious")
    s3.put_object(Bucket="precious", Key="data", Body=body)
    with cluster.person() as ann:
        ann.page.wait_for_selector(".verdict")
        cluster.nodes[2].process.kill()
        ann.sees("Open node 3", REBUILD_MS)
        ann.sees("The rebuild of its data starts in about")
        ann.inspect("overview-degraded")
        ann.follow("Nodes and drives")
        ann.inspect("nodes-degraded")
        ann.follow("Node 2")
        ann.sees("No.")
        ann.follow("Jobs", "Degraded objects")
        ann.inspect("damaged")
        ann.follow("precious/data")
        ann.sees("unreachable")
        ann.inspect("object-degraded")

        cluster.start(3)
        until("the new node", cluster.is_listening)
        token = cluster.cli("cluster", "token")["join_token"]
        cluster.cli("cluster", "join", "--peer", f"127.0.0.1:{cluster.port + 1}", "--token", token, node=3)
        until(
            "its drives",
            lambda: sum(of["node"] == 4 and of["condition"] == "ok" for of in cluster.cli("status")["drives"]),
            equals=2,
        )
        ann.follow("Overview", "Open node 3", "Remove…")
        ann.inspect("remove")
        ann.submit("Remove")
        ann.sees(DONE, REBUILD_MS)
        ann.open("object?bucket=precious&key=data")
        ann.sees("survives the loss of 1 node")
    assert s3.get_object(Bucket="precious", Key="data")["Body"].read() == body


def test_a_removal_that_the_node_would_refuse_is_not_offered(new_cluster):
    cluster = new_cluster(nodes=1, drives=4, bootstrap=("--profile", "2+2", "--groups", "1"))
    until("a complete archive", lambda: cluster.cli("status")["archive"]["is_complete"])
    for drive in sorted(cluster.folder.glob("0/drive?"))[:3]:
        shutil.rmtree(drive)
    until("failures", lambda: [of["condition"] for of in cluster.cli("status")["drives"]].count("failed"), equals=3)
    cluster.cli("drive", "add", cluster.folder / "spare", "--same-device")
    with cluster.person() as ann:
        ann.follow("Nodes and drives", "Node 1", "Drive 1", "Remove…", exact=False)
        ann.sees("because the metadata archive on the drives would lose its earlier states")
        assert ann.control("button", "Remove").count() == 0
