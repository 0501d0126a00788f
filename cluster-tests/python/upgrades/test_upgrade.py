"""A cluster of a released build becomes one of this build, node by node and under load, and loses nothing."""

import json
import os
import subprocess

import pytest
from features.receiver import receiver
from harness.metrics import metric
from harness.processes import run
from harness.releases import ALL_RELEASES, FIRST_RELEASE, LAST_RELEASE, released_build

from upgrades.level5 import Level5
from upgrades.load import Load, Upload
from upgrades.mixed import MixedCluster
from upgrades.protected import Protected, add_keys

# Shards that a write did not wait for are finished within moments; others need a repair.
NEXT_SECONDS = 5
# Groups of a split bucket report repaired shards for ten more seconds; a count and a ping follow.
REPORTED_SECONDS = 15
# Each leader has its replicas compared when it has led for ten minutes; they have a few seconds to answer.
MARK_MS = 620_000
MARK_SECONDS = 900

RELEASES = [
    LAST_RELEASE,
    *(pytest.param(release, marks=pytest.mark.release(part="upgrade")) for release in ALL_RELEASES[1:-1]),
    pytest.param(FIRST_RELEASE, marks=pytest.mark.release(part="upgrade-first")),
]


def version(program):
    return json.loads(run(program, "version", "--json").stdout)


def payload_calls(cluster):
    return [metric(cluster.metrics_url(node), "ashlar_rpc_payload_calls_total") for node in cluster.running()]


def expect_next(ashlar, cluster, node, command="next"):
    """The command names the node, and says yes or which objects, written while another was away, are in the way."""

    def ask(seconds):
        words = ["upgrade", command, "--wait", f"{seconds}s", "--json", "--admin", cluster.admin_socket()]
        done = run(ashlar, *words, check=False)
        assert done.stdout, done
        answer = json.loads(done.stdout)
        assert answer["node"] == (None if node is None else node + 1)
        return answer

    answer = ask(NEXT_SECONDS)
    if not answer["may_stop"] and not answer["objects"]:
        # The repair has just ended, so the refusal must end too.
        assert ask(REPORTED_SECONDS)["may_stop"], answer


def wait_for_marks(cluster):
    def shortest():
        replicas = cluster.cli("group", "list")["replicas"]
        led = {replica["group"]: replica["leading_ms"] for replica in replicas if replica["role"] == "leader"}
        return min(led.get(replica["group"], 0) for replica in replicas)

    cluster.wait("every group to have been led for ten minutes", shortest, MARK_SECONDS, accept=lambda ms: ms > MARK_MS)


@pytest.mark.parametrize("release", RELEASES)
def test_a_rolling_upgrade_under_load_loses_nothing(ashlar, folder, resources, release):
    released = released_build(folder, release)
    is_first = release == FIRST_RELEASE
    cluster = MixedCluster(released, release, capacity="4 GiB")
    if not is_first:
        add_keys(cluster)
    resources.enter_context(cluster)
    level = 1 if is_first else cluster.level()
    if not is_first:
        cluster.wait_for_verdict()

    with Load(cluster) as load:
        # It begins with the released build and ends when no node can go back to it.
        upload = Upload(load, "long")
        upload.add()
        features = [] if is_first else [Protected(load)]
        if level >= 5:
            features.append(Level5(load, resources.enter_context(receiver())))

        def go_on():
            load.check()
            for feature in features:
                feature.go_on()

        for node, build in [(0, ashlar), (1, ashlar), (1, released), (1, ashlar), (2, ashlar)]:
            go_on()
            if build == ashlar:
                # While all nodes report the same build, none is next: the operator chooses the first.
                expect_next(ashlar, cluster, node, "check" if node == 0 and not is_first else "next")
            with load.outage():
                cluster.halt(node)
                cluster.settle()
                load.go_on()
                cluster.resume(build, node)
            upload.add()
        go_on()
        expect_next(ashlar, cluster, None)
        assert cluster.level() == level
        assert any(payload_calls(cluster)) == (level >= 6)
        cluster.cli("upgrade", "finalize")
        assert cluster.level() == version(ashlar)["feature_level"]
        cluster.wait_for_verdict()
        go_on()
        upload.complete()

    for feature in features:
        feature.check_all()
    for node in cluster.running():
        load.check(node)
    assert all(payload_calls(cluster))
    if os.environ.get("ASHLAR_MARKS"):
        wait_for_marks(cluster)
    cluster.check_sound()
    assert load.refusals == []


def test_next_does_not_name_a_node_that_restarts_with_the_new_build(ashlar, folder, resources):
    cluster = resources.enter_context(MixedCluster(released_build(folder, LAST_RELEASE), LAST_RELEASE))
    cluster.halt(0)
    cluster.resume(ashlar, 0)
    cluster.settle()
    cluster.halt(1)
    impatient = cluster.run("upgrade", "next", "--wait", "0s")
    assert impatient.returncode == 1
    assert "node 2 does not answer" in json.loads(impatient.stdout)["reason"]
    command = [ashlar, "upgrade", "next", "--wait", "2min", "--json", "--admin", cluster.admin_socket()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as asking:
        progress = asking.stderr.readline()
        cluster.resume(ashlar, 1)
        answer = json.loads(asking.communicate()[0])
    assert (answer["node"], answer["may_stop"]) == (3, True)
    assert progress.startswith("waiting: node 2 does not answer")
