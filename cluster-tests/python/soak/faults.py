"""Five nodes behind proxies, and the faults that the soak brings about."""

import contextlib
import itertools
import signal

from harness.wait import until
from upgrades.mixed import MixedCluster
from upgrades.protected import add_keys

from soak.network import Network

NODES = range(5)
# These are never killed, because a restart would hide a leak of memory or files.
SURVIVORS = (0, 1)
# Longer than a node takes to notice that another has stopped answering.
NOTICE_SECONDS = 60


class SoakCluster(MixedCluster):
    def __init__(self, program):
        super().__init__(program, release=None, groups=4, nodes=len(NODES), capacity="1 GiB")
        add_keys(self)
        self.proxy_port = self.free_ports(len(NODES))
        self.network = Network(lambda: {node.number: node.process.pid for node in self.nodes})
        self._resources.callback(self.network.close)
        for node in NODES:
            self.network.proxy(node, self.proxy_port + node, self.port + 3 * node + 1)

    def node_settings(self, number):
        return f'rpc_advertise = "127.0.0.1:{self.proxy_port + number}"\n'

    def wait_until_down(self, node, seen_from):
        """Proves that a fault has an effect."""

        def is_down(view):
            return isinstance(view, str) or node not in view["up"]

        what = f"node {seen_from} to miss node {node}"
        until(what, lambda: self.view(seen_from), NOTICE_SECONDS, accept=is_down, interval=0.5)


@contextlib.contextmanager
def kill(cluster, rng):
    node, other = rng.choice([node for node in NODES if node not in SURVIVORS]), SURVIVORS[0]
    cluster.nodes[node].process.kill()
    cluster.nodes[node].process.wait()
    cluster.wait_until_down(node, other)
    yield f"node {node} is killed"
    cluster.resume(cluster.program, node)


@contextlib.contextmanager
def freeze(cluster, rng):
    node, other = rng.sample(NODES, 2)
    cluster.nodes[node].process.send_signal(signal.SIGSTOP)
    try:
        cluster.wait_until_down(node, other)
        yield f"node {node} is frozen"
    finally:
        cluster.nodes[node].process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def partition(cluster, rng):
    nodes, size = rng.sample(NODES, len(NODES)), rng.choice([1, 2])
    minority, majority = sorted(nodes[:size]), sorted(nodes[size:])
    outward, inward = list(itertools.product(minority, majority)), list(itertools.product(majority, minority))
    name, directions = rng.choice([("to and from", outward + inward), ("from", outward), ("to", inward)])
    cluster.network.cut(directions)
    try:
        cluster.wait_until_down(minority[0], majority[0])
        yield f"traffic {name} nodes {minority} is cut"
    finally:
        cluster.network.cut([])


def sequence(rng):
    """Endless. Each round of three has every kind."""
    while True:
        yield from rng.sample([kill, freeze, partition], 3)
