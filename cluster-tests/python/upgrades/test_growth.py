"""Under load, a node of an old release grows to nine in three racks, is re-striped and split, and loses a rack."""

import pytest
from harness.metrics import metric
from harness.releases import released_build

from upgrades.load import BUCKET, Load, Upload
from upgrades.mixed import MixedCluster
from upgrades.protected import Protected, add_keys

# Its cluster has none of the features that growth needs, until it is upgraded.
RELEASE = "e9e1db3"
STEP_SECONDS = 600
# The ids of the nodes.
RACKS = {"r1": [1, 2, 3], "r2": [4, 5, 6], "r3": [7, 8, 9]}


def wait_until_safe(cluster):
    def is_safe(verdict):
        return verdict["level"] == "safe" and verdict["domain"] == "rack" and verdict["margin"] >= 1

    cluster.wait("a margin of one rack", lambda: cluster.cli("status")["verdict"], STEP_SECONDS, accept=is_safe)


def start(cluster, node):
    cluster.start(node)
    cluster.until("a node does not start", cluster.is_listening)


def grow(cluster):
    cluster.drives = 2
    for node in range(1, 8):
        start(cluster, node)
        cluster.cli(*cluster.join_command(), node=node)
    cluster.refused("needs a rack label", "cluster", "set", "failure-domain", "rack")
    for rack, ids in RACKS.items():
        cluster.cli("node", "label", *(id for id in ids if id != 9), f"rack={rack}")
    cluster.cli("cluster", "set", "failure-domain", "rack")

    start(cluster, 8)
    cluster.refused("rack", *cluster.join_command(), node=8)
    cluster.halt(8)
    cluster.nodes.pop()
    cluster.common_settings += 'labels = { rack = "r3" }\n'
    start(cluster, 8)
    cluster.cli(*cluster.join_command(), node=8)
    cluster.settle()


def restripe(cluster, load, upload):
    cli = cluster.cli
    preview = cli("cluster", "restripe", "6+3", "--dry-run")
    assert 0 < preview["space_after_bytes"] < preview["space_before_bytes"]
    assert not cli("status")["restripe"]
    planned = cli("plan", "--profile", "6+3")["after"]
    cli("cluster", "set", "backup-grace", "1s", "--force")
    cli("jobs", "pause", "restripe")
    cli("cluster", "restripe", "6+3", "--yes")
    load.go_on()
    moved = sum(metric(cluster.metrics_url(node), "ashlar_transfer_bytes_total") for node in cluster.running())
    assert moved == 0, "the paused job has re-encoded objects"
    cli("jobs", "resume", "restripe")

    def obstacle():
        return next(job["last_error"] for job in cli("jobs")["jobs"] if job["name"] == "restripe")

    cluster.wait("the open upload to be named", obstacle, STEP_SECONDS, accept=lambda it: "unfinished uploads" in it)
    upload.add()
    upload.complete()
    cluster.wait("the old profile to go", lambda: cli("status")["restripe"], STEP_SECONDS, accept=lambda it: not it)
    assert {len(chunk["slots"]) for chunk in cli("explain", BUCKET, "long")["chunks"]} == {9}
    wait_until_safe(cluster)
    reached = cli("plan", "--profile", "6+3")["before"]
    for fact in ("profile", "margin", "domain", "usable_bytes"):
        assert reached[fact] == planned[fact], fact


def split(cluster):
    def layout():
        return cluster.cli("bucket", "info", BUCKET)["layout"]

    cluster.cli("bucket", "split", BUCKET, "--into", "9")
    moved = cluster.wait("the keys to move", layout, STEP_SECONDS, accept=lambda it: not it["moves_left"])
    assert len({found["group"] for found in moved["ranges"]}) == 9


def lose_rack(cluster, load, rack):
    cluster.cli("upgrade", "check", "--rack", rack, "--wait", "2min")
    nodes = [id - 1 for id in RACKS[rack]]
    with load.outage():
        for node in nodes:
            cluster.nodes[node].process.kill()
        for node in nodes:
            cluster.nodes[node].process.wait()
        cluster.settle()
        load.go_on()
        load.check()
        assert "domain-down" in {warning["code"] for warning in cluster.cli("status")["verdict"]["warnings"]}
        cluster.resume(cluster.program, *nodes)


@pytest.mark.release(part="growth")
def test_one_node_grows_to_three_racks_under_load(ashlar, folder, resources):
    cluster = MixedCluster(released_build(folder, RELEASE), RELEASE, nodes=1, drives=4, capacity="4 GiB")
    cluster.port = cluster.free_ports(3 * 9)
    add_keys(cluster)
    resources.enter_context(cluster)
    cluster.wait_for_verdict()
    load = Load(cluster)
    protected = Protected(load)
    protected.go_on()
    with load:
        upload = Upload(load, "long")
        upload.add()
        load.go_on()
        with load.outage():
            cluster.halt(0)
            cluster.resume(ashlar, 0)
        cluster.cli("upgrade", "finalize")
        cluster.cli("key", "backup", cluster.folder / "keys-backup")
        cluster.cli("cluster", "set", "background", "fast")
        grow(cluster)
        load.connect()
        cluster.wait("two groups a node", lambda: len(cluster.cli("group", "list")["loads"]), STEP_SECONDS, equals=18)
        wait_until_safe(cluster)
        restripe(cluster, load, upload)
        split(cluster)
        lose_rack(cluster, load, "r2")
    wait_until_safe(cluster)
    load.check()
    protected.check_all()
    cluster.check_sound()
    assert load.refusals == []
