"""Metadata groups that are added to a running cluster."""

import json
import random

from events import signed_get
from world import until

ADDED = 2


def added_groups(world):
    def loads():
        return {load["group"]: load for load in world.say("group", "list")["loads"]}

    present = len(loads())
    for number in range(present):
        world.bucket(f"before-growth-{number}")
    before = loads()
    assert all(load["buckets"] for load in before.values()), before
    world.refused("cannot be removed", "cluster", "set", "metadata-groups", present - 1)
    world.refused("--force", "cluster", "set", "metadata-groups", 1000)

    world.say("cluster", "set", "metadata-groups", present + 1)
    until("a group to start", lambda: world.say("group", "list")["new_groups"])
    world.say("cluster", "set", "metadata-groups", "auto")
    until("its cancellation", lambda: not world.say("group", "list")["new_groups"])
    assert len(loads()) == present

    listener = signed_get(f"{world.url(2)}/?events=s3%3AObjectCreated%3A%2A&ping=1&prefix=added-")
    for _ in range(2):
        assert not world.say("cluster", "set", "metadata-groups", present + ADDED)["warnings"]
    until("the groups to open", lambda: len(loads()) == present + ADDED, 60)
    bodies = {f"added-{number}": random.Random(number).randbytes(100_000) for number in range(ADDED)}
    for name, body in bodies.items():
        world.s3().create_bucket(Bucket=name)
        world.s3(node=1).put_object(Bucket=name, Key=name, Body=body)
        assert world.s3(node=2).get_object(Bucket=name, Key=name)["Body"].read() == body
    added = [load for group, load in loads().items() if group not in before]
    assert [load["buckets"] for load in added] == [1] * ADDED, added
    until("the sizes of the groups", lambda: all(load["table_bytes"] for load in loads().values()))

    heard, lines = set(), iter(listener)

    def has_heard_all():
        heard.update(record["s3"]["object"]["key"] for record in json.loads(next(lines))["Records"] or [])
        return heard == set(bodies)

    until("the events of the added groups", has_heard_all)
    listener.close()
