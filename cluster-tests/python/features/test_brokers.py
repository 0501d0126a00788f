"""Real brokers: NATS JetStream, and Kafka. Each is stopped while events are written."""

import base64
import json

import pytest

from features.brokers import PASSWORD, Kafka, ask_nats
from features.receiver import by_key, notify, overwrite, rule, size, target
from harness.processes import server
from harness.tools import tool
from harness.wait import until


def through_an_outage(cluster, name, broker):
    """Returns the sizes that were written."""
    with broker():
        cluster.s3().create_bucket(Bucket=name)
        notify(cluster, name, rule(target(cluster, name)["arn"]))
        overwrite(cluster, name, range(5))
    overwrite(cluster, name, range(5, 10))
    assert target(cluster, name)["waiting"] >= 25
    with broker():
        until("the delivery", lambda: target(cluster, name)["waiting"], 60, equals=0)
    notify(cluster, name)
    cluster.cli("target", "remove", name)
    return {f"k{key}": list(range(10)) for key in range(5)}


def test_nats(cluster):
    port, secret = cluster.free_ports(), cluster.file("password", PASSWORD)
    cluster.secrets.append(PASSWORD)
    command = [tool("nats-server"), "-a", "127.0.0.1", "-p", port, "-js", "-sd", cluster.folder / "nats"]

    def broker():
        return server([*command, "--user", "ashlar", "--pass", PASSWORD], port, cluster.folder / "nats.log")

    add = ("target", "add", "nats", "--nats", f"nats://127.0.0.1:{port}", "--subject", "s3.events", "--replace")
    with broker():
        assert "authorization" in cluster.cli(*add)["warnings"][0].lower()
        assert "no JetStream stream" in cluster.cli(*add, "--user", "ashlar", "--secret-file", secret)["warnings"][0]
        ask_nats(port, "STREAM.CREATE.S3", {"name": "S3", "subjects": ["s3.>"]})
    written = through_an_outage(cluster, "nats", broker)
    with broker():
        # The test event comes first. The stream has dropped repeated events.
        assert ask_nats(port, "STREAM.INFO.S3", {})["state"]["messages"] == 51
        stored = [ask_nats(port, "STREAM.MSG.GET.S3", {"seq": number})["message"] for number in range(2, 52)]
    assert by_key([json.loads(base64.b64decode(message["data"]))["Records"][0] for message in stored], size) == written


@pytest.mark.release(part="features")
def test_kafka(cluster):
    """With SASL, and three partitions."""
    kafka = Kafka(cluster)
    port, broker = kafka.port, kafka.running
    add = ("target", "add", "kafka", "--kafka", f"127.0.0.1:{port}", "--topic", "events")
    add += ("--replace", "--user", "ashlar")
    cluster.secrets.append(PASSWORD)
    with broker():
        assert "cannot use" in cluster.cli(*add, "--secret-file", cluster.file("password", "wrong"))["warnings"][0]
        assert "does not exist" in cluster.cli(*add, "--secret-file", cluster.file("password", PASSWORD))["warnings"][0]
        kafka.create("events", 3)
        cluster.cli("target", "test", "kafka")
    written = through_an_outage(cluster, "kafka", broker)
    with broker():
        stored = kafka.read("events")
    first = {}
    for header, key, value in (fields for fields in stored if "Records" in fields[2]):
        record = first.setdefault(header, json.loads(value)["Records"][0])
        assert key == f"kafka/{record['s3']['object']['key']}"
    assert by_key(first.values(), size) == written
