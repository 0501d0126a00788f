"""Metadata groups that are added to a running cluster."""

import json
import random

from features.calls import signed_get
from harness.wait import until

ADDED = 2


def test_added_groups(cluster):
    def loads():
        return {load["group"]: load for load in cluster.cli("group", "list")["loads"]}

    present = len(loads())
    for number in range(present):
        cluster.bucket(f"before-growth-{number}")
    before = loads()
    assert all(load["buckets"] for load in before.values()), before
    cluster.refused("cannot be removed", "cluster", "set", "metadata-groups", present - 1)
    cluster.refused("--force", "cluster", "set", "metadata-groups", 1000)

    cluster.cli("cluster", "set", "metadata-groups", present + 1)
    until("a group to start", lambda: cluster.cli("group", "list")["new_groups"])
    cluster.cli("cluster", "set", "metadata-groups", "auto")
    until("its cancellation", lambda: cluster.cli("group", "list")["new_groups"], accept=lambda new: not new)
    assert len(loads()) == present

    listener = signed_get(f"{cluster.url(2)}/?events=s3%3AObjectCreated%3A%2A&ping=1&prefix=added-")
    for _ in range(2):
        assert not cluster.cli("cluster", "set", "metadata-groups", present + ADDED)["warnings"]
    until("the groups to open", lambda: len(loads()), 60, equals=present + ADDED)
    bodies = {f"added-{number}": random.Random(number).randbytes(100_000) for number in range(ADDED)}
    for name, body in bodies.items():
        cluster.s3().create_bucket(Bucket=name)
        cluster.s3(node=1).put_object(Bucket=name, Key=name, Body=body)
        assert cluster.s3(node=2).get_object(Bucket=name, Key=name)["Body"].read() == body
    added = [load for group, load in loads().items() if group not in before]
    assert [load["buckets"] for load in added] == [1] * ADDED, added
    until("the sizes of the groups", lambda: [load["table_bytes"] for load in loads().values()], accept=all)

    received, lines = set(), iter(listener)

    def read_events():
        received.update(record["s3"]["object"]["key"] for record in json.loads(next(lines))["Records"] or [])
        return received

    until("the events of the added groups", read_events, equals=set(bodies))
    listener.close()
