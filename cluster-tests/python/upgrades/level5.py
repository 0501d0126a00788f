"""The features of level 5, kept in use while the nodes of a cluster are replaced."""

import random

from features.receiver import by_key, notify, rule
from harness.s3 import error, keys_of, policy
from harness.wait import until

from upgrades import load as loads

BUCKET, COPY = "watched", "copy"
# One in each range of BUCKET.
KEYS = ("a", "z")
# One shard on each node, so that any node may stop. The cluster begins with 2+2.
NEW_PROFILE, NEW_SLOTS = "1+2", 3


def name_and_version(record):
    return [record["eventName"], record["s3"]["object"]["versionId"]]


def versions(s3, bucket):
    listed = s3.list_object_versions(Bucket=bucket).get("Versions", [])
    return [(found["Key"], found["VersionId"], found["ETag"]) for found in listed]


class Level5:
    """BUCKET is split, and has events and replication. The load's bucket is re-striped, and split anew in each round.

    The re-striping cannot end before the open uploads of the load do.
    """

    def __init__(self, load, webhook):
        self.load, self.cluster, self.webhook = load, load.cluster, webhook
        self.rounds = 0
        self.events = {key: [] for key in KEYS}
        cli, s3 = self.cluster.cli, self.cluster.s3()
        s3.create_bucket(Bucket=BUCKET)
        cli("bucket", "replicate", BUCKET, "--to", COPY)
        arn = cli("target", "add", "hook", "--webhook", webhook.url)["arn"]
        notify(self.cluster, BUCKET, rule(arn))
        cli("bucket", "split", BUCKET, "--at", "m", "--wait")
        cli("user", "create", "alice")
        cli("user", "group", "create", "analysts")
        cli("policy", "attach", "readonly", "--group", "analysts")
        self.narrow = self.cluster.file("narrow.json", policy(("Allow", "s3:*", f"{BUCKET}/a")))
        cli("cluster", "set", "backup-grace", "1s", "--force")
        cli("cluster", "restripe", NEW_PROFILE, "--yes")

    def go_on(self):
        """Through each node. What it queues is not waited for, so that the next restart can interrupt it."""
        self.rounds += 1
        nodes = self.cluster.running()
        self.write(nodes)
        self.grant(nodes[self.rounds % len(nodes)], nodes)
        self.write(nodes)
        self.boundary = f"client-{2 + self.rounds % 5}"
        self.cluster.cli("bucket", "split", loads.BUCKET, "--at", self.boundary, node=self.rounds % len(nodes))
        assert self.cluster.cli("status")["restripe"]

    def write(self, nodes):
        for node in nodes:
            for key in KEYS:
                body = random.randbytes(random.choice([1000, 100_000]))
                answer = self.load.clients[node].put_object(Bucket=BUCKET, Key=key, Body=body)
                self.events[key].append(["ObjectCreated:Put", answer["VersionId"]])

    def grant(self, node, nodes):
        """A service account that one node creates has, at all nodes, the rights of a group within its own policy."""
        create = ["service-account", "create", "--user", "alice", "--policy", self.narrow]
        keys = keys_of(self.cluster.cli(*create, node=node))
        clients = [self.cluster.s3(keys, other) for other in nodes]

        def errors():
            return [[error(s3.head_object, Bucket=BUCKET, Key=key) for key in KEYS] for s3 in clients]

        for verb, expected in (("add", [None, "403"]), ("remove", ["403", "403"])):
            self.cluster.cli("user", "group", verb, "analysts", "--user", "alice", node=node)
            until(f"the errors of reads after `group {verb}` at node {node}", errors, equals=[expected] * len(nodes))

    def check_all(self):
        """All queued work ends."""
        cli, s3, wait = self.cluster.cli, self.cluster.s3(), self.cluster.wait
        written = versions(s3, BUCKET)
        assert by_key(self.webhook.records(len(written)), name_and_version) == self.events
        wait("the replicas", lambda: versions(s3, COPY), equals=written)
        cli("bucket", "compare", BUCKET, COPY, "--read")
        layout = wait(
            "the split", lambda: cli("bucket", "info", loads.BUCKET)["layout"], accept=lambda it: not it["moves_left"]
        )
        assert [found["start"] for found in layout["ranges"]] == ["", self.boundary]
        wait("the end of the re-striping", lambda: cli("status")["restripe"], accept=lambda left: not left)
        assert {len(chunk["slots"]) for chunk in cli("explain", loads.BUCKET, "long")["chunks"]} == {NEW_SLOTS}
