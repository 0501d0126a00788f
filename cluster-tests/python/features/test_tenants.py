"""`top`, `trace`, `explain request`, `usage` and `limits` on three nodes, compared with what the clients did."""

import io
import itertools
import json
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError

from features.calls import V4, send
from harness.cluster import Cluster
from harness.metrics import metric
from harness.processes import run
from harness.s3 import error, keys_of, policy
from harness.wait import until

NAMES = (f"tenant{number}" for number in itertools.count())
MIB = 1 << 20


@pytest.fixture(scope="module")
def store(ashlar):
    with Cluster(ashlar) as started:
        yield started


def tenant(store, *limits):
    """The name and the keys of a new user, who owns a bucket of the same name."""
    keys = keys_of(store.cli("user", "create", name := next(NAMES)))
    if limits:
        store.cli("limits", "--user", name, *limits)
    store.cli("bucket", "create", name, "--owner", name)
    return name, keys


def explained(store, call, **arguments):
    with pytest.raises(ClientError) as refusal:
        call(**arguments)
    return store.cli("explain", "request", refusal.value.response["ResponseMetadata"]["RequestId"], node=2)


def limits(store, *subject, **options):
    shown = store.cli("limits", *subject, **options)["limits"]
    return {state["name"]: state["limit"] for state in shown if state["limit"] is not None}


def test_a_denial_names_its_statement_only_to_the_operator(store):
    name, keys = tenant(store)
    s3, deny = store.s3(keys), ("Deny", "s3:GetObject", f"{name}/*", {"Principal": "*", "Sid": "Closed"})
    s3.put_bucket_policy(Bucket=name, Policy=policy(deny))
    found = explained(store, s3.get_object, Bucket=name, Key="a b")
    assert [found[field] for field in ("user", "client", "node", "key")] == [name, "127.0.0.1", 1, "a b"]
    assert found["reason"] == "s3:GetObject: statement 1 (Closed) of the bucket policy denies it"
    assert b"Closed" not in send(store, "GET", f"/{name}/key", keys=keys).data
    store.refused("was not found", "explain", "request", "0" * 16)
    store.refused("admin:RequestDetails", "explain", "request", found["id"], keys=keys)
    store.bucket("request")
    assert store.cli("explain", "request", "a/key")["size"] == 4


def test_a_trace_has_the_matching_requests_of_all_nodes_and_no_secret(store):
    name, keys = tenant(store)
    words = ["trace", "--json", "--bucket", name, "--prefix", "in/", "--status", "2xx,403"]
    command = ["timeout", "60", store.program, *words, "--admin", store.admin_socket()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as trace:
        assert trace.stderr.readline().startswith("tracing")
        for node, key in itertools.product(range(3), ("out/a", "in/\x1b\n")):
            store.s3(keys, node).put_object(Bucket=name, Key=key, Body=b"data")
            assert error(store.s3(keys, node).get_object, Bucket=name, Key="in/none") == "NoSuchKey"
        url = store.s3(keys, config=V4).generate_presigned_url("get_object", {"Bucket": name, "Key": "in/a"})
        assert urllib3.request("GET", url.replace("?", "%3F")).status == 403
        assert urllib3.request("GET", url.replace("in/a?", "out%253F").replace("&", "%2526")).status == 403
        lines = [json.loads(trace.stdout.readline()) for _ in range(4)]
        trace.terminate()
    expected = {(1, "in/a?XXX"), *((node, "in/\x1b\n") for node in (1, 2, 3))}
    assert {(line["node"], line["key"]) for line in lines} == expected
    assert url.rpartition("=")[2] not in str(lines) + store.logs()


def test_only_authorised_requests_are_charged(store):
    (name, keys), (_, stranger) = tenant(store), tenant(store)
    store.s3(keys).put_bucket_policy(Bucket=name, Policy=policy(("Deny", "s3:*", f"{name}/x", {"Principal": "*"})))
    for node in range(3):
        store.s3(keys, node).put_object(Bucket=name, Key=f"{node}", Body=bytes(1000))
        store.s3(keys, node).get_object(Bucket=name, Key=f"{node}")["Body"].read()
        assert error(store.s3((keys[0], "wrong-secret", None), node).head_bucket, Bucket=name) == "403"
        assert send(store, "GET", f"/{name}/0", keys=stranger).status == 403
        assert "Errors" in store.s3(stranger).delete_objects(Bucket=name, Delete={"Objects": [{"Key": "0"}]})
    until("top", lambda: [row["name"] for row in store.cli("top")["users"]], accept=lambda names: name in names)
    (row,) = store.cli("usage", "--bucket", name)["rows"]
    assert [row[field] for field in ("user", "requests", "sent_bytes", "stored_bytes")] == [name, 7, 3000, 3000]
    assert store.cli("usage", keys=keys)["rows"] == [row]
    for words in (["usage", "--user", name], ["limits", "--user", name], ["limits", "--bucket", name]):
        store.refused("only their own", *words, keys=stranger)
    csv = run(store.program, "usage", "--csv", "--user", name, "--admin", store.admin_socket()).stdout
    assert f',"{name}","{name}",3000,3,7,' in csv
    label = f'kind="user",name="{name}"'
    until("the metric", lambda: metric(store.metrics_url(1), "ashlar_usage_sent_bytes_total", label), equals=1000)
    listed = {bucket["name"]: bucket["stats"]["bytes"] for bucket in store.cli("bucket", "list")["buckets"]}
    assert listed[name] == 3000


def test_usage_is_counted_once_across_restarts_of_all_nodes(ashlar):
    with Cluster(ashlar) as store:
        name, keys = tenant(store)
        for expected in (3, 6):
            store.reads(keys, name, "NoSuchKey")
            for node in store.nodes:
                node.process.terminate()
                assert node.process.wait() == 0
            for node in range(3):
                store.restart(node)
            report = until("all nodes", lambda: store.run("usage"), accept=lambda done: not done.stderr)
            assert [row["requests"] for row in json.loads(report.stdout)["rows"]] == [expected]


def test_a_quota_covers_all_buckets_and_deletes_make_room(store):
    name, keys = tenant(store, "--quota-bytes", "1 MiB", "--quota-objects", "3", "--quota-buckets", "2")
    s3, second = store.s3(keys), f"{name}-2"
    for _ in range(2):
        s3.create_bucket(Bucket=second)
    assert error(store.s3(keys, 1).create_bucket, Bucket=f"{name}-3") == "TooManyBuckets"
    for _ in range(2):
        s3.put_object(Bucket=name, Key="full", Body=bytes(MIB))
    found = explained(store, store.s3(keys, 1).put_object, Bucket=second, Key="more", Body=b"x")
    assert (found["error"], f"quota_bytes of {MIB}" in found["reason"]) == ("QuotaExceeded", True)
    store.cli("jobs", "run", "usage")
    ratios = [(store.metrics_url(node), "ashlar_usage_quota_ratio", f'"{name}"') for node in range(3)]
    until("the ratio", lambda: max(metric(*of) for of in ratios), equals=1)
    s3.delete_object(Bucket=name, Key="full")
    with ThreadPoolExecutor(8) as pool:
        codes = list(pool.map(lambda key: error(s3.put_object, Bucket=second, Key=key, Body=b"x"), "abcdefgh"))
    assert 1 <= codes.count(None) == s3.list_objects_v2(Bucket=second)["KeyCount"] <= 3
    store.cli("limits", "--user", name, "--quota-objects", "none", "--quota-bytes", "none")
    s3.put_object(Bucket=second, Key="more", Body=bytes(2 * MIB))
    assert limits(store, keys=keys) == {"quota_buckets": 2}


def test_a_repeated_part_counts_once(store):
    name, keys = tenant(store, "--quota-bytes", "1 MiB")
    s3, key = store.s3(keys), {"Bucket": name, "Key": "key"}
    part = {**key, "UploadId": s3.create_multipart_upload(**key)["UploadId"], "Body": bytes(700_000)}
    assert [error(s3.upload_part, **part, PartNumber=number) for number in (2, 2, 1)] == [None, None, "QuotaExceeded"]
    assert "exceeded already" in store.run("limits", "--user", name, "--quota-bytes", "1").stderr


def test_default_clients_slow_down_and_finish(store):
    name, keys = tenant(store, "--bytes-per-second", "2 MiB")
    s3, content, began = store.s3(keys, config=Config()), bytes(range(256)) * (12 << 10), time.monotonic()
    s3.upload_fileobj(io.BytesIO(content), name, "key")
    got = s3.get_object(Bucket=name, Key="key")
    assert got["Body"].read() == content
    assert time.monotonic() - began > 2
    store.cli("limits", "--bucket", name, "--requests-per-second", "10")
    began = time.monotonic()
    with ThreadPoolExecutor(10) as pool:
        assert set(pool.map(lambda _: error(s3.head_bucket, Bucket=name), range(30))) == {None}
    assert time.monotonic() - began > 2


def test_copies_wait_for_the_byte_limit(store):
    name, keys = tenant(store, "--bytes-per-second", "1 MiB")
    s3, source = store.s3(keys), {"Bucket": name, "CopySource": f"{name}/key"}
    s3.put_object(Bucket=name, Key="key", Body=bytes(2 * MIB))
    upload = s3.create_multipart_upload(Bucket=name, Key="parts")["UploadId"]
    copies = {
        "object": lambda: s3.copy_object(Key="copy", **source),
        "part": lambda: s3.upload_part_copy(Key="parts", UploadId=upload, PartNumber=1, **source),
    }
    for kind, copy in copies.items():
        began = time.monotonic()
        copy()
        assert time.monotonic() - began > 1, kind


def test_excess_requests_get_slow_down_and_admin_calls_do_not(store):
    name, keys = tenant(store, "--requests-per-second", "1")
    with ThreadPoolExecutor(20) as pool:
        answers = pool.map(lambda _: send(store, "GET", f"/{name}", keys=keys), range(20))
        assert limits(store, keys=keys) == {"requests_per_second": 1}
        refused = next(answer for answer in answers if answer.status == 503)
    found = store.cli("explain", "request", refused.headers["x-amz-request-id"])
    assert (found["error"], found["reason"]) == ("SlowDown", f"user {name} is over its requests_per_second of 1")
    assert found["rate_limit_us"] >= 1_000_000


def test_apply_sets_limits_and_new_users_get_the_defaults(store):
    older, _ = tenant(store)
    users = {"applied": {"access_key": "applied", "secret_key": "s" * 20, "bytes_per_second": "1 MiB/s"}}
    content = {"new_users": {"quota_buckets": 9}, "users": users, "buckets": {"paced": {"requests_per_second": 5}}}
    file = store.file("content.json", json.dumps(content))
    assert [len(store.cli("apply", file)["changes"]) for _ in range(2)] == [5, 0]
    store.cli("limits", "--new-users", "--quota-buckets", "none")
    assert limits(store, "--user", "applied") == {"quota_buckets": 9, "bytes_per_second": MIB}
    assert (limits(store, "--bucket", "paced"), limits(store, "--user", older)) == ({"requests_per_second": 5}, {})
    store.refused("unknown field `quota`", "apply", store.file("wrong.json", '{"new_users": {"quota": 1}}'))
    store.refused("no such user", "limits", "--user", "nobody", "--quota-bytes", "1")
    store.refused("`quota_buckets`", "apply", store.file("wrong.json", '{"users": {"applied": {"quota": 1}}}'))
    store.refused("no such user", "trace", "--user", "nobody")
    store.refused("the lowest rate", "limits", "--user", older, "--requests-per-second", "0")


def test_the_log_level_changes_without_a_restart(store):
    name, keys = tenant(store)

    def is_logged():
        request = store.s3(keys, 1).head_bucket(Bucket=name)["ResponseMetadata"]["RequestId"]
        return bool(re.search(f'{request}.*user="{name}"', store.logs()))

    for level in ("debug", "default"):
        store.cli("cluster", "set", "log-level", level)
        until(level, is_logged, equals=level == "debug", interval=0.5)


def test_a_node_on_a_wildcard_address_names_its_host(store):
    node = store.nodes[2]
    config = node.folder / "node.toml"
    config.write_text(config.read_text().replace('s3_listen = "127.0.0.1', 's3_listen = "0.0.0.0'))
    assert "0.0.0.0" in config.read_text()
    store.restart(2)
    answer = until("the node", lambda: urllib3.request("GET", f"{node.url}/none"), accept=lambda got: got.status == 404)
    assert answer.headers["x-amz-id-2"] == f"ashlar-127.0.0.1:{node.port}"
