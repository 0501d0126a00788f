"""What a cluster at feature level 4 or higher does besides plain objects, tried through every node of a mixed cluster.

Encryption, object lock, users and policies. Each node is asked with its own command line.
"""

from __future__ import annotations

import json
import random
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import boto3
from botocore.exceptions import ClientError

from store import Failed, Store

if TYPE_CHECKING:
    from upgrade import Cluster

BUCKET = "protected"
KMS_KEY = "photos"
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
# The arguments of a write, and of a read.
ENCRYPTIONS = {
    "sse-s3": ({"ServerSideEncryption": "AES256"}, {}),
    "sse-kms": ({"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": KMS_KEY}, {}),
    "sse-c": (CUSTOMER_KEY, CUSTOMER_KEY),
}


def is_denied(request: Any, **arguments: Any) -> bool:
    try:
        request(**arguments)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 403:
            raise Failed(f"{arguments}: {error}") from None
        return True
    return False


class Protected:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.rounds = 0
        # The name of each version, the arguments of a read of it, and its body.
        self.versions: list[tuple[dict[str, str], dict[str, str], bytes]] = []
        cluster.ask(lambda s3: s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True))
        statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
        document = cluster.folder / "readers.json"
        document.write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        cluster.stores[1].say("policy", "put", "readers", str(document))

    def go_on(self) -> None:
        """Writes through each node, and reads this round and the one before through each. All nodes have to be up."""
        self.rounds += 1
        for node in self.cluster.stores:
            for kind in ENCRYPTIONS:
                self.write(node, kind)
        nodes = list(self.cluster.stores)
        for node, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
            for version in self.versions[-2 * len(nodes) * len(ENCRYPTIONS) :]:
                self.read(node, *version)
            self.grant(node, self.cluster.stores[other])

    def check_all(self) -> None:
        for version in self.versions:
            self.read(random.choice(list(self.cluster.stores)), *version)

    def write(self, node: int, kind: str) -> None:
        writing, reading = ENCRYPTIONS[kind]
        name = {"Bucket": BUCKET, "Key": f"{self.rounds}/{node}/{kind}"}
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": datetime.now(UTC) + timedelta(days=1)}
        body = random.randbytes(random.choice([1000, 100_000]))
        answer, _ = self.cluster.ask(lambda s3: s3.put_object(**name, Body=body, **writing, **lock), node)
        self.versions.append((name | {"VersionId": answer["VersionId"]}, reading, body))

    def read(self, node: int, name: dict[str, str], reading: dict[str, str], body: bytes) -> None:
        if not is_denied(self.cluster.clients[node].delete_object, **name):
            raise Failed(f"node {node} has deleted the locked {name}")
        found, _ = self.cluster.ask(lambda s3: s3.get_object(**name, **reading)["Body"].read(), node)
        if found != body:
            raise Failed(f"node {node} reads other bytes of {name}")

    def grant(self, node: int, other: Store) -> None:
        """A right that is given and taken at one node is in force at another."""
        store, user = self.cluster.stores[node], f"user-{self.rounds}-{node}"
        keys = store.say("user", "create", "--id", user)
        access, secret = keys["access_key"], keys["secret_key"]
        s3 = boto3.client(
            "s3", "us-east-1", endpoint_url=other.url, aws_access_key_id=access, aws_secret_access_key=secret
        )
        name = {"Bucket": BUCKET, "Key": "1/1/sse-s3"}
        for words, denied in [
            (["policy", "attach", "readers", "--user", user], False),
            (["policy", "detach", "readers", "--user", user], True),
            (["policy", "attach", "readers", "--user", user], False),
            (["user", "key", "delete", access], True),
        ]:
            store.say(*words)
            self.cluster.until(
                f"`{' '.join(words)}` at node {node} to be in force",
                lambda denied=denied: is_denied(s3.head_object, **name) == denied,
            )
        store.say("user", "delete", user)
