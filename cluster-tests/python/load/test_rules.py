"""Lifecycle rules that must not delete: one that is removed midway, and those that the first release stored."""

import json

import pytest
from harness.dev import running_dev
from harness.releases import FIRST_RELEASE, released_build
from harness.wait import until

from load.buckets import count, fill_under_rule, put_rule
from load.programs import default_client

pytestmark = pytest.mark.release(part="rules")

OBJECTS = 200_000
# More deleted rows than one page of a listing skips.
GONE = 25_000
# Two commands may be in flight when the rule is removed.
LATE_MAX = 1000


def wait_until_empty(store, bucket, seconds):
    until(f"the rule to empty {bucket}", lambda: count(store, bucket), seconds, equals=0, interval=0.2)


def test_a_removed_rule_stops_deleting(ashlar, folder, resources):
    store = resources.enter_context(running_dev(ashlar, folder, "--lifecycle-day", "1s"))
    client = default_client(store)
    fill_under_rule(store, "witness", 1)
    fill_under_rule(store, "mistaken", OBJECTS)
    put_rule(store, "mistaken", 1)
    until("the rule to begin", lambda: count(store, "mistaken"), 60, accept=lambda left: left < OBJECTS - GONE)
    client.delete_bucket_lifecycle(Bucket="mistaken")
    saved = count(store, "mistaken")
    assert saved >= 10 * LATE_MAX, "the rule had finished before it was removed, so nothing was tested"
    # Buckets take turns, so the work on the first has ended when this one is empty.
    put_rule(store, "witness", 1)
    wait_until_empty(store, "witness", 300)
    left = count(store, "mistaken")
    assert saved - left <= LATE_MAX

    rule = {"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
    (folder / "rules.json").write_text(json.dumps({"Rules": [rule]}))
    plan = store.cli("bucket", "lifecycle", "plan", "mistaken", "--rules", folder / "rules.json")
    assert int(plan["versions"]) == left
    put_rule(store, "mistaken", 1)
    wait_until_empty(store, "mistaken", 300)


def test_rules_of_the_first_release_wait_until_they_are_started_or_put_again(ashlar, folder, resources):
    buckets, objects = ["started", "put-again"], 5
    with running_dev(released_build(folder, FIRST_RELEASE), folder) as released:
        client = default_client(released)
        for bucket in buckets:
            client.create_bucket(Bucket=bucket)
            put_rule(released, bucket, 1)
            for number in range(objects):
                client.put_object(Bucket=bucket, Key=str(number), Body=b"kept")
    store = resources.enter_context(running_dev(ashlar, folder, "--lifecycle-day", "1s"))

    def warnings():
        return str(store.cli("status")["warnings"])

    def names_both(text):
        return all(f"{bucket} (would delete {objects} versions" in text for bucket in buckets)

    store.cli("upgrade", "finalize")
    until("status to name the rules", warnings, 60, accept=names_both, interval=0.2)
    fill_under_rule(store, "witness", 1)
    put_rule(store, "witness", 1)
    wait_until_empty(store, "witness", 60)
    assert [count(store, bucket) for bucket in buckets] == [objects, objects]

    store.cli("bucket", "lifecycle", "start", "started")
    put_rule(store, "put-again", 1)
    until("both rules to delete", lambda: [count(store, bucket) for bucket in buckets], 60, equals=[0, 0], interval=0.2)
    until("the warning to end", warnings, 60, accept=lambda text: "earlier build" not in text, interval=0.2)
