"""Under load, a node of the last release grows to nine in three racks, is re-striped and split, and loses a rack."""

from __future__ import annotations

import contextlib
import random
import time
from datetime import UTC, datetime

from protected import Protected
from store import Failed, until
from upgrade import BUCKET, LAST_RELEASE, PART, Cluster, Load, Record, Upload, released_build, sound, up, walked

LIMIT_SECONDS = 1500
RACKS = {"r1": [1, 2, 3], "r2": [4, 5, 6], "r3": [7, 8, 9]}


def expect_refusal(reason, action):
    try:
        action()
    except Failed as error:
        if reason not in str(error):
            raise
    else:
        raise Failed(f"no refusal with `{reason}`")


def until_safe(cluster, domain):
    def look():
        verdict = cluster.stores[1].say("status")["verdict"]
        return verdict["level"] == "safe" and verdict["domain"] == domain and verdict["margin"] >= 1

    cluster.until(f"the cluster to survive the loss of a {domain}", look)


def grow(cluster, ashlar):
    first, settings = cluster.stores[1], cluster.settings
    cluster.drives = 2
    for node in range(2, 9):
        cluster.start(node, ashlar)
        cluster.join(cluster.stores[node])
    expect_refusal("needs a rack label", lambda: first.say("cluster", "set", "failure-domain", "rack"))
    for rack, nodes in RACKS.items():
        first.say("node", "label", *(str(node) for node in nodes if node != 9), f"rack={rack}")
    first.say("cluster", "set", "failure-domain", "rack")

    cluster.start(9, ashlar)
    expect_refusal("rack", lambda: cluster.join(cluster.stores[9]))
    cluster.stores[9].__exit__()
    cluster.settings = settings + 'labels = { rack = "r3" }\n'
    cluster.start(9, ashlar)
    cluster.join(cluster.stores[9])
    cluster.settings = settings
    cluster.wait()
    for node in range(2, 10):
        cluster.connect(node)
    cluster.until("two metadata groups for each node", lambda: len(first.say("group", "list")["loads"]) == 18)
    until_safe(cluster, "rack")


def restripe(cluster, load, upload):
    first = cluster.stores[1]
    preview = first.say("cluster", "restripe", "6+3", "--dry-run")
    if not 0 < preview["space_after_bytes"] < preview["space_before_bytes"] or first.say("status")["restripe"]:
        raise Failed(f"the preview is {preview}")
    planned = first.say("plan", "--profile", "6+3")["after"]
    first.say("cluster", "set", "backup-grace", "1s", "--force")
    first.say("jobs", "pause", "restripe")
    first.say("cluster", "restripe", "6+3", "--yes")
    load.go_on()
    if moved := sum(store.metric("ashlar_transfer_bytes_total") for store in cluster.stores.values()):
        raise Failed(f"the paused job has re-encoded {moved} bytes")
    first.say("jobs", "resume", "restripe")

    def error():
        return next(job["last_error"] for job in first.say("jobs")["jobs"] if job["name"] == "restripe")

    cluster.until("the open upload to be named as the obstacle", lambda: "unfinished uploads" in error())
    upload.add(random.randbytes(PART))
    record = Record()
    upload.complete(record)
    load.ledger["long"] = record
    cluster.until("the old profile to be retired", lambda: not first.say("status")["restripe"])
    if widths := {len(chunk["slots"]) for chunk in first.say("explain", BUCKET, "long")["chunks"]} - {9}:
        raise Failed(f"chunks with {widths} slots are left")
    until_safe(cluster, "rack")
    reached = first.say("plan", "--profile", "6+3")["before"]
    if any(reached[fact] != planned[fact] for fact in ("profile", "margin", "domain", "usable_bytes")):
        raise Failed(f"the plan was {planned}, and the result is {reached}")


def split(cluster):
    first = cluster.stores[1]
    first.say("bucket", "split", BUCKET, "--into", "9")
    cluster.until("the keys to move", lambda: not first.say("bucket", "info", BUCKET)["layout"]["moves_left"])
    ranges = first.say("bucket", "info", BUCKET)["layout"]["ranges"]
    if len({found["group"] for found in ranges}) != 9:
        raise Failed(f"the ranges are {ranges}")


@contextlib.contextmanager
def rack_down(cluster, ashlar, rack):
    first = cluster.stores[1]
    first.say("upgrade", "check", "--rack", rack, "--wait", "2min")
    cluster.period += 1
    began = datetime.now(UTC)
    killed = [cluster.stores.pop(node) for node in RACKS[rack]]
    for store in killed:
        store.process.kill()
    for store in killed:
        store.process.wait()
    until("the rack to be missed", 60, lambda: up(first) == set(cluster.stores))
    yield
    for node in RACKS[rack]:
        cluster.start(node, ashlar)
    cluster.wait()
    cluster.restarts.append((began, datetime.now(UTC)))
    cluster.period += 1


def run(ashlar, folder, port):
    began = time.monotonic()
    released = released_build(folder, LAST_RELEASE)
    with Cluster(folder / "growth", port) as cluster:
        cluster.end, cluster.drives = began + LIMIT_SECONDS, 4
        cluster.make_keys(released)
        cluster.form(released, [1])
        cluster.stores[1].say("upgrade", "finalize")
        walked(cluster)
        protected = Protected(cluster)
        protected.go_on()
        cluster.ask(lambda s3: s3.create_bucket(Bucket=BUCKET))
        with Load(cluster) as load:
            upload = Upload(cluster, "long")
            upload.add(random.randbytes(PART))
            load.go_on()
            cluster.restart(1, ashlar, lambda: None)
            cluster.stores[1].say("upgrade", "finalize")
            cluster.stores[1].say("key", "backup", str(cluster.folder / "keys-backup"))
            cluster.stores[1].say("cluster", "set", "background", "fast")
            grow(cluster, ashlar)
            print(f"three racks after {time.monotonic() - began:.0f} s", flush=True)
            restripe(cluster, load, upload)
            print(f"re-striped after {time.monotonic() - began:.0f} s", flush=True)
            split(cluster)
            with rack_down(cluster, ashlar, "r2"):
                load.go_on()
                load.check()
                warnings = cluster.stores[1].say("status")["verdict"]["warnings"]
                if "domain-down" not in {warning["code"] for warning in warnings}:
                    raise Failed("`status` does not name the rack that is down")
            load.finish()
            until_safe(cluster, "rack")
            load.check()
        protected.check_all()
        sound(cluster)
        if cluster.refusals:
            raise Failed(f"{len(cluster.refusals)} requests failed with all nodes up, first {cluster.refusals[0]}")
    print(
        f"ok growth: {load.writes} writes, {len(load.ledger)} keys as acknowledged, {time.monotonic() - began:.0f} s",
        flush=True,
    )
