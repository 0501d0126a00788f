"""Access log lines, presigned URLs of the JavaScript SDK v2, early quota refusals, and MinIO's extensions."""

import datetime
import json
import os
import re
import socket
import subprocess
import tarfile
import urllib.parse
from xml.etree import ElementTree

import pytest

from features.calls import EXTRACT, V4, http, listed, md5, outcome, post, presign, read, send, tar, user
from harness.s3 import ROOT_KEYS, error, policy
from harness.wait import until

LATER = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)).replace(microsecond=0)
RETENTION = {"retention": "GOVERNANCE", "retainUntil": LATER.strftime("%Y-%m-%dT%H:%M:%SZ")}


def test_access_log(dev):
    """As on AWS, logging is accepted before its target allows it."""

    def log_to(bucket):
        target = {"TargetBucket": "logs", "TargetPrefix": f"{bucket}/"}
        s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": target})

    def allow(prefix):
        service = {"Principal": {"Service": "logging.s3.amazonaws.com"}}
        s3.put_bucket_policy(Bucket="logs", Policy=policy(("Allow", "s3:PutObject", f"logs/{prefix}*", service)))

    def lines(bucket):
        """Operation, key, status, error, bytes sent and object size of each line."""
        cli("jobs", "run", "access-logs")
        text = b"".join(read(s3, "logs", key) for key in listed(s3, "logs") if key.startswith(bucket)).decode()
        rows = [re.findall(r'\[.*?]|".*?"|\S+', line) for line in text.splitlines()]
        assert all(len(row) == 26 and row[1] == bucket for row in rows), text
        return [" ".join(row[6:8] + row[9:13]) for row in rows]

    with dev("--lifecycle-day", "1s") as (s3, cli):
        for bucket in ("logs", "source", "copies", "unlogged"):
            s3.create_bucket(Bucket=bucket)
        log_to("source")
        allow("copies/")
        log_to("copies")
        for key in ("old/key", "a b", "kept"):
            s3.put_object(Bucket="source", Key=key, Body=b"0123456789")
        rule = {"Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 1}}
        s3.put_bucket_lifecycle_configuration(Bucket="source", LifecycleConfiguration={"Rules": [rule]})
        read(s3, "source", "kept")
        s3.get_object(Bucket="source", Key="kept", Range="bytes=2-4")["Body"].read()
        s3.head_object(Bucket="source", Key="kept")
        s3.copy_object(Bucket="copies", Key="copy", CopySource="source/kept")
        s3.copy_object(Bucket="unlogged", Key="copy", CopySource="source/a b")
        upload = s3.create_multipart_upload(Bucket="unlogged", Key="parts")["UploadId"]
        s3.upload_part_copy(Bucket="unlogged", Key="parts", UploadId=upload, PartNumber=1, CopySource="source/kept")
        keys = [{"Key": "a b"}, {"Key": "never"}, {"Key": "kept", "ETag": '"other"'}]
        s3.delete_objects(Bucket="source", Delete={"Objects": keys, "Quiet": True})
        until("the expiry", lambda: cli("jobs", "run", "lifecycle") and listed(s3, "source"), equals=["kept"])
    # A restart delivers the lines that would otherwise wait for five minutes.
    with dev() as (s3, cli):
        copies = until("the log of the copies", lambda: lines("copies"))
        assert lines("source") == []
        allow("")
        source = until("the log of the source", lambda: lines("source"))
    assert [line.split()[:3] for line in copies if "COPY" in line] == [["REST.COPY.OBJECT", "copy", "200"]]
    for expected in (
        "REST.GET.OBJECT kept 200 - 10 10",
        "REST.GET.OBJECT kept 206 - 3 10",
        "REST.HEAD.OBJECT kept 200 - - 10",
        "REST.COPY.OBJECT_GET kept 200 ",
        "REST.COPY.OBJECT_GET a%20b 200 ",
        "REST.COPY.PART_GET kept 200 ",
        "REST.POST.MULTI_OBJECT_DELETE - 200 ",
        "BATCH.DELETE.OBJECT a%20b 204 - ",
        "BATCH.DELETE.OBJECT never 204 - ",
        "BATCH.DELETE.OBJECT kept 412 PreconditionFailed ",
        "S3.EXPIRE.OBJECT old/key - - - 10",
    ):
        assert sum(line.startswith(expected) for line in source) == 1, (expected, source)
    assert not [line for line in source if line.startswith("REST.COPY.OBJECT ")]


def test_presigned_headers(cluster):
    s3 = cluster.s3()
    s3.create_bucket(Bucket="presigned", ObjectOwnership="ObjectWriter")
    headers = {"x-amz-acl": "public-read", "x-amz-meta-note": "a  b&c", "x-amz-tagging": "k=v"}
    headers |= {"Content-Type": "text/css", "Cache-Control": "no-cache", "Content-MD5": md5(b"data")}
    url = presign(s3, "/presigned/key", headers)
    assert "x-amz-acl" in urllib.parse.parse_qs(url)["X-Amz-SignedHeaders"][0]
    for sent in ({}, headers, {"x-amz-cf-id": "added by CloudFront"}):
        assert outcome(http("PUT", url, b"data", sent)) == (200, None), sent
        got = http("GET", f"{cluster.url(1)}/presigned/key")
        names = ("x-amz-meta-note", "Content-Type", "Cache-Control")
        assert (got.data, *map(got.headers.get, names)) == (b"data", *map(headers.get, names))
        assert s3.get_object_tagging(Bucket="presigned", Key="key")["TagSet"] == [{"Key": "k", "Value": "v"}]
        s3.delete_object(Bucket="presigned", Key="key")
    assert outcome(http("PUT", url, b"other")) == (400, "BadDigest")
    assert outcome(http("PUT", url.replace("public-read", "private"), b"data")) == (403, "SignatureDoesNotMatch")
    assert outcome(http("PUT", url, b"data", {"x-amz-acl": "private"}))[0] in (400, 403)
    assert outcome(http("PUT", url, b"data", {"x-amz-meta-more": "unsigned"})) == (403, "AccessDenied")
    # A header that is signed but not in the query must still be sent.
    url = cluster.s3(config=V4).generate_presigned_url(
        "put_object", {"Bucket": "presigned", "Key": "k", "ACL": "private"}
    )
    assert outcome(http("PUT", url, b"data")) == (403, "SignatureDoesNotMatch")
    assert listed(s3, "presigned") == []


def status_before_body(url, length):
    """Announces a PUT of this length, and sends no body."""
    url = urllib.parse.urlsplit(url)
    head = f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {length}\r\n"
    with socket.create_connection((url.hostname, url.port), 10) as connection:
        connection.sendall(f"{head}Expect: 100-continue\r\n\r\n".encode())
        return int(connection.makefile("rb").readline().split()[1])


def test_quota_before_continue(cluster):
    def first_status(length, operation="put_object", **more):
        url = s3.generate_presigned_url(operation, {"Bucket": "quota", "Key": "a/key", **more})
        return status_before_body(url, length)

    s3 = cluster.s3(node=1, config=V4)
    s3.create_bucket(Bucket="quota")
    s3.put_object(Bucket="quota", Key="a/key", Body=bytes(200_000))
    part = {"UploadId": s3.create_multipart_upload(Bucket="quota", Key="a/key")["UploadId"], "PartNumber": 1}
    assert first_status(1 << 30) == 100
    cluster.cli("bucket", "quota", "quota", "--bytes", "1 MiB")
    assert [first_status(length) for length in (1 << 20, (1 << 20) + 1)] == [100, 403]
    assert [first_status(length, "upload_part", **part) for length in (1000, 5 << 20)] == [100, 403]
    assert error(s3.put_object, Bucket="quota", Key="big", Body=bytes(2 << 20)) == "QuotaExceeded"
    # A bucket above its quota still accepts an overwrite that does not grow.
    cluster.cli("bucket", "quota", "quota", "--bytes", "100 KiB")
    s3.put_object(Bucket="quota", Key="a/key", Body=bytes(150_000))
    assert first_status(150_001) == 403


def test_fan_out(cluster):
    def fan(keys, *entries, bucket="fan-out"):
        return post(cluster.s3(keys, config=V4), bucket, {"x-minio-fanout-list": "\n".join(map(json.dumps, entries))})

    s3 = cluster.s3()
    s3.create_bucket(Bucket="fan-out", ObjectLockEnabledForBucket=True)
    writer = user(
        cluster,
        "fan-out-writer",
        "fan-out",
        ("Allow", "s3:PutObject", "fan-out/*"),
        ("Allow", "s3:PutObjectRetention", "fan-out/locked/*"),
        ("Deny", "s3:PutObject", "fan-out/closed/*"),
        ("Deny", "s3:*", "fan-out/*", {"Condition": {"StringEquals": {"s3:object-lock-mode": "COMPLIANCE"}}}),
    )
    for entry, expected in (
        ({"key": "closed/b"}, (403, "AccessDenied")),
        ({"key": "b", **RETENTION}, (403, "AccessDenied")),
        ({"key": "b", "tags": {"k": "v"}}, (403, "AccessDenied")),
        ({"key": "locked/b", **RETENTION, "retention": "COMPLIANCE"}, (403, "AccessDenied")),
        ({"key": "locked/b", "retention": "GOVERNANCE"}, (400, "InvalidArgument")),
    ):
        assert outcome(fan(writer, {"key": "a"}, entry)) == expected, entry
        assert listed(s3, "fan-out") == [], entry
    done = fan(writer, {"key": "locked/first", **RETENTION}, {"key": "free"}, {"key": "locked/last", **RETENTION})
    results = [json.loads(line) for line in done.data.splitlines()]
    assert [result["key"] for result in results] == ["locked/first", "free", "locked/last"]
    for result, retained in zip(results, (LATER, None, LATER), strict=True):
        version = {"Bucket": "fan-out", "Key": result["key"], "VersionId": result["versionId"]}
        got = s3.get_object(**version)
        assert (got["Body"].read(), got.get("ObjectLockRetainUntilDate")) == (b"data", retained)
        assert error(s3.delete_object, **version) == ("AccessDenied" if retained else None)
    done = fan(writer, {"key": "free"}, {"key": "locked/past", **RETENTION, "retainUntil": "2020-01-01T00:00:00Z"})
    assert "future" in json.loads(done.data.splitlines()[1])["error"] and "locked/past" not in listed(s3, "fan-out")
    s3.create_bucket(Bucket="fan-out-plain")
    assert outcome(fan(ROOT_KEYS, {"key": "a", **RETENTION}, bucket="fan-out-plain")) == (400, "InvalidRequest")


def test_listed_metadata(cluster):
    def listing(query, keys=ROOT_KEYS):
        """The metadata and the tags of each key."""
        root = ElementTree.fromstring(send(cluster, "GET", f"/described?{query}", keys=keys).data)
        return {
            entry.findtext("{*}Key"): (
                {field.tag.split("}")[1].lower(): field.text for field in entry.findall("{*}UserMetadata/*")},
                urllib.parse.parse_qsl(entry.findtext("{*}UserTags")),
            )
            for entry in root.findall("{*}Contents") + root.findall("{*}Version")
        }

    s3, keys = cluster.s3(), ("both", "none", "object", "secret", "tags")
    s3.create_bucket(Bucket="described")
    # The second name is valid in a header, but not as an XML element.
    metadata = {"note": "<a&b>", "odd*name": "x"}
    for key in keys:
        tagging = "class=secret" if key == "secret" else "a%20b=c%2Bd&e=f"
        s3.put_object(Bucket="described", Key=key, Metadata=metadata, ContentType="text/css", Tagging=tagging)
    secret = {"Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}}
    reader = user(
        cluster,
        "described-reader",
        "described",
        ("Allow", "s3:ListBucket*", "described"),
        *[
            ("Allow", ["s3:GetObject", "s3:GetObjectVersion"], f"described/{key}")
            for key in ("both", "object", "secret")
        ],
        *[("Allow", "s3:GetObject*Tagging", f"described/{key}") for key in ("both", "tags", "secret")],
        ("Deny", "s3:GetObject*", "described/*", secret),
    )
    fields, tags = {"content-type": "text/css", "x-amz-meta-note": "<a&b>"}, [("a b", "c+d"), ("e", "f")]
    nothing = dict.fromkeys(keys, ({}, []))
    for query in ("list-type=2", "versions="):
        assert listing(query) == nothing
        assert listing(f"{query}&metadata=true")["none"] == (fields, tags)
        shown = {"both": (fields, tags), "object": (fields, []), "tags": ({}, tags)}
        assert listing(f"{query}&metadata=true", reader) == nothing | shown


def pax(headers):
    return {"pax_headers": {f"minio.metadata.{name}": value for name, value in headers.items()}}


def test_tar_extraction(cluster):
    s3, archive = cluster.s3(), {"Bucket": "tar", "Key": "archive.tar", "Metadata": EXTRACT}
    s3.create_bucket(Bucket="tar")
    for body in (
        b"not a tar file" * 100,
        tar("a", mode="w:bz2"),
        tar("a", mode="w:xz"),
        tar("a", "b" * 90)[:1540],
        tar("a", "../b"),
        tar("a", ("b", {"pax_headers": {"minio.versionId": "1"}})),
    ):
        assert error(s3.put_object, **archive, Body=body) == "InvalidRequest", body[:20]
    assert error(s3.put_object, **archive, Body=tar("a", "b" * 1025)) == "KeyTooLongError"
    assert error(s3.put_object, **archive, Body=tar("a"), ContentMD5=md5(b"")) == "BadDigest"
    assert error(s3.put_object, **archive, Body=tar("a"), ChecksumCRC32="AAAAAA==") == "BadDigest"
    url = presign(s3, "/tar/archive.tar", {"x-amz-meta-snowball-auto-extract": "true"})
    assert [status_before_body(url, length) for length in (1 << 20, (5 << 30) + 1)] == [100, 400]
    assert "empty" in s3.put_object(**archive, Body=b"")["ResponseMetadata"]["HTTPHeaders"]["x-ashlar-warning"]
    assert listed(s3, "tar") == []

    names = ["dir/" + "long" * 50, "größe", *(f"many/{number:02}" for number in range(40))]
    own = ("./own", pax({"Content-Type": "text/css", "X-Amz-Meta-Of": "entry", "X-Amz-Tagging": "k=v"}))
    body = tar(("dir", {"type": tarfile.DIRTYPE}), *names, own)
    metadata = EXTRACT | {"minio-snowball-prefix": "to", "of": "archive"}
    s3.put_object(**archive | {"Metadata": metadata}, Body=body, ContentType="application/x-tar")
    assert listed(s3, "tar") == [f"to/{name}" for name in (*names, "own")]
    assert [read(s3, "tar", f"to/{name}").decode() for name in names] == names
    plain, own = (s3.get_object(Bucket="tar", Key=key) for key in ("to/größe", "to/own"))
    assert plain["Metadata"] == {"of": "archive"} and plain["ContentType"] != "application/x-tar"
    assert (own["Metadata"], own["ContentType"], own["TagCount"]) == ({"of": "entry"}, "text/css", 1)
    s3.put_object(**archive | {"Metadata": {"snowball-auto-extract": "false"}}, Body=body)
    assert read(s3, "tar", "archive.tar") == body


@pytest.mark.parametrize("tar_format", ["gnu", "posix", "ustar", "v7"])
def test_tar_of_a_folder(cluster, tmp_path, tar_format):
    s3, bucket = cluster.s3(), f"tar-{tar_format}"
    s3.create_bucket(Bucket=bucket)
    files = {"index.html": b"<p>", "css/größe.css": b"p {}", "empty": b"", "large": os.urandom(3 << 20)}
    (tmp_path / "css").mkdir()
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
        os.utime(tmp_path / name, (1_500_000_000, 1_500_000_000))
    (tmp_path / "link").symlink_to("index.html")
    body = subprocess.check_output(["tar", "-czf", "-", f"--format={tar_format}", "-C", tmp_path, "."])
    metadata = EXTRACT | {"minio-snowball-prefix": "/dst"}
    s3.put_object(Bucket=bucket, Key="site.tgz", Body=body, Metadata=metadata)
    assert {key: read(s3, bucket, key) for key in listed(s3, bucket)} == {f"dst/{n}": d for n, d in files.items()}
    page = s3.head_object(Bucket=bucket, Key="dst/index.html")
    assert (page["ContentType"], page["Metadata"]["mtime"]) == ("text/html", "1500000000")
    assert page["LastModified"] > LATER - datetime.timedelta(days=2)


def test_tar_extraction_ends_with_the_key(cluster):
    cluster.s3().create_bucket(Bucket="tar-late")
    keys, body = user(cluster, "tar-late", "tar-late", ("Allow", "s3:PutObject", "tar-late/*")), tar("a")
    s3, key = cluster.s3(keys, config=V4), {"Bucket": "tar-late", "Key": "archive.tar"}
    url = urllib.parse.urlsplit(s3.generate_presigned_url("put_object", key | {"Metadata": EXTRACT}))
    head = f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {len(body)}\r\n"
    with socket.create_connection((url.hostname, url.port), 30) as connection, connection.makefile("rb") as answers:
        connection.sendall(f"{head}x-amz-meta-snowball-auto-extract: true\r\nExpect: 100-continue\r\n\r\n".encode())
        assert (answers.readline().split()[1], answers.readline()) == (b"100", b"\r\n")
        cluster.cli("user", "disable", "tar-late")
        until("the end of access", lambda: error(s3.list_buckets), equals="InvalidAccessKeyId")
        connection.sendall(body)
        assert answers.readline().split()[1] == b"403"
    assert listed(cluster.s3(), "tar-late") == []


def test_tar_authorisation(cluster):
    s3, archive = cluster.s3(), {"Bucket": "tar-locks", "Key": "archive.tar", "Metadata": EXTRACT}
    s3.create_bucket(Bucket="tar-locks", ObjectLockEnabledForBucket=True)
    writer = user(
        cluster,
        "tar-writer",
        "tar-locks",
        ("Allow", "s3:PutObject", "tar-locks/*"),
        ("Allow", "s3:PutObjectRetention", "tar-locks/locked/*"),
        ("Deny", "s3:PutObject", "tar-locks/closed/*"),
    )
    put = cluster.s3(writer).put_object
    lock = pax(
        {"X-Amz-Object-Lock-Mode": "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date": RETENTION["retainUntil"]}
    )
    hold, tags = pax({"X-Amz-Object-Lock-Legal-Hold": "ON"}), pax({"X-Amz-Tagging": "k=v"})
    for entry in ("closed/b", "./closed/b", "/closed/b", ("b", lock), ("locked/b", hold), ("b", tags)):
        assert error(put, **archive, Body=tar("a", entry)) == "AccessDenied", entry
    assert error(put, **archive | {"Metadata": EXTRACT | {"minio-snowball-prefix": "closed"}}, Body=tar("a")) == (
        "AccessDenied"
    )
    # The request's retention is that of every entry.
    retained = {"Key": "locked/archive.tar", "ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": LATER}
    assert error(put, **archive | retained, Body=tar("locked/a", "b")) == "AccessDenied"
    assert listed(s3, "tar-locks") == []
    put(**archive | retained, Body=tar("locked/a"))
    put(**archive, Body=tar("free", ("locked/b", lock)))
    default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket="tar-locks", ObjectLockConfiguration=default)
    put(**archive, Body=tar("default"))
    modes = {key: s3.head_object(Bucket="tar-locks", Key=key).get("ObjectLockMode") for key in listed(s3, "tar-locks")}
    assert modes == {"default": "COMPLIANCE", "free": None, "locked/a": "GOVERNANCE", "locked/b": "GOVERNANCE"}


def test_minio_admin(cluster):
    for method, call, command in (
        ("POST", "admin/v3/heal/", "jobs"),
        ("GET", "admin/v4/pools/list", "node drain"),
        ("GET", "admin/v3/unheard-of", "--help"),
        ("GET", "kms/v1/key/list?pattern=%2A", "key"),
    ):
        response = send(cluster, method, f"/minio/{call}")
        assert (response.status, response.json()["Code"]) == (501, "NotImplemented"), call
        assert f"`ashlar {command}`" in response.json()["Message"]
    assert outcome(send(cluster, "GET", "/minio/other")) == (404, "NoSuchBucket")
