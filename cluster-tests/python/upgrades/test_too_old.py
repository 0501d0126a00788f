"""A released build that is started in a cluster of a newer feature level."""

import json

import pytest
from harness.cluster import Cluster
from harness.processes import run
from harness.releases import LAST_RELEASE, released_build
from harness.wait import until


def warnings_of_node(cluster, node):
    warnings = json.loads(cluster.run("status").stdout)["verdict"]["warnings"]
    return [warning["code"] for warning in warnings if warning["fields"] == {"node": str(node)}]


@pytest.mark.release(part="upgrade")
def test_status_names_the_build_as_the_cause_until_it_is_replaced(ashlar, folder):
    with Cluster(ashlar) as cluster:
        cluster.program = str(released_build(folder, LAST_RELEASE))
        cluster.restart(2)
        cluster.program = str(ashlar)
        until("the warning", lambda: warnings_of_node(cluster, 3), equals=["node-too-old"], interval=0.2)
        levels = run(ashlar, "upgrade", "status", "--admin", cluster.admin_socket()).stdout
        assert [line.split()[1] for line in levels.splitlines() if "too old" in line] == ["3"]
        cluster.restart(2)
        until("its end", lambda: warnings_of_node(cluster, 3), equals=[], interval=0.2)
