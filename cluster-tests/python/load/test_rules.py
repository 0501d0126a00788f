"""Lifecycle rules that must not delete: one that is taken back midway, and those that the first release has kept."""

from __future__ import annotations

import json
import pathlib
import selectors
import socket
import sys
import urllib.parse

from large import boto3_client
from store import Failed, Store, until
from upgrade import FIRST_RELEASE, released_build

OBJECTS = 200_000
# More deleted rows than one page of a listing passes.
GONE = 25_000
# Two commands may be on their way when the rule goes.
LATE_MAX = 1000


def open_bucket(store: Store, bucket: str) -> None:
    """Requests need no signature there, so that the clients leave the processors to the server."""
    client = boto3_client(store)
    client.create_bucket(Bucket=bucket)
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    client.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement]}))


def count(store: Store, bucket: str) -> int:
    return int(store.say("bucket", "stats", bucket)["objects"])


def fill(store: Store, bucket: str, objects: int) -> None:
    """Puts empty objects, 256 at a time."""
    numbers, waiting = iter(range(objects)), selectors.DefaultSelector()

    def put_next(connection: socket.socket) -> None:
        if (number := next(numbers, None)) is None:
            waiting.unregister(connection)
            connection.close()
            return
        if number % 1_000_000 == 0:
            print(f"{bucket}: {number} of {objects} objects", file=sys.stderr)
        connection.sendall(f"PUT /{bucket}/{number:09} HTTP/1.1\r\nHost: store\r\nContent-Length: 0\r\n\r\n".encode())

    for _ in range(256):
        connection = socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(store.url).port or 80))
        waiting.register(connection, selectors.EVENT_READ, connection)
        put_next(connection)
    while waiting.get_map():
        for ready, _events in waiting.select():
            if not (answer := ready.data.recv(4096)).startswith(b"HTTP/1.1 200"):
                raise Failed(answer.decode())
            put_next(ready.data)


def put_rule(store: Store, bucket: str, days: int) -> None:
    rule = {"ID": "over", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": days}}
    boto3_client(store).put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def fill_under_rule(store: Store, bucket: str, objects: int) -> None:
    """The rule is there first, so that the objects have their rows by age."""
    open_bucket(store, bucket)
    put_rule(store, bucket, 100_000)
    fill(store, bucket, objects)


def taken_back(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    words = ["dev", "--dir", str(folder / "rules"), "--listen", f"127.0.0.1:{port}", "--lifecycle-day", "1s"]
    with Store(ashlar, folder, [*words, "--access-key", Store.access_key, "--secret-key", Store.secret_key]) as store:
        client = boto3_client(store)
        fill_under_rule(store, "witness", 1)
        fill_under_rule(store, "mistaken", OBJECTS)
        put_rule(store, "mistaken", 1)
        until("the rule to begin", 60, lambda: count(store, "mistaken") < OBJECTS - GONE)
        client.delete_bucket_lifecycle(Bucket="mistaken")
        saved = count(store, "mistaken")
        if saved < 10 * LATE_MAX:
            raise Failed("the rule was done before it was taken back: nothing was tested")
        # Buckets take turns, so that the work on the first has ended when this one is empty.
        put_rule(store, "witness", 1)
        until("the next pass over the rules", 300, lambda: count(store, "witness") == 0)
        late = saved - count(store, "mistaken")
        if late > LATE_MAX:
            raise Failed(f"{late} objects were deleted after their rule")
        rule = {"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
        (folder / "rules.json").write_text(json.dumps({"Rules": [rule]}))
        planned = int(store.say("bucket", "lifecycle", "plan", "mistaken", "--rules", str(folder / "rules.json"))["versions"])
        if planned != saved - late:
            raise Failed(f"the plan names {planned} of {saved - late} objects")
        put_rule(store, "mistaken", 1)
        until("the rule to delete the rest", 300, lambda: count(store, "mistaken") == 0)
        print(f"{saved} of {OBJECTS} objects were left when the rule was taken back, {late} went after that")


def kept_by_the_release(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    words = ["dev", "--dir", str(folder / "earlier-rules"), "--listen", f"127.0.0.1:{port}"]
    words += ["--access-key", Store.access_key, "--secret-key", Store.secret_key]
    waiting, objects = ["started", "put-again"], 5
    with Store(released_build(folder, FIRST_RELEASE), folder, words) as store:
        client = boto3_client(store)
        for bucket in waiting:
            client.create_bucket(Bucket=bucket)
            put_rule(store, bucket, 1)
            for number in range(objects):
                client.put_object(Bucket=bucket, Key=str(number), Body=b"kept")
    with Store(ashlar, folder, [*words, "--lifecycle-day", "1s"]) as store:

        def is_named(bucket: str) -> bool:
            return f"{bucket} (would delete {objects} versions" in str(store.say("status")["warnings"])

        store.say("upgrade", "finalize")
        until("status to name the rules", 60, lambda: all(map(is_named, waiting)))
        fill_under_rule(store, "witness", 1)
        put_rule(store, "witness", 1)
        until("a pass over the rules", 60, lambda: count(store, "witness") == 0)
        if any(count(store, bucket) != objects for bucket in waiting):
            raise Failed("a rule of the released build has begun by itself")
        store.say("bucket", "lifecycle", "start", "started")
        put_rule(store, "put-again", 1)
        until("both rules to begin", 60, lambda: not any(count(store, bucket) for bucket in waiting))
        until("the warning to go", 60, lambda: "earlier build" not in str(store.say("status")["warnings"]))
    print("rules of the released build waited until they were started or put again")


def run(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    kept_by_the_release(ashlar, folder, port)
    taken_back(ashlar, folder, port)
