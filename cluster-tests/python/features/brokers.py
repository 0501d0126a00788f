"""Real brokers on loopback: Kafka from Maven, and the JetStream API of NATS."""

import json
import socket
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from harness import ROOT
from harness.cluster import Cluster
from harness.processes import run, server
from harness.tools import tool

KAFKA = "4.1.2"
PASSWORD = "broker-canary"


def ask_nats(port: int, subject: str, request: dict[str, Any]) -> Any:
    """One request of the JetStream API."""
    body, login = json.dumps(request), json.dumps({"user": "ashlar", "pass": PASSWORD, "verbose": False})
    with socket.create_connection(("127.0.0.1", port), 10) as connection, connection.makefile("rb") as lines:
        connection.sendall(f"CONNECT {login}\r\nSUB r 1\r\nPUB $JS.API.{subject} r {len(body)}\r\n{body}\r\n".encode())
        next(line for line in lines if line.startswith(b"MSG"))
        return json.loads(next(lines))


def self_signed(folder: Path) -> tuple[Path, Path]:
    """The certificate that `openssl req -x509` makes for localhost, which is marked as a CA, and its key."""
    chain, key = folder / "own.pem", folder / "own.key"
    if not chain.exists():
        command = [tool("openssl"), "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]
        run(*command, "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", chain)
    return chain, key


def fetch_kafka(cluster: Cluster) -> Path:
    jars = ROOT / "target/kafka"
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
    return jars


class Kafka:
    """One broker. The user `ashlar` logs in with PLAIN at `port`, and with SCRAM-SHA-512 over TLS at `secure`."""

    def __init__(self, cluster: Cluster) -> None:
        self.port, self.log = cluster.free_ports(4), cluster.folder / "kafka.log"
        sasl, self.plain, controller, secure = (f"127.0.0.1:{self.port + number}" for number in range(4))
        self.secure = secure.replace("127.0.0.1", "localhost")
        self.java = [tool("java"), "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", f"{fetch_kafka(cluster)}/*"]
        self.certificate, key = self_signed(cluster.folder)
        listeners = {"SASL_PLAINTEXT": sasl, "PLAINTEXT": self.plain, "SASL_SSL": self.secure, "CONTROLLER": controller}
        protocols = {name: name for name in listeners} | {"CONTROLLER": "PLAINTEXT"}
        login = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_ashlar="{PASSWORD}";'
        scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": ",".join(f"{name}://{address}" for name, address in listeners.items()),
            "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": login,
            "listener.name.sasl_ssl.sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": scram,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": cluster.file("keystore.pem", key.read_text() + self.certificate.read_text()),
            "log.dirs": cluster.folder / "kafka",
            "offsets.topic.replication.factor": 1,
            "offsets.topic.num.partitions": 1,
            "group.initial.rebalance.delay.ms": 0,
        }
        self.config = cluster.file("kafka.properties", "".join(f"{name}={value}\n" for name, value in settings.items()))
        user = ("--add-scram", f"SCRAM-SHA-512=[name=ashlar,password={PASSWORD}]")
        run(*self.java, "kafka.tools.StorageTool", "format", "-t", "A" * 21 + "w", "-c", self.config, *user)

    def running(self) -> AbstractContextManager[Any]:
        return server([*self.java, "kafka.Kafka", self.config], self.port, self.log, 120)

    def command(self, name: str, *words: object) -> str:
        return run(*self.java, name, "--bootstrap-server", self.plain, *words).stdout

    def create(self, topic: str, partitions: int, *words: str) -> None:
        self.command(
            "org.apache.kafka.tools.TopicCommand", "--create", "--topic", topic, "--partitions", partitions, *words
        )

    def read(self, topic: str) -> list[list[str]]:
        """The header, key and value of every record."""
        ends = self.command("org.apache.kafka.tools.GetOffsetShell", "--topic", topic).split()
        count = sum(int(end.rpartition(":")[2]) for end in ends)
        words = ["--topic", topic, "--from-beginning", "--max-messages", count, "--timeout-ms", 60_000]
        words += ["--property", "print.key=true", "--property", "print.headers=true"]
        lines = self.command("org.apache.kafka.tools.consumer.ConsoleConsumer", *words).splitlines()
        return [line.split("\t") for line in lines if "\t" in line]
