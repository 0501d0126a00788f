"""Receivers that refuse an event, restrict their users or expect MinIO's messages, and filters from other stores."""

import json
import ssl
import urllib.parse

import pytest

from features.brokers import PASSWORD, ask_nats, self_signed
from features.receiver import by_key, delivery_error, notify, receiver, rule, size, target
from harness.cluster import Cluster
from harness.processes import server
from harness.s3 import keys_of
from harness.stores import running_minio
from harness.tools import tool
from harness.wait import until


@pytest.fixture(scope="module")
def cluster(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as running:
        yield running


@pytest.fixture
def hook(resources):
    return resources.enter_context(receiver())


def connect(cluster, name, hook, *flags):
    cluster.s3().create_bucket(Bucket=name)
    return cluster.cli("target", "add", name, "--webhook", hook.url, *flags)["arn"]


def configure(s3, bucket, *rules):
    return s3.put_bucket_notification_configuration(
        Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules}
    )


def test_a_refused_event_is_shown_and_skipped(cluster, hook):
    notify(cluster, "refused", rule(connect(cluster, "refused", hook)))
    hook.status, s3 = 503, cluster.s3()
    for length, key in enumerate(["a", "b", "b", "c", "b", "d"]):
        s3.put_object(Bucket="refused", Key=key, Body=b"x" * length)
    hook.answer = lambda message: (422 if size(message["Records"][0]) == 2 else 200, {}, b"")
    until("the earlier events to go", lambda: target(cluster, "refused")["waiting"], equals=4)
    (event,) = target(cluster, "refused")["oldest"]
    assert (event["name"], event["bucket"], event["key"]) == ("ObjectCreated:Put", "refused", "b")
    reason = f"event {event['id']}: the webhook answered 422"
    until("the reason", lambda: delivery_error(cluster), accept=lambda text: reason in text)

    viewer, skip = keys_of(cluster.cli("user", "create", "viewer")), ("target", "skip", "refused")
    rights = {
        "Version": "2012-10-17",
        "Statement": [{"Effect": "Allow", "Action": "admin:ListTargets", "Resource": "*"}],
    }
    cluster.cli("policy", "put", "view", cluster.file("view.json", json.dumps(rights)))
    cluster.cli("policy", "attach", "view", "--user", "viewer")
    (seen,) = (
        one["oldest"][0] for one in cluster.cli("target", "list", keys=viewer)["targets"] if one["name"] == "refused"
    )
    assert (seen["id"], seen["bucket"], seen["key"]) == (event["id"], "", "")
    cluster.refused("admin:SkipEvent", *skip, event["id"], keys=viewer)
    for wrong in ("", "b", "1-0", "1-FFFF", "F" + event["id"][1:]):
        cluster.refused("can be skipped", *skip, wrong)

    cluster.cli(*skip, event["id"])
    cluster.refused("can be skipped", *skip, event["id"])
    assert by_key(hook.records(5), size) == {"a": [0], "b": [1, 4], "c": [3], "d": [5]}
    until("an empty queue", lambda: target(cluster, "refused")["waiting"], equals=0)
    assert target(cluster, "refused")["lost"] == 1
    assert '{"SkipEvent":' in json.dumps(cluster.audit())


def test_an_answer_that_never_ends_confirms_its_event(cluster, hook):
    notify(cluster, "endless", rule(connect(cluster, "endless", hook)), SkipDestinationValidation=True)
    hook.headers = {"Content-Length": 1}
    cluster.s3().put_object(Bucket="endless", Key="k")
    until("an empty queue", lambda: target(cluster, "endless")["waiting"], equals=0)
    assert len(hook.accepted) == 1


def test_filters_may_be_encoded_or_have_stars(cluster, hook):
    cases = [
        ("t/v%3D1/", "", ["t/v=1/a", "t/v%3D1/a"], ["t/v=2/a"]),
        ("my+folder/", "*.jpg", ["my folder/a.jpg", "my+folder/.jpg"], ["myfolder/a.jpg", "my folder/a.jpg2"]),
        ("u/*/in/", "", ["u/a/b/in/c", "u/*/in/"], ["u/in/"]),
        ("c%2B%2A", "%C3%A9", ["c+*é"], ["c *é", "c+xé"]),
        ("100%/%FF?", "", ["100%/%FF?"], ["100%/%FFx"]),
        ("o+p", "+p", ["o p", "o+p"], ["o pq"]),
        ("ab", "b*g", ["abbg", "ab*g"], ["abg"]),
    ]
    arn, s3 = connect(cluster, "filters", hook), cluster.s3()
    notify(cluster, "filters", *(rule(arn, prefix=prefix, suffix=suffix) for prefix, suffix, _, _ in cases))
    for _, _, matching, others in cases:
        for key in matching + others:
            s3.put_object(Bucket="filters", Key=key)
    until("an empty queue", lambda: target(cluster, "filters")["waiting"], equals=0)
    sent = by_key(record for _, _, message in hook.accepted for record in message.get("Records", []))
    assert set(map(urllib.parse.unquote_plus, sent)) == {key for case in cases for key in case[2]}


def test_parts_without_effect_get_a_warning(cluster, hook):
    arn = connect(cluster, "warned", hook)

    def warning(*events, **filters):
        answer = configure(cluster.s3(), "warned", rule(arn, ["s3:ObjectCreated:*", *events], **filters))
        return answer["ResponseMetadata"]["HTTPHeaders"].get("x-ashlar-warning", "")

    assert warning(suffix="*.jpg") == ""
    assert "only literally" in warning(suffix="*a*.jpg")
    for name in ("s3:ObjectAccessed:*", "s3:IntelligentTiering"):
        assert warning(name).startswith(f"{name} is never sent")
        assert f"{name} is never sent" in cluster.logs()
    assert "question mark" in warning(prefix="202?/")


def fields(value, path=""):
    if not isinstance(value, dict):
        return {path: value}
    return {inner: leaf for name, part in value.items() for inner, leaf in fields(part, f"{path}/{name}").items()}


def messages_of(s3, hook):
    """Causes eight events, and returns the fields of each by name and key."""
    where = {"Bucket": "alike"}
    events = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
    configure(s3, "alike", rule("arn:minio:sqs::alike:webhook", events, suffix="*.jpg") | {"Id": "Config"})
    for key in ("ignored.txt", "a b/é*~+=!(&%-_.jpg"):
        s3.put_object(**where, Key=key, Body=b"x")
    s3.put_object(**where, Key="t.jpg", Body=b"x", ContentType="image/jpeg", Metadata={"taken-by": "me"})
    s3.copy_object(**where, Key="c.jpg", CopySource="alike/t.jpg")
    upload = where | {"Key": "m.jpg", "UploadId": s3.create_multipart_upload(**where, Key="m.jpg")["UploadId"]}
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    s3.put_object_tagging(**where, Key="m.jpg", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object_tagging(**where, Key="m.jpg")
    s3.delete_object(**where, Key="c.jpg")
    s3.put_bucket_versioning(**where, VersioningConfiguration={"Status": "Enabled"})
    s3.delete_object(**where, Key="t.jpg")
    until("the events", lambda: len(hook.accepted), equals=8)
    return {(one["EventName"], one["Key"]): fields(one["Records"][0]) for _, _, one in hook.accepted}


def test_the_dialect_has_the_fields_of_a_real_minio(cluster, hook, monkeypatch):
    with receiver() as other:
        monkeypatch.setenv("MINIO_SITE_REGION", "us-east-1")
        monkeypatch.setenv("MINIO_NOTIFY_WEBHOOK_ENABLE_alike", "on")
        monkeypatch.setenv("MINIO_NOTIFY_WEBHOOK_ENDPOINT_alike", other.url)
        with running_minio() as minio:
            minio.s3.create_bucket(Bucket="alike")
            theirs = messages_of(minio.s3, other)
    connect(cluster, "alike", hook, "--dialect", "minio")
    ours = messages_of(cluster.s3(), hook)
    assert ours.keys() == theirs.keys()
    unique = ("eventTime", "-id", "-id-2", "sequencer", "versionId", "userAgent")
    own = {"store-user": "root", minio.url: cluster.url()}
    for event, expected in theirs.items():
        expected.pop("/responseElements/content-length", None)
        if event[0].endswith("DeleteMarkerCreated"):
            del ours[event]["/s3/object/eTag"]
        assert ours[event].keys() == expected.keys(), event
        for path, value in ours[event].items():
            assert value if path.endswith(unique) else value == own.get(expected[path], expected[path]), (event, path)


@pytest.fixture
def nats(cluster, folder, resources):
    """`nats(**settings)` starts a server with a stream, and returns its port."""

    def start(**settings):
        port, config = cluster.free_ports(), cluster.file("nats.conf", json.dumps(settings, indent=1))
        command = [tool("nats-server"), "-a", "127.0.0.1", "-p", port, "-js", "-sd", folder, "-c", config]
        resources.enter_context(server(command, port, folder / "nats.log"))
        ask_nats(port, "STREAM.CREATE.S3", {"name": "S3", "subjects": ["s3.>"]})
        return port

    return start


def test_nats_users_with_few_permissions(cluster, nats):
    users = {
        "ashlar": {"publish": ">"},
        "publisher": {"publish": "s3.events", "subscribe": "_INBOX.>"},
        "deaf": {"publish": "s3.events", "subscribe": {"deny": ">"}},
        "mute": {"publish": "other"},
    }
    listed = [{"user": user, "password": PASSWORD, "permissions": rights} for user, rights in users.items()]
    port = nats(authorization={"users": listed})
    for user in users:
        login = ("--user", user, "--secret-file", cluster.file("password", PASSWORD))
        cluster.cli("target", "add", user, "--nats", f"127.0.0.1:{port}", "--subject", "s3.events", *login)
    cluster.cli("target", "test", "publisher")
    cluster.refused('Subscription to "_INBOX.', "target", "test", "deaf")
    cluster.refused('Publish to "s3.events"', "target", "test", "mute")
    assert ask_nats(port, "STREAM.INFO.S3", {})["state"]["messages"] == 1


def test_nats_with_its_own_certificate_and_a_dead_server(cluster, nats):
    chain, key = self_signed(cluster.folder)
    port = nats(tls={"cert_file": str(chain), "key_file": str(key)}, allow_non_tls=True)
    add = ("target", "add", "tls", "--replace", "--subject", "s3.events", "--ca-file", chain, "--nats")
    assert cluster.cli(*add, f"127.0.0.1:{cluster.free_ports()},localhost:{port}")["warnings"] == []
    cluster.cli("target", "test", "tls")
    assert "not valid for" in cluster.cli(*add, f"127.0.0.1:{port}")["warnings"][0]


def test_a_webhook_with_its_own_certificate_in_der(cluster):
    (chain, key), der = self_signed(cluster.folder), cluster.folder / "own.der"
    der.write_bytes(ssl.PEM_cert_to_DER_cert(chain.read_text()))
    with receiver((chain, key)) as hook:
        add = ("target", "add", "der", "--replace", "--ca-file", der, "--webhook")
        assert "not valid for" in cluster.cli(*add, hook.url)["warnings"][0]
        cluster.cli(*add, hook.url.replace("127.0.0.1", "localhost"))
        cluster.cli("target", "test", "der")
        assert len(hook.accepted) == 1
