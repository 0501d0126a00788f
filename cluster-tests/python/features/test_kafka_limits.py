"""A real Kafka with a quota, a small message size, and a self-signed certificate."""

import json
import time

import pytest

from features.brokers import PASSWORD, Kafka
from features.receiver import by_key, delivery_error, notify, overwrite, rule, size, target
from harness.cluster import Cluster
from harness.wait import until

pytestmark = pytest.mark.release(part="services")


@pytest.fixture(scope="module")
def cluster(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as running:
        yield running


@pytest.fixture(scope="module")
def kafka(cluster):
    broker = Kafka(cluster)
    with broker.running():
        yield broker


def backlog(cluster, name, rounds, keys, *flags):
    """Writes objects while the topic does not exist yet, so that batches are full."""
    arn = cluster.cli("target", "add", name, "--topic", name, *flags)["arn"]
    cluster.s3().create_bucket(Bucket=name)
    notify(cluster, name, rule(arn), SkipDestinationValidation=True)
    return overwrite(cluster, name, range(rounds), keys)


def delivered(cluster, kafka, name):
    until("the delivery", lambda: target(cluster, name)["waiting"], 120, equals=0, interval=1)
    return by_key([json.loads(value)["Records"][0] for _, _, value in kafka.read(name)], size)


def test_a_throttled_batch_is_stored_once(cluster, kafka):
    """The pauses are longer than the time-out, and one partition's request waits behind the other's."""
    quota = ("--alter", "--add-config", "producer_byte_rate=8000", "--entity-type", "users", "--entity-name", "ashlar")
    kafka.command("kafka.admin.ConfigCommand", *quota)
    login = ("--user", "ashlar", "--secret-file", cluster.file("password", PASSWORD))
    written = backlog(cluster, "quota", 100, 10, "--kafka", f"127.0.0.1:{kafka.port}", *login)
    kafka.create("quota", 2)
    began = time.monotonic()
    until("the delivery", lambda: target(cluster, "quota")["waiting"], 120, equals=0, interval=1)
    assert time.monotonic() - began > 20, "the quota had no effect"
    assert delivered(cluster, kafka, "quota") == written


def test_a_large_batch_is_split_and_a_large_event_can_be_skipped(cluster, kafka):
    written = backlog(cluster, "small", 10, 5, "--kafka", kafka.plain)
    for key in ("é" * 500, "after"):
        cluster.s3().put_object(Bucket="small", Key=key)
    kafka.create("small", 1, "--config", "max.message.bytes=3000")
    until("the earlier events", lambda: target(cluster, "small")["waiting"], equals=2, interval=1)
    (event,) = target(cluster, "small")["oldest"]
    until("the reason", lambda: delivery_error(cluster), accept=lambda text: "max.message.bytes" in text)
    cluster.cli("target", "skip", "small", event["id"])
    assert delivered(cluster, kafka, "small") == written | {"after": [0]}


def test_scram_over_tls_with_a_dead_first_broker(cluster, kafka):
    kafka.create("secure", 1)
    add = (
        "target",
        "add",
        "secure",
        "--kafka",
        f"127.0.0.1:{cluster.free_ports()},{kafka.secure}",
        "--topic",
        "secure",
    )
    add += ("--user", "ashlar", "--secret-file", cluster.file("password", PASSWORD), "--sasl", "scram-sha-512")
    assert cluster.cli(*add, "--ca-file", kafka.certificate)["warnings"] == []
    cluster.cli("target", "test", "secure")
    assert "--ca-file" in cluster.cli(*add, "--tls", "--replace")["warnings"][0]
