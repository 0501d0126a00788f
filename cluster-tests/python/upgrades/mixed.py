"""A cluster in which each node has a program of its own. Nodes are numbered from 0; their ids begin with 1."""

import json
import re
from datetime import datetime

from harness.cluster import Cluster
from harness.processes import STOP_SECONDS, run
from harness.releases import FIRST_RELEASE
from harness.s3 import ROOT_KEYS
from harness.wait import until

SETTLE_SECONDS = 120
# Each look starts a program.
LOOK_SECONDS = 0.2
# Repair and re-striping pause within an object. With a shorter grace, a released build can find the shards of a
# deleted object gone, and logs them as unreadable.
READ_GRACE = "10s"
# The Raft library reports errors of its own when a node stops in order.
TROUBLE = re.compile(r"^\S+ +ERROR ashlar.*|^thread .* panicked .*", re.MULTILINE)
# What a node says of a read that it refuses.
UNREADABLE = "too few slots of a stripe are readable"


class MixedCluster(Cluster):
    """It is formed by the program of `release`, and has the feature level of that release."""

    def __init__(self, program, release, groups=3, **options):
        super().__init__(program, **options)
        self.release, self.groups = release, groups
        # By the folder of the node. A new node runs `self.program`.
        self.programs = {}
        # When each planned outage began and ended.
        self.outages = []

    def launch(self, folder):
        self.programs[folder] = self.program
        return super().launch(folder)

    def run(self, *words, node=0, check=False):
        """Asks a node with its own program."""
        __tracebackhide__ = True
        program = self.programs[self.nodes[node].folder]
        return run(program, *words, "--admin", self.admin_socket(node), "--json", check=check)

    def form(self, nodes):
        for number in range(nodes):
            self.start(number)
        self.until("a node does not start", self.is_listening)
        self.cli("cluster", "init", "--access-key", ROOT_KEYS[0], "--secret-key", ROOT_KEYS[1])
        for number in range(1, nodes):
            self.cli(*self.join_command(), node=number)
        self.cli("cluster", "bootstrap", "--groups", self.groups, "--read-grace", READ_GRACE)
        self.settle()
        if self.release != FIRST_RELEASE:
            self.cli("upgrade", "finalize")

    def join_command(self):
        token = self.cli("cluster", "token")["join_token"]
        return "cluster", "join", "--peer", f"127.0.0.1:{self.nodes[0].port + 1}", "--token", token

    def running(self):
        return [node.number for node in self.nodes if node.process.poll() is None]

    def halt(self, *nodes):
        """Stops nodes in order."""
        for node in nodes:
            self.nodes[node].process.terminate()
        for node in nodes:
            assert self.nodes[node].process.wait(STOP_SECONDS) == 0

    def resume(self, program, *nodes):
        self.program = str(program)
        for node in nodes:
            self.nodes[node].process = self.launch(self.nodes[node].folder)

    def view(self, node):
        """The nodes that this one sees, and whether it sees a leader among them in all groups; or why it cannot say."""
        assert self.nodes[node].process.poll() is None, f"node {node} has ended"
        done = self.run("status", node=node)
        if done.returncode != 0:
            return done.stderr
        status = json.loads(done.stdout)
        up = {found["id"] for found in status["nodes"] if found["up"]}
        led = bool(status["groups"]) and all(group["leader"] in up for group in status["groups"])
        return {"up": sorted(id - 1 for id in up), "led": led}

    def settle(self):
        """Waits until each running node sees exactly the running nodes, and a leader of every group."""
        running = self.running()
        for node in running:
            what, expected = f"the view of node {node}", {"up": running, "led": True}
            until(what, lambda node=node: self.view(node), SETTLE_SECONDS, equals=expected, interval=LOOK_SECONDS)

    def wait(self, what, look, seconds=SETTLE_SECONDS, **condition):
        """`until` for a look that runs a command."""
        __tracebackhide__ = True
        return until(what, look, seconds, interval=LOOK_SECONDS, **condition)

    def level(self):
        return self.cli("upgrade", "status")["feature_level"]

    def wait_for_verdict(self):
        """After `finalize`, groups may have to look through what they hold."""

        def verdict():
            done = self.run("status", "--check")
            assert done.returncode in (0, 1), done
            return json.loads(done.stdout)["verdict"]

        self.wait("a verdict", verdict, accept=lambda found: found["level"] != "unknown")

    def check_sound(self):
        """Judges replicas by their own condition, and nodes by their logs."""
        groups = self.cli("group", "list")
        assert [replica for replica in groups["replicas"] if replica["condition"] != "sound"] == []
        assert groups["silent_nodes"] == []
        for node in self.nodes:
            troubles = TROUBLE.findall((node.folder / "log").read_text(errors="replace"))
            unexpected = [line for line in troubles if not self.is_of_outage(line)]
            assert unexpected == [], f"node {node.number}; the outages were {self.outages}"

    def is_of_outage(self, line):
        """A request may fail while a node restarts, and a read that does is in the log."""
        if UNREADABLE not in line:
            return False
        when = datetime.fromisoformat(line.split()[0])
        return any(began <= when <= ended for began, ended in self.outages)
