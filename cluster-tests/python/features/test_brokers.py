"""Real brokers: NATS JetStream, and Kafka. Each is stopped while events are written."""

import base64
import json
import socket

import pytest

from features.receiver import by_key, notify, overwrite, rule, size, target
from harness import ROOT
from harness.processes import run, server
from harness.tools import tool
from harness.wait import until

KAFKA = "4.1.2"
PASSWORD = "broker-canary"


def ask_nats(port, subject, request):
    """One request of the JetStream API."""
    body, login = json.dumps(request), json.dumps({"user": "ashlar", "pass": PASSWORD, "verbose": False})
    with socket.create_connection(("127.0.0.1", port), 10) as connection, connection.makefile("rb") as lines:
        connection.sendall(f"CONNECT {login}\r\nSUB r 1\r\nPUB $JS.API.{subject} r {len(body)}\r\n{body}\r\n".encode())
        next(line for line in lines if line.startswith(b"MSG"))
        return json.loads(next(lines))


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
    port, jars = cluster.free_ports(3), ROOT / "target/kafka"
    artifacts = [("org.apache.kafka", name, KAFKA) for name in ("kafka_2.13", "kafka-tools")]
    listed = "".join(
        f"<dependency><groupId>{group}</groupId><artifactId>{name}</artifactId><version>{version}</version></dependency>"
        for group, name, version in artifacts
    )
    cluster.file(
        "pom.xml",
        "<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>broker</artifactId>"
        f"<version>1</version><dependencies>{listed}</dependencies></project>",
    )
    run(tool("mvn"), "-q", "dependency:copy-dependencies", f"-DoutputDirectory={jars}", cwd=cluster.folder)
    java, plain = [tool("java"), "-Xmx512m", "-cp", f"{jars}/*"], f"127.0.0.1:{port + 1}"
    login = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_ashlar="{PASSWORD}";'
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.quorum.voters": f"1@127.0.0.1:{port + 2}",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://{plain},CONTROLLER://127.0.0.1:{port + 2}",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": login,
        "log.dirs": cluster.folder / "kafka",
        "offsets.topic.replication.factor": 1,
    }
    config = cluster.file("kafka.properties", "".join(f"{key}={value}\n" for key, value in settings.items()))
    run(*java, "kafka.tools.StorageTool", "format", "-t", "A" * 21 + "w", "-c", config)

    def broker():
        return server([*java, "kafka.Kafka", config], port, cluster.folder / "kafka.log", 120)

    def kafka_tool(name, *words):
        command = [*java, f"org.apache.kafka.tools.{name}", "--bootstrap-server", plain, "--topic", "events", *words]
        return run(*command).stdout

    add = ("target", "add", "kafka", "--kafka", f"127.0.0.1:{port}", "--topic", "events")
    add += ("--replace", "--user", "ashlar")
    cluster.secrets.append(PASSWORD)
    with broker():
        assert "cannot use" in cluster.cli(*add, "--secret-file", cluster.file("password", "wrong"))["warnings"][0]
        assert "does not exist" in cluster.cli(*add, "--secret-file", cluster.file("password", PASSWORD))["warnings"][0]
        kafka_tool("TopicCommand", "--create", "--partitions", "3")
        cluster.cli("target", "test", "kafka")
    written = through_an_outage(cluster, "kafka", broker)
    with broker():
        shown = ("--property", "print.key=true", "--property", "print.headers=true")
        lines = kafka_tool("consumer.ConsoleConsumer", "--from-beginning", "--timeout-ms", "20000", *shown).splitlines()
    first = {}
    for header, key, value in (line.split("\t") for line in lines if "Records" in line):
        record = first.setdefault(header, json.loads(value)["Records"][0])
        assert key == f"kafka/{record['s3']['object']['key']}"
    assert by_key(first.values(), size) == written
