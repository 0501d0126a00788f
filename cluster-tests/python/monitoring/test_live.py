"""A store of three nodes and a Prometheus that watches it."""

import contextlib
import json
import math
import re
from dataclasses import dataclass

import pytest
import urllib3

from features.sites import connect
from harness.dev import PORTS, running_dev
from harness.processes import server
from harness.s3 import error, keys_of
from harness.tools import tool
from harness.wait import until
from monitoring import BOARDS, PROMETHEUS

pytestmark = pytest.mark.release(part="alerts")

NODES = 3
SECONDS = 60
# `ashlar dev` has its metrics ports 200 above those for S3.
METRICS_OFFSET = 200
# One is kept with the metadata, one goes to the drives.
OBJECTS = {"small": b"a" * 100, "large": b"b" * 300_000}


@dataclass(frozen=True)
class Query:
    """What a panel or an alert asks, and the labels that its text needs."""

    where: str
    expr: str
    labels: set[str]


def board_queries():
    for path in BOARDS:
        for panel in json.loads(path.read_text())["panels"]:
            for target in [] if panel["type"] == "row" else panel["targets"]:
                labels = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
                yield Query(f"{path.name}: {panel['title']}", target["expr"], labels)


def use(clients):
    """Puts and gets objects through every node, and asks for one that does not exist."""
    for s3 in clients:
        s3.create_bucket(Bucket="watched")
        for key, body in OBJECTS.items():
            s3.put_object(Bucket="watched", Key=key, Body=body)
            assert s3.get_object(Bucket="watched", Key=key)["Body"].read() == body
        assert error(s3.get_object, Bucket="watched", Key="none") == "NoSuchKey"


def replicate_and_notify(store, s3, webhook_port):
    """Replication, events and quotas have no metrics until a bucket uses them."""
    s3.create_bucket(Bucket="copied")
    store.cli("bucket", "quota", "copied", "--objects", "100")
    store.cli("jobs", "run", "usage")
    store.cli("bucket", "replicate", "copied", "--to", "copy")
    store.cli("target", "add", "hook", "--webhook", f"http://127.0.0.1:{webhook_port}/")
    rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(
        Bucket="copied", NotificationConfiguration={"QueueConfigurations": [rule]}, SkipDestinationValidation=True
    )
    s3.put_object(Bucket="copied", Key="key", Body=b"")


def fill_history(store, s3):
    """A limit of history has a metric only when it is nearly reached."""
    s3.create_bucket(Bucket="kept")
    store.cli("bucket", "history", "kept", "--keep", "1h", "--limit", "1 KiB")
    for _ in range(2):
        s3.put_object(Bucket="kept", Key="key", Body=bytes(400))


def pair(store, standby):
    """The metrics of a site exist only while it is paired."""
    keys = keys_of(standby.cli("service-account", "create", "--user", "root"))
    store.cli("remote", "add", "b", standby.url(), "--access-key", keys[0], "--secret-file", standby.file("b", keys[1]))
    connect(standby, "a", store, None, "--ca-file", store.certificate)
    store.cli("site", "add", "b", "--yes")


class Prometheus:
    """Uses the example configuration, made quick: it scrapes each second, and alerts do not wait."""

    def __init__(self, folder, port, store_port):
        self.folder, self.port = folder, port
        targets = json.dumps([f"127.0.0.1:{store_port + METRICS_OFFSET + node}" for node in range(NODES)])
        config = (PROMETHEUS / "prometheus.yml").read_text().replace("15s", "1s")
        (folder / "prometheus.yml").write_text(re.sub(r"- targets: \[.*\]", f"- targets: {targets}", config))
        alerts = (PROMETHEUS / "alerts.yml").read_text().replace("interval: 1m", "interval: 1s")
        (folder / "alerts.yml").write_text(re.sub(r" for: \w+", " for: 0s", alerts))

    @contextlib.contextmanager
    def running(self):
        command = [tool("prometheus"), f"--config.file={self.folder / 'prometheus.yml'}"]
        command += [f"--storage.tsdb.path={self.folder / 'series'}", f"--web.listen-address=127.0.0.1:{self.port}"]
        with server(command, self.port, self.folder / "prometheus.log", SECONDS):
            until("Prometheus to be ready", lambda: self.request("-/ready").status, SECONDS, equals=200)
            yield

    def request(self, path, **values):
        return urllib3.request("GET", f"http://127.0.0.1:{self.port}/{path}", fields=values, timeout=SECONDS)

    def get(self, path, **values):
        response = self.request(f"api/v1/{path}", **values)
        assert response.status == 200, (values, response.data)
        return response.json()["data"]

    def finds(self, query):
        """Whether the query now returns numbers, with the labels that it needs."""
        found = self.get("query", query=query.expr.replace("$__rate_interval", "10s"))["result"]
        labels = [series["metric"].keys() for series in found if not math.isnan(float(series["value"][1]))]
        return bool(labels) and query.labels <= set().union(*labels)

    def alert_queries(self):
        """The selectors of each alert with any value of their labels: a healthy store has no 503, for example."""
        for rule in self.get("rules")["groups"][0]["rules"]:
            for name, matchers in re.findall(r"\b(ashlar_\w+|up\b)(?:{(.*?)})?", rule["query"]):
                yield Query(rule["name"], name, set(re.findall(r"(\w+)(?:=|!=|=~|!~)\"", matchers)))

    def firing(self):
        """The name and the drive of each alert."""
        alerts = [alert["labels"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]
        return {(labels["alertname"], labels.get("drive")) for labels in alerts}


def test_queries_find_data_and_a_broken_drive_fires_its_alerts(ashlar, folder, free_ports, new_cluster):
    port = free_ports(PORTS)
    prometheus = Prometheus(folder, free_ports(), port)

    @contextlib.contextmanager
    def running_store():
        with running_dev(ashlar, folder, "--nodes", NODES, "--tls", port=port) as store:
            yield store, [store.s3(node=node) for node in range(NODES)]

    with prometheus.running():
        with running_store() as (store, clients):
            replicate_and_notify(store, clients[0], free_ports())
            fill_history(store, clients[0])
            pair(store, new_cluster(nodes=1, drives=4))
            left = [*board_queries(), *prometheus.alert_queries()]

            def queries_without_data():
                use(clients)
                left[:] = [query for query in left if not prometheus.finds(query)]
                return left

            until("every query to find something", queries_without_data, SECONDS, equals=[], interval=0.2)
            store.cli("site", "remove", "--yes")
            store.cli("bucket", "history", "kept", "--limit", "none")
            until("no alert for a healthy store", prometheus.firing, SECONDS, equals=set(), interval=0.2)
            broken = store.cli("status")["drives"][0]["uuid"]

        # The first drive of the first node is not mounted at the next start.
        drive = folder / "store/node-1/drive-1"
        drive.rename(folder / "device")
        drive.mkdir()
        with running_store() as (store, clients):
            use(clients)
            # Without the drive, the next loss of a node makes data unreadable, so a second alert fires.
            expected = {("AshlarDriveFailed", broken), ("AshlarDataInDanger", None)}
            until("the alerts of the drive", prometheus.firing, SECONDS, equals=expected, interval=0.2)
