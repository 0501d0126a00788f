"""A store of three nodes and a Prometheus that watches it, on loopback ports of their own.

Owns both processes. Runs the queries that it is given and those of the alerts, and breaks a drive to see its alert.
"""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import http.client
import json
import math
import random
import re
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

NODES = 3
START_SECONDS = 60
STOP_SECONDS = 30
ANSWER_SECONDS = 60
# Above the range that the kernel hands out, or below it: nobody gets one of these by chance.
PORTS = range(20000, 32000, 10)
# `ashlar dev` has the ports between nodes 100 above those for S3, and those for metrics 200 above.
METRICS_OFFSET = 200
PROMETHEUS_OFFSET = 300
BUCKET = "watched"
# One is kept with the metadata, one goes to the drives.
OBJECTS = {"small": b"a" * 100, "large": b"b" * 300_000}


class Failed(Exception):
    """Something is not as an operator needs it."""


@dataclass(frozen=True)
class Query:
    """What a panel or an alert asks, and the labels that its text needs."""

    where: str
    expr: str
    labels: set[str]


def until(what: str, seconds: float, look: Callable[[], Any]) -> Any:
    """What `look` answers, once it is true."""
    deadline = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > deadline:
            raise Failed(f"not within {seconds:.0f} s: {what}")
        time.sleep(0.2)
    return found


def free_port() -> int:
    """The first port of a row in which all that are needed are free."""
    offsets = [kind + node for kind in (0, 100, METRICS_OFFSET) for node in range(NODES)] + [PROMETHEUS_OFFSET]
    for port in random.sample(PORTS, len(PORTS)):
        with contextlib.ExitStack() as held, contextlib.suppress(OSError):
            for offset in offsets:
                held.enter_context(socket.create_server(("127.0.0.1", port + offset)))
            return port
    raise Failed("no ports are free")


@contextlib.contextmanager
def process(words: list[str | Path], log: Path, is_up: Callable[[], bool]) -> Iterator[None]:
    """Runs a program from the moment it is up until the end of the block."""
    with log.open("wb") as output:
        running = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        until(f"{words[0]} to start", START_SECONDS, lambda: is_up() or running.poll() is not None)
        if running.poll() is not None:
            raise Failed(f"{words[0]} ended:\n{log.read_text(errors='replace')}")
        yield
    finally:
        running.terminate()
        try:
            running.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            running.kill()
            running.wait()


class Store:
    """`ashlar dev`, spoken to as a client and as an operator."""

    def __init__(self, ashlar: Path, folder: Path, port: int) -> None:
        self.ashlar, self.folder, self.port = ashlar, folder, port
        self.ready = folder / "ready.json"

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.ready.unlink(missing_ok=True)
        words: list[str | Path] = [self.ashlar, "dev", "--dir", self.folder / "store", "--nodes", str(NODES), "--tls"]
        words += ["--listen", f"127.0.0.1:{self.port}", "--ready-file", self.ready]
        with process(words, self.folder / "store.log", self.ready.exists):
            yield

    def drives(self) -> list[dict[str, Any]]:
        admin = json.loads(self.ready.read_text())["nodes"][0]["admin"]
        status = subprocess.run([self.ashlar, "status", "--json", "--admin", admin], capture_output=True, check=True)
        drives: list[dict[str, Any]] = json.loads(status.stdout)["drives"]
        return drives

    def ask(self, node: int, method: str, path: str, body: bytes = b"") -> int:
        """The status of the answer to a request that is signed by Signature Version 4."""
        keys = json.loads(self.ready.read_text())
        host = f"127.0.0.1:{self.port + node}"
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {"host": host, "x-amz-content-sha256": hashlib.sha256(body).hexdigest(), "x-amz-date": now}
        names = ";".join(headers)
        lines = [method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names]
        request = "\n".join([*lines, headers["x-amz-content-sha256"]]).encode()
        scope = [now[:8], "us-east-1", "s3", "aws4_request"]
        key = b"AWS4" + keys["secret_key"].encode()
        text = "\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(request).hexdigest()])
        for part in [*scope, text]:
            key = hmac.digest(key, part.encode(), "sha256")
        credential = f"Credential={keys['access_key']}/{'/'.join(scope)}"
        headers["authorization"] = f"AWS4-HMAC-SHA256 {credential},SignedHeaders={names},Signature={key.hex()}"
        trusted = ssl.create_default_context(cafile=str(self.folder / "store/s3-cert.pem"))
        connection = http.client.HTTPSConnection(host, timeout=ANSWER_SECONDS, context=trusted)
        with contextlib.closing(connection):
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            response.read()
            return response.status

    def use(self) -> None:
        """Puts and gets objects through every node, and asks for one that is not there."""
        for node in range(NODES):
            asked = [self.ask(node, "PUT", f"/{BUCKET}")]
            for key, content in OBJECTS.items():
                asked += [self.ask(node, "PUT", f"/{BUCKET}/{key}", content), self.ask(node, "GET", f"/{BUCKET}/{key}")]
            asked.append(self.ask(node, "GET", f"/{BUCKET}/none"))
            if asked != [200] * 5 + [404]:
                raise Failed(f"node {node + 1} answered {asked}")


class Prometheus:
    """Watches the store by the example configuration, made quick: it scrapes each second, and alerts do not wait."""

    def __init__(self, files: Path, folder: Path, port: int) -> None:
        self.folder = folder
        self.address = f"127.0.0.1:{port + PROMETHEUS_OFFSET}"
        targets = json.dumps([f"127.0.0.1:{port + METRICS_OFFSET + node}" for node in range(NODES)])
        config = (files / "prometheus.yml").read_text().replace("15s", "1s")
        (folder / "prometheus.yml").write_text(re.sub(r"- targets: \[.*\]", f"- targets: {targets}", config))
        alerts = (files / "alerts.yml").read_text().replace("interval: 1m", "interval: 1s")
        (folder / "alerts.yml").write_text(re.sub(r" for: \w+", " for: 0s", alerts))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        words: list[str | Path] = ["prometheus", f"--config.file={self.folder / 'prometheus.yml'}"]
        words += [f"--storage.tsdb.path={self.folder / 'series'}", f"--web.listen-address={self.address}"]
        with process(words, self.folder / "prometheus.log", self.is_up):
            yield

    def is_up(self) -> bool:
        try:
            with urllib.request.urlopen(f"http://{self.address}/-/ready", timeout=ANSWER_SECONDS):
                return True
        except OSError:
            return False

    def get(self, path: str, **values: str) -> Any:
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(values)}"
        try:
            with urllib.request.urlopen(url, timeout=ANSWER_SECONDS) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise Failed(f"{values}: {error.read().decode()}") from error

    def labels(self, expr: str) -> set[str] | None:
        """The labels of what a query finds now; none if that is nothing, or no number."""
        found = self.get("query", query=expr)["result"]
        numbers = [series["metric"].keys() for series in found if not math.isnan(float(series["value"][1]))]
        return set().union(*numbers) if numbers else None

    def alert_queries(self) -> Iterator[Query]:
        """The selectors of each alert with any value of their labels: a sound store has no 503, for example."""
        for rule in self.get("rules")["groups"][0]["rules"]:
            for name, matchers in re.findall(r"\b(ashlar_\w+|up\b)(?:{(.*?)})?", rule["query"]):
                labels = set(re.findall(r"(\w+)(?:=|!=|=~|!~)\"", matchers))
                yield Query(rule["name"], name, labels)

    def firing(self) -> list[dict[str, str]]:
        return [alert["labels"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]


def check_queries(store: Store, prometheus: Prometheus, queries: list[Query]) -> None:
    """Each query finds series with the labels that it needs, while clients use the store."""
    left = queries

    def found(query: Query) -> bool:
        labels = prometheus.labels(query.expr.replace("$__rate_interval", "10s"))
        return labels is not None and query.labels <= labels

    def look() -> bool:
        nonlocal left
        store.use()
        left = [query for query in left if not found(query)]
        return not left

    try:
        until("every query to find something", ANSWER_SECONDS, look)
    except Failed as failed:
        lines = [f"{query.where}: {query.expr} {sorted(query.labels) or ''}" for query in left]
        raise Failed("\n  ".join([str(failed), *lines])) from None


def run(ashlar: Path, files: Path, queries: list[Query]) -> None:
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="ashlar-deploy-") as name:
        folder = Path(name)
        store, prometheus = Store(ashlar, folder, port), Prometheus(files, folder, port)
        with prometheus.running():
            with store.running():
                asked = queries + list(prometheus.alert_queries())
                check_queries(store, prometheus, asked)
                until("no alert to fire for a sound store", ANSWER_SECONDS, lambda: not prometheus.firing())
                broken = store.drives()[0]["uuid"]
            print(f"{len(asked)} queries find something, and no alert fires")

            # The first drive of the first node is not mounted at the next start.
            drive = folder / "store/node-1/drive-1"
            drive.rename(folder / "device")
            drive.mkdir()
            with store.running():
                store.use()
                # Without the drive the next loss of a node makes data unreadable, so that is said as well.
                expected = {("AshlarDriveFailed", broken), ("AshlarDataInDanger", None)}

                def look() -> bool:
                    nonlocal firing
                    firing = {(labels["alertname"], labels.get("drive")) for labels in prometheus.firing()}
                    return firing == expected

                firing: set[tuple[str, str | None]] = set()
                try:
                    until(f"{expected} to fire, and nothing else", ANSWER_SECONDS, look)
                except Failed as failed:
                    raise Failed(f"{failed}, but {firing}") from None
            print("a broken drive makes AshlarDriveFailed and AshlarDataInDanger fire, and nothing else")
