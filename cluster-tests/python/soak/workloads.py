"""The soak's clients. Each keeps a ledger of what was acknowledged, and deletes as much as it writes."""

import contextlib
import hashlib
import itertools
import random
from collections import deque
from datetime import UTC, datetime, timedelta

from botocore.exceptions import ClientError
from features.receiver import notify, rule
from features.transfers import caught_up
from load.slots import wait_for_all_slots
from upgrades.load import BUCKET, CLIENTS, Load
from upgrades.protected import ENCRYPTIONS

# How long history and the metadata archive keep what was deleted.
KEEP_SECONDS = 20
WRITE_PAUSE_SECONDS = 1
CATCH_UP_SECONDS = 300


def sha256_or_none(s3, **name):
    try:
        return hashlib.sha256(s3.get_object(**name)["Body"].read()).hexdigest()
    except s3.exceptions.NoSuchKey:
        return None


def is_refused(load, request, code):
    """Whether the answer is this error, and whether an earlier try may have taken effect."""

    def attempt(s3):
        try:
            request(s3)
        except ClientError as refused:
            if refused.response["Error"]["Code"] != code:
                raise
            return True
        return False

    return load.ask(attempt)


class Objects(Load):
    """Puts, multipart uploads, reads, listings and deletes in a split, encrypted bucket with history and snapshots."""

    def __init__(self, cluster):
        self.requests = 0
        self.resting = []
        super().__init__(cluster)
        default = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
        cluster.s3().put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration=default)
        cluster.cli("bucket", "quota", BUCKET, "--bytes", "5 GiB")
        cluster.cli("bucket", "history", BUCKET, "--keep", f"{KEEP_SECONDS}s")
        cluster.cli("bucket", "split", BUCKET, "--at", "client-4", "--wait")

    def ask(self, request, node=None):
        self.requests += 1
        return super().ask(request, node)

    def write(self, key):
        super().write(key)
        self.ending.wait(WRITE_PAUSE_SECONDS)

    def reuse_keys(self):
        """Frees the keys that were resting at the last call, a whole fault ago. Otherwise the data would grow."""
        for record in self.resting:
            record.settled = False
        self.resting = [record for record in list(self.ledger.values()) if record.settled]

    def move_boundary(self, rng):
        """Does not wait for the keys to move, so that the next fault can interrupt that."""
        if not self.cluster.cli("bucket", "info", BUCKET)["layout"]["moves_left"]:
            self.cluster.cli("bucket", "split", BUCKET, "--at", f"client-{rng.randrange(1, CLIENTS)}")

    @contextlib.contextmanager
    def snapshot(self, name):
        """A snapshot from the start must show some keys unchanged at the end."""
        records = dict(random.sample(list(self.ledger.items()), min(len(self.ledger), 10)))
        with contextlib.ExitStack() as held:
            for record in records.values():
                held.enter_context(record.lock)
            alias = self.cluster.cli("bucket", "snapshot", "create", BUCKET, name)["alias"]
            expected = {key: record.sha256 for key, record in records.items()}
        yield
        found = {key: self.ask(lambda s3, key=key: sha256_or_none(s3, Bucket=alias, Key=key))[0] for key in expected}
        assert found == expected, f"snapshot {name}"
        self.cluster.cli("bucket", "snapshot", "delete", BUCKET, name, "--yes")

    def check_all(self):
        for node in self.cluster.running():
            self.check(node)
        present = {key for key, record in self.ledger.items() if record.sha256}
        self.list_keys("", present)
        wait_for_all_slots(self.cluster, BUCKET, present)
        return f"{len(present)} objects and {len(self.ledger) - len(present)} deleted keys through every node"


class Versions:
    """Locked versions with each kind of encryption, in a bucket with events, replication and a lifecycle rule."""

    BUCKET, COPY = "versions", "copy"
    KEPT = 60

    def __init__(self, load, webhook):
        self.load, self.cluster, self.webhook = load, load.cluster, webhook
        # The name of each present version, the arguments of a read of it, and its body.
        self.present = deque()
        self.written = set()
        s3 = self.cluster.s3()
        for bucket in (self.BUCKET, self.COPY):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
            markers = {"Status": "Enabled", "Filter": {}, "Expiration": {"ExpiredObjectDeleteMarker": True}}
            s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [markers]})
        self.cluster.cli("bucket", "replicate", self.BUCKET, "--to", self.COPY, "--deletes")
        arn = self.cluster.cli("target", "add", "hook", "--webhook", webhook.url)["arn"]
        notify(self.cluster, self.BUCKET, rule(arn))

    def step(self):
        self.write(f"{len(self.written):08}")
        self.read(*random.choice(self.present))
        if len(self.present) > self.KEPT:
            self.read(*self.present[0])
            self.delete(self.present.popleft()[0]["Key"])

    def write(self, key):
        writing, reading = random.choice(list(ENCRYPTIONS.values()))
        name, body = {"Bucket": self.BUCKET, "Key": key}, random.randbytes(random.choice([900, 90_000]))
        # A lock that only a bypass ends has the same effect however long a fault delays a request.
        lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": datetime.now(UTC) + timedelta(days=1)}
        answer, _ = self.load.ask(lambda s3: s3.put_object(**name, Body=body, **writing, **lock))
        name["VersionId"] = answer["VersionId"]
        self.written.add((key, name["VersionId"]))
        self.present.append((name, reading, body))
        assert is_refused(self.load, lambda s3: s3.delete_object(**name), "AccessDenied")[0], name

    def read(self, name, reading, body):
        found, _ = self.load.ask(lambda s3: s3.get_object(**name, **reading)["Body"].read())
        assert found == body, name

    def versions(self, bucket, prefix=""):
        def list_all(s3):
            return s3.get_paginator("list_object_versions").paginate(Bucket=bucket, Prefix=prefix).build_full_result()

        return self.load.ask(list_all)[0]

    def delete(self, key):
        """Leaves a delete marker for the lifecycle rule. A repeated put may have left more than one version."""
        name = {"Bucket": self.BUCKET, "Key": key}
        self.load.ask(lambda s3: s3.delete_object(**name))
        for version in self.versions(self.BUCKET, key)["Versions"]:
            delete = name | {"VersionId": version["VersionId"], "BypassGovernanceRetention": True}
            self.load.ask(lambda s3, delete=delete: s3.delete_object(**delete))

    def check_all(self):
        for version in self.present:
            self.read(*version)
        caught_up(self.cluster, self.BUCKET, CATCH_UP_SECONDS)
        keys = {name["Key"] for name, _, _ in self.present}
        for bucket in (self.BUCKET, self.COPY):
            assert {version["Key"] for version in self.versions(bucket)["Versions"]} == keys, bucket
        for name, reading, body in self.present:
            self.read(name | {"Bucket": self.COPY}, reading, body)

        def undelivered():
            records = [record for _, _, message in list(self.webhook.accepted) for record in message.get("Records", [])]
            created = [record["s3"]["object"] for record in records if record["eventName"] == "ObjectCreated:Put"]
            return self.written - {(found["key"], found["versionId"]) for found in created}

        def markers():
            return len(self.versions(self.BUCKET).get("DeleteMarkers", []))

        self.cluster.wait("an event for every put", undelivered, CATCH_UP_SECONDS, equals=set())
        self.cluster.wait("the lifecycle rule to remove all markers", markers, CATCH_UP_SECONDS, equals=0)
        return f"{len(keys)} versions and their replicas, and the deletes and events of {len(self.written)}"


class Appends:
    """Logs that grow by appends. The oldest is deleted when a new one begins."""

    BUCKET = "logs"
    PIECES, KEPT = 20, 3

    def __init__(self, load):
        self.load = load
        self.logs = {}
        self.steps = itertools.count()
        load.cluster.s3().create_bucket(Bucket=self.BUCKET)

    def step(self):
        key = f"{next(self.steps) // self.PIECES:08}"
        before, piece = self.logs.get(key, b""), random.randbytes(random.choice([100, 50_000]))
        append = {"Bucket": self.BUCKET, "Key": key, "Body": piece, "WriteOffsetBytes": len(before)}
        is_late, is_repeated = is_refused(self.load, lambda s3: s3.put_object(**append), "InvalidWriteOffset")
        assert is_repeated or not is_late, f"{key} does not end at {len(before)}"
        self.logs[key] = before + piece
        self.read(key)
        if len(self.logs) > self.KEPT:
            oldest = min(self.logs)
            self.load.ask(lambda s3: s3.delete_object(Bucket=self.BUCKET, Key=oldest))
            del self.logs[oldest]

    def read(self, key):
        found, _ = self.load.ask(lambda s3: sha256_or_none(s3, Bucket=self.BUCKET, Key=key))
        assert found == hashlib.sha256(self.logs[key]).hexdigest(), key

    def check_all(self):
        listed, _ = self.load.ask(lambda s3: s3.list_objects_v2(Bucket=self.BUCKET))
        assert [entry["Key"] for entry in listed["Contents"]] == sorted(self.logs)
        for key in self.logs:
            self.read(key)
        return f"{len(self.logs)} logs"


class Quota:
    """A full bucket, which must refuse every put."""

    BUCKET = "full"

    def __init__(self, load):
        self.load = load
        load.cluster.bucket(self.BUCKET)
        load.cluster.cli("bucket", "quota", self.BUCKET, "--objects", 1)

    def step(self):
        put = {"Bucket": self.BUCKET, "Key": "more", "Body": b"data"}
        assert is_refused(self.load, lambda s3: s3.put_object(**put), "QuotaExceeded")[0]

    def check_all(self):
        listed, _ = self.load.ask(lambda s3: s3.list_objects_v2(Bucket=self.BUCKET))
        assert listed["KeyCount"] == 1
        return "the bucket at its quota"
