"""A cluster of the released build becomes one of this build, node by node, under load, and loses nothing.

Keeps a ledger of what was acknowledged. A request may fail while a node restarts, and is then tried again.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import hashlib
import json
import lzma
import os
import pathlib
import random
import re
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Self, TypeVar

from botocore import exceptions
from botocore.config import Config

from large import boto3_client
from protected import KMS_KEY, Protected
from store import Failed, Store, until

Answer = TypeVar("Answer")

# For all of it. Requests are tried again, and nodes waited for, until then.
LIMIT_SECONDS = 240
NODES = [1, 2, 3]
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
RELEASES = pathlib.Path(__file__).resolve().parents[1] / "released"
# Their binaries are in RELEASES. The first has no `upgrade finalize`, and no encryption.
FIRST_RELEASE, LAST_RELEASE = "47e26bb", "e9e1db3"
# Shards that a write did not wait for are finished within moments; others need a repair.
NEXT_SECONDS = 5
# Each leader has its replicas compared when it has led for ten minutes; they have a few seconds to answer.
MARK_MS = 620_000
MARK_SECONDS = 900
# The Raft library reports errors of its own when a node stops in order.
TROUBLE = re.compile(r"^\S+ +ERROR ashlar.*|^thread .* panicked .*", re.MULTILINE)
# What a node says of a read that it refuses.
UNREADABLE = "too few slots of a stripe are readable"


@dataclass
class Record:
    """What is known of a key. Whoever holds the lock keeps it from changing."""

    # None: it was deleted, or never written.
    sha256: str | None = None
    # A try without an answer may still take effect, so nothing else is ever written to the key.
    settled: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)


class Cluster:
    """Three nodes, and requests to any of them. To be used with `with`."""

    def __init__(self, folder: pathlib.Path, port: int) -> None:
        self.folder = folder
        self.port = port
        self.end = time.monotonic() + LIMIT_SECONDS
        self.stores: dict[int, Store] = {}
        self.clients: dict[int, Any] = {}
        self.starts = 0
        # Further lines of each node's configuration.
        self.settings = ""
        self.drives = 2
        # Counts up when a node is stopped and when all are there again, so it is odd while a node restarts.
        self.period = 0
        # When each restart began and ended.
        self.restarts: list[tuple[datetime, datetime]] = []
        self.failures = 0
        self.refusals: list[str] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end = 0
        with contextlib.ExitStack() as stack:
            for store in self.stores.values():
                stack.push(store)

    def until(self, what: str, look: Callable[[], Any]) -> Any:
        return until(what, max(0, self.end - time.monotonic()), look)

    def start(self, node: int, ashlar: pathlib.Path) -> None:
        """Each start has its own folder for its log."""
        self.starts += 1
        folder = self.folder / f"start-{self.starts}"
        folder.mkdir(parents=True)
        numbers = range(1, self.drives + 1)
        drives = ", ".join(f'{{ path = "{self.folder}/{node}-{drive}", capacity = "4 GiB" }}' for drive in numbers)
        port = self.port + 3 * node
        (folder / "node.toml").write_text(
            f'data_dir = "{self.folder}/{node}"\ndrives = [{drives}]\ns3_listen = "127.0.0.1:{port}"\n'
            f'rpc_listen = "127.0.0.1:{port + 1}"\nmetrics_listen = "127.0.0.1:{port + 2}"\nmemory_limit = "512 MiB"\n'
            + self.settings
        )
        self.stores[node] = Store(ashlar, folder, ["server", "--config", str(folder / "node.toml")])

    def make_keys(self, ashlar: pathlib.Path) -> None:
        self.folder.mkdir(parents=True)
        for name in ([], ["--name", KMS_KEY]):
            subprocess.run([ashlar, "key", "new", self.folder / "keys", *name], check=True, capture_output=True)
        self.settings = f'key_file = "{self.folder}/keys"\ns3 = {{ customer_keys_over_http = true }}\n'

    def connect(self, node: int) -> None:
        config = Config(retries={"total_max_attempts": 1}, read_timeout=20, max_pool_connections=CLIENTS + READERS)
        self.clients[node] = boto3_client(self.stores[node], config)

    def join(self, other: Store) -> None:
        token = self.stores[1].say("cluster", "token")["join_token"]
        other.say("cluster", "join", "--peer", f"127.0.0.1:{self.port + 3 * NODES[0] + 1}", "--token", token)

    def form(self, ashlar: pathlib.Path, nodes: list[int] = NODES) -> None:
        for node in nodes:
            self.start(node, ashlar)
            self.connect(node)
        first, *others = self.stores.values()
        first.say("cluster", "init", "--access-key", first.access_key, "--secret-key", first.secret_key)
        for other in others:
            self.join(other)
        first.say("cluster", "bootstrap", "--groups", "3", "--read-grace", "3s")
        self.wait()

    def restart(self, node: int, ashlar: pathlib.Path, meanwhile: Callable[[], None]) -> None:
        self.period += 1
        began = datetime.now(UTC)
        self.stores[node].__exit__()
        del self.stores[node]
        others = self.stores.values()
        self.until("a stopped node to be missed", lambda: not any(node in up(store) for store in others))
        meanwhile()
        self.start(node, ashlar)
        self.wait()
        self.restarts.append((began, datetime.now(UTC)))
        self.period += 1

    def wait(self) -> None:
        """Until every node says that all are up and that all groups have a leader."""
        stores = self.stores.values()
        self.until("all nodes to be up", lambda: all(up(store) == set(self.stores) for store in stores))
        self.until("all groups to be led", lambda: all(led(store) for store in stores))

    def ask(self, request: Callable[[Any], Answer], node: int | None = None) -> tuple[Answer, bool]:
        """The answer, and whether a try without one may take effect later. Without a node each try goes to any."""
        unsure = False
        while True:
            period, chosen = self.period, node or random.choice(list(self.clients))
            try:
                return request(self.clients[chosen]), unsure
            except exceptions.ClientError as error:
                if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                    raise Failed(f"node {chosen}: {error}") from None
                failure: Exception = error
            except (exceptions.ConnectionError, exceptions.HTTPClientError, exceptions.IncompleteReadError) as error:
                failure = error
            unsure |= not isinstance(failure, exceptions.EndpointConnectionError)
            self.failures += 1
            if period % 2 == 0 and period == self.period:
                self.refusals.append(f"node {chosen}: {failure}")
            if time.monotonic() > self.end:
                raise Failed(f"node {chosen}, still at the end: {failure}")
            time.sleep(PAUSE_SECONDS)


class Upload:
    """A body in parts, each sent to any node."""

    def __init__(self, cluster: Cluster, key: str) -> None:
        self.cluster = cluster
        self.name = {"Bucket": BUCKET, "Key": key}
        answer, _ = cluster.ask(lambda s3: s3.create_multipart_upload(**self.name))
        self.name["UploadId"] = answer["UploadId"]
        self.parts: list[dict[str, Any]] = []
        self.hash = hashlib.sha256()

    def add(self, body: bytes) -> None:
        number = len(self.parts) + 1
        answer, _ = self.cluster.ask(lambda s3: s3.upload_part(**self.name, PartNumber=number, Body=body))
        self.parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        self.hash.update(body)

    def complete(self, record: Record) -> None:
        parts = {"Parts": self.parts}
        _, unsure = self.cluster.ask(lambda s3: s3.complete_multipart_upload(**self.name, MultipartUpload=parts))
        record.sha256, record.settled = self.hash.hexdigest(), unsure


class Load:
    """Clients that write, delete, read and list all the time, each below its own prefix. To be used with `with`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.ledger: dict[str, Record] = {}
        self.ending = threading.Event()
        self.writes = 0
        self.pool = concurrent.futures.ThreadPoolExecutor(CLIENTS)
        self.running = [self.pool.submit(self.client, f"client-{number}/") for number in range(CLIENTS)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        if error:
            self.cluster.end = 0
        self.ending.set()
        self.pool.shutdown()

    def go_on(self) -> None:
        """Until some more has been written."""
        enough = self.writes + WRITES
        self.cluster.until("the clients to write", lambda: self.writes >= enough)

    def finish(self) -> None:
        """Ends the clients; what one of them found is raised."""
        self.ending.set()
        for client in self.running:
            client.result()

    def client(self, prefix: str) -> None:
        own: dict[str, Record] = {}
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

    def write(self, key: str) -> None:
        body = random.randbytes(random.choices(list(LENGTHS), list(LENGTHS.values()))[0])
        record = self.ledger[key]
        with record.lock:
            if len(body) > PART and random.random() < 0.5:
                upload = Upload(self.cluster, key)
                for start in range(0, len(body), PART):
                    upload.add(body[start : start + PART])
                upload.complete(record)
            else:
                _, record.settled = self.cluster.ask(lambda s3: s3.put_object(Bucket=BUCKET, Key=key, Body=body))
                record.sha256 = hashlib.sha256(body).hexdigest()
        self.writes += 1

    def delete(self, key: str) -> None:
        record = self.ledger[key]
        with record.lock:
            _, record.settled = self.cluster.ask(lambda s3: s3.delete_object(Bucket=BUCKET, Key=key))
            record.sha256 = None

    def read(self, key: str, node: int | None = None) -> None:
        def digest(s3: Any) -> str | None:
            try:
                return hashlib.sha256(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()).hexdigest()
            except s3.exceptions.NoSuchKey:
                return None

        record = self.ledger[key]
        with record.lock:
            found, _ = self.cluster.ask(digest, node)
            if found != record.sha256:
                raise Failed(f"{key} has SHA-256 {found}, acknowledged was {record.sha256}; None: it is not there")

    def list_keys(self, prefix: str, keys: set[str]) -> None:
        answer, _ = self.cluster.ask(lambda s3: s3.list_objects_v2(Bucket=BUCKET, Prefix=prefix))
        found = {entry["Key"] for entry in answer.get("Contents", [])}
        if found != keys:
            raise Failed(f"the list of {prefix} differs from what was acknowledged in {sorted(found ^ keys)}")

    def check(self, node: int | None = None) -> None:
        """Reads all that was acknowledged, while the clients go on."""
        with concurrent.futures.ThreadPoolExecutor(READERS) as pool:
            for reading in [pool.submit(self.read, key, node) for key in list(self.ledger)]:
                reading.result()
        for client in self.running:
            if client.done():
                client.result()


def released_build(folder: pathlib.Path, release: str) -> pathlib.Path:
    """The binary of a release, as it lies beside its frozen stores."""
    packed = RELEASES / release / "ashlar.xz"
    binary = folder / f"ashlar-{release}"
    binary.write_bytes(lzma.decompress(packed.read_bytes()))
    binary.chmod(0o755)
    return binary


def expect_next(ashlar: pathlib.Path, cluster: Cluster, node: int | None, command: str = "next") -> None:
    """`upgrade next` names the node, and says yes or what is in the way: what was written while another one was away."""
    words = ["upgrade", command, "--wait", f"{NEXT_SECONDS}s", "--json", "--admin", cluster.stores[1].admin]
    done = subprocess.run([ashlar, *words], capture_output=True, text=True, check=False)
    answer = json.loads(done.stdout or "{}")
    if answer.get("node", 0) != node or not (answer["may_stop"] or answer["objects"]):
        raise Failed(f"node {node} is next, but `upgrade {command}` says {done.stdout}{done.stderr}")


def expect_level(cluster: Cluster, level: int) -> None:
    found = cluster.stores[1].say("upgrade", "status")["feature_level"]
    if found != level:
        raise Failed(f"the cluster is at feature level {found} instead of {level}")


def run_from_first(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    run(ashlar, folder, port, FIRST_RELEASE)


def run(ashlar: pathlib.Path, folder: pathlib.Path, port: int, release: str = LAST_RELEASE) -> None:
    began = time.monotonic()
    released = released_build(folder, release)
    newest = json.loads(subprocess.check_output([ashlar, "version", "--json"]))["feature_level"]
    with Cluster(folder / f"upgrade-{release}", port) as cluster:
        if release == FIRST_RELEASE:
            cluster.form(released)
            level, protected = 1, None
        else:
            cluster.make_keys(released)
            cluster.form(released)
            level = cluster.stores[1].say("upgrade", "finalize")["feature_level"]
            walked(cluster)
            protected = Protected(cluster)
        cluster.ask(lambda s3: s3.create_bucket(Bucket=BUCKET))
        with Load(cluster) as load:
            # It begins with the released build and ends when no node can go back to it.
            upload = Upload(cluster, "long")
            for node, build in [(1, ashlar), (2, ashlar), (2, released), (2, ashlar), (3, ashlar)]:
                upload.add(random.randbytes(PART))
                load.check()
                if protected:
                    protected.go_on()
                if build == ashlar:
                    # While all nodes report the same build, none is next: the operator chooses the first.
                    is_chosen = node == 1 and release != FIRST_RELEASE
                    expect_next(ashlar, cluster, node, "check" if is_chosen else "next")
                cluster.restart(node, build, load.go_on)
            load.check()
            expect_next(ashlar, cluster, None)
            expect_level(cluster, level)
            if protected:
                protected.go_on()
            cluster.stores[1].say("upgrade", "finalize")
            expect_level(cluster, newest)
            verdict = walked(cluster)
            if protected:
                protected.go_on()
                protected.check_all()
            load.ledger["long"] = Record()
            upload.complete(load.ledger["long"])
            load.finish()
            for node in NODES:
                load.check(node)
        sound(cluster)
        took = time.monotonic() - began
        if os.environ.get("ASHLAR_MARKS"):
            until("every group to have been led for ten minutes", MARK_SECONDS, lambda: marked(cluster.stores[1]))
            sound(cluster)
        if cluster.refusals:
            raise Failed(f"{len(cluster.refusals)} requests failed with all nodes up, first {cluster.refusals[0]}")
    print(
        f"ok upgrade from {release}, level {level} to {newest}: {load.writes} writes, {len(load.ledger)} keys as acknowledged through every node, "
        f"{cluster.failures} requests tried again, {took:.0f} s; {verdict}",
        flush=True,
    )


def up(store: Store) -> set[int]:
    return {node["id"] for node in store.say("status")["nodes"] if node["up"]}


def led(store: Store) -> bool:
    return all(group["leader"] for group in store.say("status")["groups"])


def walked(cluster: Cluster) -> str:
    """The first line of `status --check`, once all groups have looked through what they hold."""
    store = cluster.stores[1]

    def look() -> Any:
        command = [str(store.ashlar), "status", "--check", "--json", "--admin", store.admin]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode > 1:
            raise Failed(f"status --check ends with {done.returncode}: {done.stdout}{done.stderr}")
        verdict = json.loads(done.stdout)["verdict"]
        return verdict["level"] != "unknown" and verdict

    verdict = cluster.until("the groups to have looked through what they hold", look)
    return str(verdict["line"])


def marked(store: Store) -> bool:
    replicas = store.say("group", "list")["replicas"]
    return led(store) and all(replica["leading_ms"] > MARK_MS for replica in replicas if replica["role"] == "leader")


def sound(cluster: Cluster) -> None:
    """Replicas by their own condition, nodes by their logs."""
    groups = cluster.stores[1].say("group", "list")
    unsound = [replica for replica in groups["replicas"] if replica["condition"] != "sound"]
    if unsound or groups["silent_nodes"]:
        raise Failed(f"replicas that are not sound: {unsound}; silent nodes: {groups['silent_nodes']}")
    for log in sorted(cluster.folder.glob("start-*/server.log")):
        for trouble in TROUBLE.findall(log.read_text(errors="replace")):
            if not is_of_restart(trouble, cluster.restarts):
                raise Failed(f"{log.parent.name}: {trouble}")


def is_of_restart(line: str, restarts: list[tuple[datetime, datetime]]) -> bool:
    """A request may fail while a node restarts, and a read that does is in the log."""
    if UNREADABLE not in line:
        return False
    when = datetime.fromisoformat(line.split()[0])
    return any(began <= when <= ended for began, ended in restarts)
