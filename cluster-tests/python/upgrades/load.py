"""Clients that keep a ledger of what was acknowledged. A request may fail during an outage, and is then repeated."""

import concurrent.futures
import contextlib
import hashlib
import random
import threading
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime

from botocore import exceptions
from botocore.config import Config
from harness.wait import until

CLIENTS = 8
READERS = 4
# Keys of a client that it goes on to overwrite and delete.
KEYS = 20
PAUSE_SECONDS = 0.2
# What is written while a node is away: its shards are missing, or crowd on the other nodes.
WRITES = 40
# Each length is as frequent as its weight says: with the metadata, in a drive's log, in its extents, of several chunks.
LENGTHS = {1 << 10: 30, 40_000: 30, 300_000: 20, 2 << 20: 14, 11 << 20: 4, 20 << 20: 2}
PART = 5 << 20
BUCKET = "upgrade"
# The longest that a request is repeated, and that the clients take for WRITES.
PATIENCE_SECONDS = 120


@dataclass
class Record:
    """What is known of a key. Whoever holds the lock keeps it from changing."""

    # None: it was deleted, or never written.
    sha256: str | None = None
    # A try without an answer may still take effect, so nothing else is ever written to the key.
    settled: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)


class Upload:
    """A body in parts, each sent to any node."""

    def __init__(self, load, key):
        self.load = load
        self.name = {"Bucket": BUCKET, "Key": key}
        answer, _ = load.ask(lambda s3: s3.create_multipart_upload(**self.name))
        self.name["UploadId"] = answer["UploadId"]
        self.parts = []
        self.hash = hashlib.sha256()

    def add(self, body=None):
        body, number = body or random.randbytes(PART), len(self.parts) + 1
        answer, _ = self.load.ask(lambda s3: s3.upload_part(**self.name, PartNumber=number, Body=body))
        self.parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        self.hash.update(body)

    def complete(self):
        parts = {"Parts": self.parts}
        _, unsure = self.load.ask(lambda s3: s3.complete_multipart_upload(**self.name, MultipartUpload=parts))
        record = self.load.ledger.setdefault(self.name["Key"], Record())
        record.sha256, record.settled = self.hash.hexdigest(), unsure


class Load:
    """Within `with`, clients write, delete, read and list all the time, each below its own prefix."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.clients = {}
        self.connect()
        self.ledger = {}
        self.writes = 0
        # Counts up when an outage begins and when it ends, so it is odd during one.
        self.period = 0
        # Failures while all nodes were up.
        self.refusals = []
        self.ending, self.abandoned = threading.Event(), threading.Event()
        self.pool = concurrent.futures.ThreadPoolExecutor(CLIENTS)
        self.ask(lambda s3: s3.create_bucket(Bucket=BUCKET))

    def __enter__(self):
        self.running = [self.pool.submit(self.client, f"client-{number}/") for number in range(CLIENTS)]
        return self

    def __exit__(self, failure, *_):
        if failure:
            self.abandoned.set()
        self.ending.set()
        self.pool.shutdown()
        if not failure:
            self.check_clients()

    def connect(self):
        """From now on, requests go to all running nodes."""
        config = Config(retries={"total_max_attempts": 1}, read_timeout=20, max_pool_connections=CLIENTS + READERS)
        self.clients = {node: self.cluster.s3(node=node, config=config) for node in self.cluster.running()}

    @contextlib.contextmanager
    def outage(self):
        """Nodes may be stopped and started in it. It ends when the cluster has settled."""
        self.period += 1
        began = datetime.now(UTC)
        yield
        self.cluster.settle()
        self.cluster.outages.append((began, datetime.now(UTC)))
        self.period += 1

    def ask(self, request, node=None):
        """The answer, and whether a try without one may take effect later. Without a node each try goes to any."""
        unsure, deadline = False, time.monotonic() + PATIENCE_SECONDS
        while True:
            period, chosen = self.period, random.choice(list(self.clients)) if node is None else node
            try:
                return request(self.clients[chosen]), unsure
            except exceptions.ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500, f"node {chosen}: {error}"
                failure = error
            except (exceptions.ConnectionError, exceptions.HTTPClientError, exceptions.IncompleteReadError) as error:
                failure = error
            unsure |= not isinstance(failure, exceptions.EndpointConnectionError)
            if period % 2 == 0 and period == self.period:
                self.refusals.append(f"node {chosen}: {failure}")
            if time.monotonic() > deadline or self.abandoned.wait(PAUSE_SECONDS):
                raise failure

    def go_on(self):
        """Waits until some more has been written."""

        def writes():
            self.check_clients()
            return self.writes

        enough = self.writes + WRITES
        until(f"{enough} writes", writes, PATIENCE_SECONDS, accept=lambda count: count >= enough)

    def check_clients(self):
        """Raises what a client has found."""
        for client in self.running:
            if client.done():
                client.result()

    def client(self, prefix):
        own = {}
        while not self.ending.wait(PAUSE_SECONDS):
            free = [key for key, record in own.items() if not record.settled]
            if len(free) < KEYS:
                free = [f"{prefix}{len(own):04}"]
                own[free[0]] = self.ledger[free[0]] = Record()
            key = random.choice(free)
            what = random.random()
            if own[key].sha256 is None or what < 0.4:
                self.write(key)
            elif what < 0.55:
                self.delete(key)
            elif what < 0.9:
                self.read(key)
            else:
                self.list_keys(prefix, {key for key, record in own.items() if record.sha256})

    def write(self, key):
        body = random.randbytes(random.choices(list(LENGTHS), list(LENGTHS.values()))[0])
        record = self.ledger[key]
        with record.lock:
            if len(body) > PART and random.random() < 0.5:
                upload = Upload(self, key)
                for start in range(0, len(body), PART):
                    upload.add(body[start : start + PART])
                upload.complete()
            else:
                _, record.settled = self.ask(lambda s3: s3.put_object(Bucket=BUCKET, Key=key, Body=body))
                record.sha256 = hashlib.sha256(body).hexdigest()
        self.writes += 1

    def delete(self, key):
        record = self.ledger[key]
        with record.lock:
            _, record.settled = self.ask(lambda s3: s3.delete_object(Bucket=BUCKET, Key=key))
            record.sha256 = None

    def read(self, key, node=None):
        def digest(s3):
            try:
                return hashlib.sha256(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()).hexdigest()
            except s3.exceptions.NoSuchKey:
                return None

        record = self.ledger[key]
        with record.lock:
            found, _ = self.ask(digest, node)
            assert found == record.sha256, key

    def list_keys(self, prefix, keys):
        answer, _ = self.ask(lambda s3: s3.list_objects_v2(Bucket=BUCKET, Prefix=prefix))
        found = {entry["Key"] for entry in answer.get("Contents", [])}
        assert found == keys

    def check(self, node=None):
        """Reads all that was acknowledged, while the clients go on."""
        with concurrent.futures.ThreadPoolExecutor(READERS) as pool:
            for reading in [pool.submit(self.read, key, node) for key in list(self.ledger)]:
                reading.result()
        self.check_clients()
