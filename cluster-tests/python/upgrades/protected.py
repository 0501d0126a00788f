"""Encryption, object lock, users and policies, tried through every node of a mixed cluster of level 4 or higher."""

import random
from datetime import UTC, datetime, timedelta

from harness.processes import run
from harness.s3 import error, keys_of, policy
from harness.wait import until

BUCKET = "protected"
KMS_KEY = "photos"
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
# The arguments of a write, and of a read.
ENCRYPTIONS = {
    "sse-s3": ({"ServerSideEncryption": "AES256"}, {}),
    "sse-kms": ({"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": KMS_KEY}, {}),
    "sse-c": (CUSTOMER_KEY, CUSTOMER_KEY),
}


def add_keys(cluster):
    """For a cluster that is not formed yet."""
    for name in ([], ["--name", KMS_KEY]):
        run(cluster.program, "key", "new", cluster.folder / "keys", *name)
    cluster.common_settings += f'key_file = "{cluster.folder}/keys"\ns3.customer_keys_over_http = true\n'


class Protected:
    def __init__(self, load):
        self.load, self.cluster = load, load.cluster
        self.rounds = 0
        # The name of each version, the arguments of a read of it, and its body.
        self.versions = []
        load.ask(lambda s3: s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True))
        document = self.cluster.file("readers.json", policy(("Allow", "s3:GetObject", f"{BUCKET}/*")))
        self.cluster.cli("policy", "put", "readers", document)

    def go_on(self):
        """Writes through each node, and reads this round and the one before through each. All nodes have to be up."""
        self.rounds += 1
        nodes = self.cluster.running()
        for node in nodes:
            for kind in ENCRYPTIONS:
                self.write(node, kind)
        for node, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
            for version in self.versions[-2 * len(nodes) * len(ENCRYPTIONS) :]:
                self.read(node, *version)
            self.grant(node, other)

    def check_all(self):
        for version in self.versions:
            self.read(random.choice(self.cluster.running()), *version)

    def write(self, node, kind):
        writing, reading = ENCRYPTIONS[kind]
        name = {"Bucket": BUCKET, "Key": f"{self.rounds}/{node}/{kind}"}
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": datetime.now(UTC) + timedelta(days=1)}
        body = random.randbytes(random.choice([1000, 100_000]))
        answer, _ = self.load.ask(lambda s3: s3.put_object(**name, Body=body, **writing, **lock), node)
        self.versions.append((name | {"VersionId": answer["VersionId"]}, reading, body))

    def read(self, node, name, reading, body):
        assert error(self.load.clients[node].delete_object, **name) == "AccessDenied", f"node {node}: {name}"
        found, _ = self.load.ask(lambda s3: s3.get_object(**name, **reading)["Body"].read(), node)
        assert found == body, f"node {node}: {name}"

    def grant(self, node, other):
        """A right that is given and taken at one node is in force at another."""
        user = f"user-{self.rounds}-{node}"
        keys = keys_of(self.cluster.cli("user", "create", "--id", user, node=node))
        head = self.cluster.s3(keys, other).head_object
        for words, code in [
            (["policy", "attach", "readers", "--user", user], None),
            (["policy", "detach", "readers", "--user", user], "403"),
            (["policy", "attach", "readers", "--user", user], None),
            (["user", "key", "delete", keys[0]], "403"),
        ]:
            self.cluster.cli(*words, node=node)
            what = f"the error of a read at node {other} after `{' '.join(words)}` at node {node}"
            until(what, lambda: error(head, Bucket=BUCKET, Key="1/0/sse-s3"), equals=code)
        self.cluster.cli("user", "delete", user, node=node)
