"""Reading the past of a bucket through an alias, on three nodes. `rights/test_history.py` tests who may do so."""

import datetime
import itertools
import json
import random
import re

import pytest
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from features.calls import CUSTOMER, EXTRACT, V4, details, http, listed, outcome, post, read, send, tar, user
from features.mc import Mc
from harness import ROOT
from harness.cluster import Cluster
from harness.s3 import ROOT_KEYS, error
from harness.wait import until

NAMES = (f"my-past{number}" for number in itertools.count())
LARGE = random.Random(1).randbytes(300_000)
READS = {
    "HeadBucket", "GetBucketLocation", "GetBucketVersioning", "GetObjectLockConfiguration", "ListObjects",
    "ListObjectsV2", "ListObjectVersions", "GetObject", "HeadObject", "GetObjectAcl", "GetObjectAttributes",
    "GetObjectTagging", "GetObjectRetention", "GetObjectLegalHold", "PreflightBucket", "PreflightObject",
}  # fmt: skip


@pytest.fixture(scope="module")
def cluster(ashlar):
    settings = 's3.domain = "s3.localhost"\ns3.customer_keys_over_http = true\ns3.access_log = "-"\n'
    with Cluster(ashlar, settings=Cluster.settings + settings) as running:
        yield running


@pytest.fixture(scope="module")
def s3(cluster):
    return cluster.s3(config=V4)


@pytest.fixture
def bucket(cluster, s3):
    s3.create_bucket(Bucket=(name := next(NAMES)))
    cluster.cli("bucket", "history", name, "--keep", "1h")
    return name


@pytest.fixture
def alias(cluster, s3, bucket):
    """The snapshot `then` has `a` and `dir/b`. Since then `a` was overwritten, `dir/b` deleted and `c` added."""
    s3.put_object(Bucket=bucket, Key="a", Body=b"old", Metadata={"age": "old"}, Tagging="age=old")
    s3.put_object(Bucket=bucket, Key="dir/b", Body=LARGE)
    name = snapshot(cluster, bucket)
    for key in "ac":
        s3.put_object(Bucket=bucket, Key=key, Body=b"newer")
    s3.delete_object(Bucket=bucket, Key="dir/b")
    return name


def snapshot(cluster, bucket, name="then"):
    return cluster.cli("bucket", "snapshot", "create", bucket, name)["alias"]


def contents(s3, bucket):
    return {key: read(s3, bucket, key) for key in listed(s3, bucket)}


def by_id(cluster, bucket):
    return f"sthree-{cluster.cli('bucket', 'history', bucket)['id']}-then-s3alias"


def test_an_alias_shows_the_past(cluster, s3, bucket, alias):
    for node, name in enumerate((alias, f"{bucket}-then-s3alias", by_id(cluster, bucket))):
        assert contents(cluster.s3(node=node), name) == {"a": b"old", "dir/b": LARGE}
    assert contents(s3, bucket) == {"a": b"newer", "c": b"newer"}
    key = {"Bucket": alias, "Key": "a"}
    assert s3.head_object(**key)["Metadata"] == {"age": "old"}
    assert s3.get_object_tagging(**key)["TagSet"] == [{"Key": "age", "Value": "old"}]
    assert s3.get_object_attributes(**key, ObjectAttributes=["ObjectSize"])["ObjectSize"] == 3
    assert s3.get_object(Bucket=alias, Key="dir/b", Range="bytes=-7")["Body"].read() == LARGE[-7:]
    assert error(s3.get_object, Bucket=alias, Key="c") == "NoSuchKey"
    for method in ("list_objects", "list_objects_v2", "list_object_versions"):
        pages = list(s3.get_paginator(method).paginate(Bucket=alias, Delimiter="/", PaginationConfig={"PageSize": 1}))
        found = [
            it for page in pages for kind in ("Contents", "Versions", "CommonPrefixes") for it in page.get(kind, [])
        ]
        assert ([it.get("Key") or it["Prefix"] for it in found], pages[0]["Name"]) == (["a", "dir/"], alias), method


def test_a_time_in_an_idle_bucket(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"old")
    moment = datetime.datetime.now(datetime.UTC) + datetime.timedelta(milliseconds=100)
    alias = f"{bucket}-{moment:%Y%m%dt%H%M%S}{moment.microsecond // 1000:03}z-s3alias"
    until("the moment to pass", lambda: error(s3.head_bucket, Bucket=alias), equals=None)
    s3.delete_object(Bucket=bucket, Key="a")
    assert contents(s3, alias) == {"a": b"old"}


def test_aliases_in_urls_and_hosts(cluster, s3, bucket, alias):
    for client in (s3, cluster.s3(config=Config(signature_version="s3"))):
        url = client.generate_presigned_url("get_object", {"Bucket": alias, "Key": "a"})
        assert http("GET", url).data == b"old"
        url = client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "a"})
        assert outcome(http("GET", url.replace(bucket, alias))) == (403, "SignatureDoesNotMatch")
    host = {"host": f"{alias}.s3.localhost"}
    assert send(cluster, "GET", "/a", headers=host).data == b"old"
    request = AWSRequest("GET", f"{cluster.url()}/a", host)
    S3SigV4QueryAuth(Credentials(*ROOT_KEYS), "s3", "us-east-1").add_auth(request)
    assert http("GET", request.url, headers=host).data == b"old"


def test_cors_rules_are_those_of_the_bucket(cluster, s3, bucket, alias):
    rule = {"AllowedOrigins": ["https://app.test"], "AllowedMethods": ["GET"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    for method, origin in itertools.product(("OPTIONS", "GET"), ("https://app.test", "https://other.test")):
        answer = send(
            cluster, method, f"/{alias}/a", headers={"origin": origin, "access-control-request-method": "GET"}
        )
        assert ("access-control-allow-origin" in answer.headers) == (origin == "https://app.test")


def test_copies_from_the_past(s3, bucket, alias):
    assert error(s3.copy_object, Bucket=bucket, Key="a", CopySource=f"{bucket}/a") == "InvalidRequest"
    s3.copy_object(Bucket=bucket, Key="a", CopySource=f"{alias}/a")
    s3.copy_object(Bucket=bucket, Key="c", CopySource=f"{alias}/a", MetadataDirective="REPLACE")
    upload = {"Bucket": bucket, "Key": "dir/b"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=f"{alias}/dir/b", CopySourceRange="bytes=5-99999")
    parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert contents(s3, bucket) == {"a": b"old", "c": b"old", "dir/b": LARGE[5:100_000]}
    assert [s3.get_object(Bucket=bucket, Key=key)["TagCount"] for key in "ac"] == [1, 1]


def test_a_moment_has_one_version_of_a_key(cluster, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    ids = [s3.put_object(Bucket=bucket, Key="a", Body=body)["VersionId"] for body in (b"first", b"second")]
    alias = snapshot(cluster, bucket)
    s3.delete_object(Bucket=bucket, Key="a", VersionId=ids[1])
    assert [it["VersionId"] for it in s3.list_object_versions(Bucket=alias)["Versions"]] == ids[1:]
    assert [error(s3.get_object, Bucket=alias, Key="a", VersionId=it) for it in ids] == ["NoSuchVersion", None]
    s3.copy_object(Bucket=bucket, Key="a", CopySource=f"{alias}/a", MetadataDirective="REPLACE")
    assert read(s3, bucket, "a") == b"second"


def test_appends_and_customer_keys_in_the_past(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="log", Body=LARGE, WriteOffsetBytes=0)
    s3.put_object(Bucket=bucket, Key="sealed", Body=LARGE, **CUSTOMER)
    alias = snapshot(cluster, bucket)
    s3.put_object(Bucket=bucket, Key="log", Body=b"more", WriteOffsetBytes=len(LARGE))
    s3.delete_object(Bucket=bucket, Key="sealed")
    assert [read(s3, name, "log") for name in (alias, bucket)] == [LARGE, LARGE + b"more"]
    assert error(s3.get_object, Bucket=alias, Key="sealed") == "InvalidRequest"
    assert s3.get_object(Bucket=alias, Key="sealed", **CUSTOMER)["Body"].read() == LARGE


def test_an_alias_refuses_every_other_operation(cluster, s3, bucket, alias):
    table = (ROOT / "s3api/src/table.rs").read_text()
    constants = {"UPLOAD_ID": "uploadId=1", "PART_NUMBER": "partNumber=1", "RESOURCE_TAGS": "resourceTags"}
    answered = set()
    for name, method, level, selectors in re.findall(
        r"^    (\w+) ([A-Z]+) (Bucket|Object) \[(.*?)\]", table, re.MULTILINE
    ):
        query = ["=".join(re.findall(r'"(.*?)"', selectors)), *(constants[it] for it in constants if it in selectors)]
        path = f"/{alias}{'/a' * (level == 'Object')}?{'&'.join(filter(None, query))}"
        answer = send(
            cluster, method, path, headers={"x-amz-copy-source": f"{bucket}/c"} if "COPY" in selectors else {}
        )
        if answer.status == 405:
            assert f"{name} needs the bucket's own name" in details(answer)["Message"]
        else:
            answered.add(name)
    assert answered == READS | {"CreateBucket"}
    assert error(s3.create_bucket, Bucket=alias) == "InvalidBucketName"
    assert outcome(post(s3, alias, {})) == (405, "MethodNotAllowed")
    assert outcome(send(cluster, "GET", f"/{alias}?replication-metrics=2")) == (501, "NotImplemented")
    assert contents(s3, bucket) == {"a": b"newer", "c": b"newer"}


def test_an_unreadable_moment_is_an_error(cluster, s3, bucket, alias):
    s3.create_bucket(Bucket=(plain := next(NAMES)))
    assert send(cluster, "HEAD", f"/{alias}/a").status == 200
    for name, code, reason in (
        (f"{bucket}-20200101t0000z", "InvalidMoment", "begins at"),
        (f"{bucket}-29990101t0000z", "InvalidMoment", "future"),
        (f"{bucket}-never", "InvalidMoment", "no such snapshot"),
        (f"{plain}-20200101t0000z", "InvalidMoment", "no history"),
        ("absent-then", "InvalidMoment", "no bucket absent"),
        ("sthree-999999-then", "InvalidMoment", "no bucket sthree-999999"),
        (f"{bucket}-2027-01-04", "InvalidBucketName", "such as 20270104t1200z"),
        (f"{bucket}-20270230t1200z", "InvalidBucketName", "such as 20270104t1200z"),
    ):
        answers = [send(cluster, "GET", f"/{name}-s3alias{it}") for it in ("", "?max-keys=0", "?versions", "/a")]
        answers.append(send(cluster, "PUT", f"/{bucket}/a", headers={"x-amz-copy-source": f"{name}-s3alias/a"}))
        for answer in answers:
            assert outcome(answer) == (400, code), name
            assert reason in details(answer)["Message"]
        of_s5cmd = send(cluster, "GET", f"/{name}-s3alias?list-type=2", headers={"user-agent": "aws-sdk-go/1.44.298"})
        assert outcome(of_s5cmd) == (403, "AccessDenied")
        for path in ("", "/a"):
            answer = send(cluster, "HEAD", f"/{name}-s3alias{path}")
            assert (answer.status, answer.headers.get("x-amz-bucket-region")) == (400, None)


def test_a_continuation_token_binds_the_moment(cluster, s3, bucket, alias):
    def errors():
        return [error(s3.list_objects_v2, Bucket=name, ContinuationToken=token) for name in (alias, bucket)]

    token = s3.list_objects_v2(Bucket=alias, MaxKeys=1)["NextContinuationToken"]
    assert errors() == [None, "InvalidArgument"]
    cluster.cli("bucket", "snapshot", "delete", bucket, "then", "--yes")
    assert snapshot(cluster, bucket) == alias
    assert errors() == ["InvalidMoment", "InvalidArgument"]
    assert listed(s3, alias) == ["a", "c"]


def test_a_deleted_bucket_is_read_by_its_id(cluster, s3, bucket, alias):
    deleted = by_id(cluster, bucket)
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in "ac"]})
    for change in (s3.delete_bucket, s3.create_bucket):
        change(Bucket=bucket)
        other = cluster.s3(node=2)
        assert error(other.list_objects_v2, Bucket=alias) == "InvalidMoment"
        assert contents(other, deleted) == {"a": b"old", "dir/b": LARGE}
        assert [error(call, Bucket=deleted) for call in (other.head_bucket, other.get_bucket_location)] == [None, None]
    s3.copy_object(Bucket=bucket, Key="a", CopySource=f"{deleted}/a")
    assert contents(s3, bucket) == {"a": b"old"}


def test_every_write_records_its_user(cluster, s3, bucket):
    keys = ["append", "batch", "copy", "delete", "fan", "form", "parts", "put", "tar"]
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key, Body=b"old")
    writer = cluster.s3(user(cluster, "writer", bucket, ("Allow", "s3:*", f"{bucket}/*")), config=V4)
    writer.put_object(Bucket=bucket, Key="append", Body=b"new", WriteOffsetBytes=3)
    writer.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "batch"}]})
    writer.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/put")
    writer.delete_object(Bucket=bucket, Key="delete")
    post(writer, bucket, {"x-minio-fanout-list": json.dumps({"key": "fan"})})
    post(writer, bucket, {})
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = writer.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": writer.upload_part(**upload, PartNumber=1, Body=b"new")["ETag"]}
    writer.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    writer.put_object(Bucket=bucket, Key="put", Body=LARGE)
    writer.put_object(Bucket=bucket, Key="archive", Body=tar("tar"), Metadata=EXTRACT)
    changes = cluster.cli("deleted", f"s3://{bucket}/")["changes"]
    assert {change["key"]: change["user"] for change in changes} == dict.fromkeys(keys, "writer")


@pytest.mark.usefixtures("alias")
def test_a_full_history_refuses_uploads_like_a_quota(cluster, s3, bucket):
    cluster.cli("bucket", "history", bucket, "--limit", "100KiB", "--yes")
    answer = send(cluster, "PUT", f"/{bucket}/a", b"more")
    assert outcome(answer) == (403, "QuotaExceeded")
    assert "history" in details(answer)["Message"]
    s3.delete_object(Bucket=bucket, Key="a")


def test_the_access_log_names_the_real_bucket(cluster, s3, bucket, alias):
    read(s3, alias, "a")
    line = until("its line", lambda: re.search(rf"^{{.*/{alias}/a.*}}$", cluster.logs(), re.MULTILINE))
    assert json.loads(line[0])["bucket"] == bucket


def test_mc_reads_the_past(cluster, s3, bucket, alias, folder):
    mc = Mc(cluster.url(), ROOT_KEYS, folder)
    mc(f"mirror s/{alias} copy")
    assert (folder / "copy/dir/b").read_bytes() == LARGE
    assert mc.run(f"mirror --remove s/{bucket}-never-s3alias copy").returncode != 0
    assert (folder / "copy/a").read_bytes() == b"old"
    mc(f"cp s/{alias}/a s/{bucket}/a")
    assert read(s3, bucket, "a") == b"old"
