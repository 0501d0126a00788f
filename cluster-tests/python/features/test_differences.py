"""Responses in which Ashlar once differed from AWS. PutBucketLogging is in `test_access_log`."""

import base64
import datetime
import email.header
import email.utils
import hashlib
import json
import urllib.parse

import urllib3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from features.calls import (
    CUSTOMER,
    EXTRACT,
    V4,
    details,
    http,
    listed,
    md5,
    outcome,
    post,
    presign,
    read,
    send,
    tar,
    user,
)
from harness.processes import run
from harness.s3 import ROOT_KEYS, error
from harness.wait import until

KMS = {"ServerSideEncryption": "aws:kms"}
PART = bytes(5 << 20)


def refusal(call, **arguments):
    """The elements of the call's error, and its status."""
    try:
        call(**arguments)
    except ClientError as refused:
        return refused.response["Error"] | {"Status": refused.response["ResponseMetadata"]["HTTPStatusCode"]}
    raise AssertionError(f"accepted: {arguments}")


def has(found, **expected):
    assert {name: found.get(name) for name in expected} == expected, found


def headers_of(reply):
    return reply["ResponseMetadata"]["HTTPHeaders"]


def bucket(cluster, name, versioned=False, **options):
    """Returns a client, and the arguments that name the bucket's key `k`."""
    s3 = cluster.s3(config=V4)
    s3.create_bucket(Bucket=name, **options)
    if versioned:
        s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    return s3, {"Bucket": name, "Key": "k"}


def upload(s3, key, *bodies, **options):
    """Returns the arguments that complete it. The parts are listed with checksums if the upload has an algorithm."""
    begun = key | {"UploadId": s3.create_multipart_upload(**key, **options)["UploadId"]}
    names = ["ETag", *(["ChecksumCRC32"] if "ChecksumAlgorithm" in options else [])]
    replies = [s3.upload_part(**begun, PartNumber=number, Body=body) for number, body in enumerate(bodies, 1)]
    parts = [{"PartNumber": n} | {name: reply[name] for name in names} for n, reply in enumerate(replies, 1)]
    return begun | {"MultipartUpload": {"Parts": parts}}


def encrypt(s3, name, rule):
    """Returns the rule as it is read back."""
    s3.put_bucket_encryption(Bucket=name, ServerSideEncryptionConfiguration={"Rules": [rule]})
    return s3.get_bucket_encryption(Bucket=name)["ServerSideEncryptionConfiguration"]["Rules"][0]


def by_default(algorithm, **more):
    return {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm, **more}, "BucketKeyEnabled": False}


def test_restore_days_and_tiers(dev):
    with dev("--bucket", "restores") as (s3, cli):
        key = {"Bucket": "restores"}
        for kind in ("GLACIER", "DEEP_ARCHIVE"):
            cli("cluster", "set", f"class.{kind}", "2+2")
        for days, kind, tier in (
            (8, "GLACIER", "Expedited"),
            (30, "DEEP_ARCHIVE", "Bulk"),
            (2**31 - 1, "GLACIER", "Bulk"),
        ):
            key["Key"] = str(days)
            s3.put_object(**key, Body=b"data", StorageClass=kind)
            assert error(s3.restore_object, **key, RestoreRequest={"Days": 0}) == "InvalidArgument"
            reply = s3.restore_object(**key, RestoreRequest={"Days": days, "GlacierJobParameters": {"Tier": tier}})
            assert reply["ResponseMetadata"]["HTTPStatusCode"] == 202
        for days, least, most in ((30, 30, 31), (2**31 - 1, 36_500, 36_501)):
            key["Key"] = str(days)
            until("the restore", lambda: s3.head_object(**key)["Restore"], accept=lambda found: "expiry-date" in found)
            end = email.utils.parsedate_to_datetime(s3.head_object(**key)["Restore"].split('"')[3])
            assert least - 0.01 < (end - datetime.datetime.now(datetime.UTC)) / datetime.timedelta(days=1) <= most


def test_tail_of_empty_object(cluster):
    s3, key = bucket(cluster, "empty-tail")
    s3.put_object(**key)
    for call in (s3.get_object, s3.head_object):
        for tail in ("bytes=-1", "bytes=-8192"):
            reply = call(**key, Range=tail)
            has(reply, ContentLength=0, ContentRange=None)
            assert reply["ResponseMetadata"]["HTTPStatusCode"] == 200
        for other in ("bytes=0-", "bytes=0-0", "bytes=-0"):
            has(refusal(call, **key, Range=other), Status=416)
        has(refusal(call, **key, Range="bytes=-1", IfMatch='"other"'), Status=412)


def test_encryption_without_keys(cluster):
    s3, key = bucket(cluster, "keyless")
    for rule in (by_default("AES256"), by_default("aws:kms"), by_default("aws:kms", KMSMasterKeyID="photos")):
        assert error(encrypt, s3=s3, name="keyless", rule=rule) in ("NotImplemented", "KMS.NotFoundException"), rule
    assert error(s3.put_object, **key, **KMS) == "KMS.NotFoundException"
    assert "ServerSideEncryption" not in s3.put_object(**key)


def test_blocked_encryption_types(dev):
    # Only `ashlar dev` accepts SSE-C without TLS by default.
    with dev("--bucket", "blocked") as (s3, _):
        key = {"Bucket": "blocked", "Key": "k"}
        s3.put_object(**key, Body=b"data", **CUSTOMER)
        s3.put_object(Bucket="blocked", Key="plain")
        new, fields = (
            {"Bucket": "blocked", "Key": "new", **CUSTOMER},
            {"algorithm": "AES256", "key-MD5": md5(b"k" * 32)},
        )
        fields["key"] = base64.b64encode(b"k" * 32).decode()
        fields = {f"x-amz-server-side-encryption-customer-{name}": value for name, value in fields.items()}
        for kind, code in (("SSE-C", "AccessDenied"), ("NONE", None)):
            rule = {"BlockedEncryptionTypes": {"EncryptionType": [kind]}, "BucketKeyEnabled": False}
            assert encrypt(s3, "blocked", rule) == rule
            assert error(s3.put_object, **new) == code
            assert error(s3.put_object, **new, Metadata=EXTRACT, Body=tar("entry")) == code
            assert error(s3.create_multipart_upload, **new) == code
            assert error(s3.copy_object, **new, CopySource="blocked/plain") == code
            assert outcome(post(s3, "blocked", fields))[1] == code
            assert outcome(http("PUT", presign(s3, "/blocked/presigned", fields), b"data"))[1] == code
            assert s3.get_object(**key, **CUSTOMER)["Body"].read() == b"data"
        for written in ("entry", "presigned"):
            assert s3.head_object(Bucket="blocked", Key=written, **CUSTOMER)["SSECustomerAlgorithm"] == "AES256"


def test_encryption_with_keys(ashlar, folder, dev):
    keys = folder / "store/keys"
    keys.parent.mkdir()
    for name in ([], ["--name", "photos"]):
        run(ashlar, "key", "new", keys, *name)
    before = keys.read_text()
    with dev() as (s3, _):
        s3.create_bucket(Bucket="keyed")
        key, arn = {"Bucket": "keyed", "Key": "k"}, "arn:aws:kms:us-east-1:000000000000:key/"
        for written, name in (
            (None, "default"),
            ("alias/aws/s3", "default"),
            (f"{arn}default", "default"),
            ("photos", "photos"),
            ("alias/photos", "photos"),
            ("arn:aws:kms:us-east-1:000000000000:alias/photos", "photos"),
        ):
            asked = KMS | ({"SSEKMSKeyId": written} if written else {})
            begun = key | {"UploadId": (created := s3.create_multipart_upload(**key, **asked))["UploadId"]}
            part = s3.upload_part(**begun, PartNumber=1, Body=b"data")
            parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
            replies = [created, part, s3.complete_multipart_upload(**begun, MultipartUpload=parts)]
            replies += [s3.put_object(**key, Body=b"data", **asked), s3.head_object(**key), s3.get_object(**key)]
            assert replies[-1]["Body"].read() == b"data"
            replies.append(s3.copy_object(Bucket="keyed", Key="copy", CopySource=key, **asked))
            rule = by_default("aws:kms", **({"KMSMasterKeyID": written} if written else {}))
            assert encrypt(s3, "keyed", rule) == rule
            replies.append(s3.put_object(**key))
            for reply in replies:
                has(reply, **KMS, SSEKMSKeyId=arn + name)
            assert post(s3, "keyed", {}).headers["x-amz-server-side-encryption-aws-kms-key-id"] == arn + name
            s3.delete_bucket_encryption(Bucket="keyed")
        assert error(s3.put_object, **key, **KMS, SSEKMSKeyId="absent") == "KMS.NotFoundException"
        encrypt(s3, "keyed", by_default("aws:kms", KMSMasterKeyID="absent"))
        assert error(s3.put_object, **key) == "KMS.NotFoundException"
        s3.delete_bucket_encryption(Bucket="keyed")
        url = presign(s3, "/keyed/k", {"x-amz-server-side-encryption": "AES256"})
        assert outcome(http("PUT", url, b"data")) == (200, None)
        has(s3.head_object(**key), ServerSideEncryption="AES256")
        for algorithm, more in (
            ("aws:kms", {"BucketKeyEnabled": True}),
            ("AES256", {"BucketKeyEnabled": True}),
            ("AES256", {"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}),
        ):
            assert encrypt(s3, "keyed", by_default(algorithm) | more) == by_default(algorithm) | more
            has(s3.put_object(**key), ServerSideEncryption=algorithm)
    assert keys.read_text() == before


def test_lifecycle_rules(cluster):
    def put(**rule):
        rule = {"Status": "Enabled", "Filter": {}, **rule}
        s3.put_bucket_lifecycle_configuration(Bucket="rules", LifecycleConfiguration={"Rules": [rule]})

    def moves(*steps, days="Days"):
        return [{days: after, "StorageClass": kind} for after, kind in steps]

    s3, key = bucket(cluster, "rules")
    for rule in (
        {"Expiration": {"Days": 1}, "Transitions": moves((2, "GLACIER"))},
        {"Transitions": moves((30, "GLACIER"), (60, "GLACIER"))},
        {"Transitions": moves((30, "GLACIER"), (60, "STANDARD_IA"))},
        {"Transitions": moves((30, "STANDARD"))},
        {"Expiration": {"Date": "2099-01-01T00:00:00Z"}, "Transitions": moves((30, "GLACIER"))},
        {"Expiration": {"Days": 1}, "Filter": {"And": {"ObjectSizeGreaterThan": 100, "ObjectSizeLessThan": 10}}},
        {"NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": 101}},
        {
            "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
            "NoncurrentVersionTransitions": moves((2, "GLACIER"), days="NoncurrentDays"),
        },
    ):
        has(refusal(put, **rule), Status=400)
    for name, shown in (("expire-old_logs.v1", "expire-old_logs.v1"), ('a "b"', "a%20%22b%22")):
        put(ID=name, Expiration={"Days": 9}, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 9})
        begun = s3.create_multipart_upload(**key)
        assert begun["AbortRuleId"] == s3.list_parts(**key, UploadId=begun["UploadId"])["AbortRuleId"] == shown
        for reply in (s3.put_object(**key), s3.head_object(**key)):
            assert reply["Expiration"].endswith(f'rule-id="{shown}"')
    s3.delete_bucket_lifecycle(Bucket="rules")


def test_conditional_deletes(cluster):
    for versioned in (False, True):
        s3, key = bucket(cluster, f"lock-file-{versioned}".lower(), versioned)
        etag = s3.put_object(**key)["ETag"]
        s3.delete_object(**key, IfMatch=etag)
        for name, condition in (("k", etag), ("k", "*"), ("never", etag), ("never", "*")):
            # AWS documents 412 for a key whose latest version is a delete marker.
            code = "PreconditionFailed" if versioned and name == "k" else "NoSuchKey"
            assert error(s3.delete_object, **key | {"Key": name}, IfMatch=condition) == code, (name, condition)
            objects = [{"Key": name, "ETag": condition}, {"Key": "plain"}]
            reply = s3.delete_objects(Bucket=key["Bucket"], Delete={"Objects": objects})
            assert [(entry["Key"], entry["Code"]) for entry in reply["Errors"]] == [(name, code)]
            assert [entry["Key"] for entry in reply["Deleted"]] == ["plain"]


def test_completion_after_delete(cluster):
    for versioned in (False, True):
        s3, key = bucket(cluster, f"overtaken-{versioned}".lower(), versioned)
        s3.put_object(**key)
        complete = upload(s3, key, b"data")
        s3.delete_object(**key)
        refused = refusal(s3.complete_multipart_upload, **complete, IfNoneMatch="*")
        has(refused, Code="ConditionalRequestConflict", Status=409, Key="k", Condition="If-None-Match")
        s3.complete_multipart_upload(**upload(s3, key, b"data"), IfNoneMatch="*")


def test_foreign_version_ids(cluster):
    for versioned in (False, True):
        s3, key = bucket(cluster, f"foreign-{versioned}".lower(), versioned)
        s3.put_object(**key)
        # As AWS and MinIO make them.
        for version in ("HPniJFCxqTsMuIH9KX8K8wEjNUgmABCD", "3f2c1d9e-7b4a-4c56-9e01-a2b3c4d5e6f7"):
            for call in (s3.delete_object, s3.get_object, s3.get_object_tagging):
                has(refusal(call, **key, VersionId=version), Code="InvalidArgument", ArgumentName="versionId")
            assert error(s3.copy_object, **key, CopySource=key | {"VersionId": version}) == "InvalidArgument"
            reply = s3.delete_objects(Bucket=key["Bucket"], Delete={"Objects": [{"Key": "k", "VersionId": version}]})
            has(reply["Errors"][0], Code="NoSuchVersion", Key="k", VersionId=version)
    own = s3.put_object(**key)["VersionId"]
    assert [error(s3.delete_object, **key, VersionId=own) for _ in range(2)] == [None, None]


def test_anonymous_writers(cluster):
    s3, key = bucket(cluster, "drop-box", ObjectOwnership="ObjectWriter", ACL="public-read-write")
    anybody, owned = cluster.client("s3", config=Config(signature_version=UNSIGNED)), key | {"Key": "owned"}
    s3.put_object(**owned, Body=b"data")
    anybody.put_object(**key, Body=b"first")
    anybody.put_object(**key, Body=b"second", ACL="public-read-write")
    assert read(anybody, "drop-box", "k") == b"second"
    anybody.delete_object(**key)
    assert [error(call, **owned) for call in (anybody.put_object, anybody.delete_object)] == ["AccessDenied"] * 2
    anybody.put_object(**key)
    reply = anybody.delete_objects(Bucket="drop-box", Delete={"Objects": [{"Key": "k"}, {"Key": "owned"}]})
    assert [(entry["Key"], entry["Code"]) for entry in reply["Errors"]] == [("owned", "AccessDenied")]
    assert listed(s3, "drop-box") == ["owned"]


def test_requester_pays(cluster):
    s3, key = bucket(cluster, "paid")
    payer = cluster.s3(user(cluster, "payer", "paid", ("Allow", "s3:*", "paid"), ("Allow", "s3:*", "paid/*")))
    for setting, client, charged in (
        ("BucketOwner", payer, None),
        ("Requester", payer, "requester"),
        ("Requester", s3, None),
    ):
        s3.put_bucket_request_payment(Bucket="paid", RequestPaymentConfiguration={"Payer": setting})
        for call in ("put_object", "get_object", "head_object", "create_multipart_upload", "delete_object"):
            has(getattr(client, call)(**key, RequestPayer="requester"), RequestCharged=charged)
        has(client.list_objects_v2(Bucket="paid", RequestPayer="requester"), RequestCharged=charged)


def test_checksums_of_parts(cluster):
    s3, key = bucket(cluster, "summed")
    for kind in (None, "FULL_OBJECT", "COMPOSITE"):
        options = {"ChecksumAlgorithm": "CRC32", "ChecksumType": kind} if kind else {}
        complete = upload(s3, key, PART, b"data", **options)
        s3.complete_multipart_upload(**complete)
        parts = s3.get_object_attributes(**key, ObjectAttributes=["ObjectParts"])["ObjectParts"]
        reads = [call(**key, PartNumber=2, ChecksumMode="ENABLED") for call in (s3.get_object, s3.head_object)]
        sums = [[value for name, value in headers_of(got).items() if "checksum" in name] for got in reads]
        if kind == "COMPOSITE":
            assert [part["Size"] for part in parts["Parts"]] == [len(PART), 4]
            assert all(complete["MultipartUpload"]["Parts"][1]["ChecksumCRC32"] in shown for shown in sums)
        else:
            assert (parts, sums) == ({"TotalPartsCount": 2}, [[], []])
    complete = upload(s3, key, b"data")
    part = complete["MultipartUpload"]["Parts"][0]
    summed = {"MultipartUpload": {"Parts": [part | {"ChecksumCRC32": "rfPzYw=="}]}}
    has(refusal(s3.complete_multipart_upload, **complete | summed), Code="InvalidPart", Status=400)
    s3.complete_multipart_upload(**complete)


def test_form_metadata(cluster):
    s3, _ = bucket(cluster, "form-metadata")
    for value in ("two\r\nlines", "bell\x07 \x00\x7f", "größe\n"):
        assert post(s3, "form-metadata", {"x-amz-meta-note": value, "x-amz-meta-plain": "x"}).status == 204
        s3.copy_object(Bucket="form-metadata", Key="copy", CopySource="form-metadata/form")
        for key in ("form", "copy"):
            shown = s3.head_object(Bucket="form-metadata", Key=key)["Metadata"]
            assert shown["plain"] == "x" and shown["note"].startswith("=?UTF-8?")
            assert email.header.decode_header(shown["note"]) == [(value.encode(), "utf-8")]
    assert outcome(post(s3, "form-metadata", {"x-amz-meta-note": "\n" * 3000})) == (400, "MetadataTooLarge")
    assert outcome(post(s3, "form-metadata", {"Content-Type": "a\r\nb: c"})) == (400, "InvalidArgument")


def test_empty_settings(cluster):
    s3, key = bucket(cluster, "unset")
    s3.put_object(**key, Tagging="a=b")
    assert outcome(send(cluster, "PUT", "/unset/k?tagging", b"<Tagging/>")) == (200, None)
    assert s3.get_object_tagging(**key)["TagSet"] == []
    assert s3.delete_bucket_replication(Bucket="unset")["ResponseMetadata"]["HTTPStatusCode"] == 204
    assert error(s3.delete_bucket_replication, Bucket="no-such-bucket") == "NoSuchBucket"
    for name in ("policy", "cors", "tagging", "lifecycle", "website", "encryption", "replication", "object-lock"):
        response = send(cluster, "GET", f"/unset?{name}")
        assert (response.status, details(response).get("BucketName")) == (404, "unset"), name


def test_invalid_principals(cluster):
    s3, _ = bucket(cluster, "principals")
    for field in ("Principal", "NotPrincipal"):
        for principal in ("alice", ["alice"], ["*"], []):
            statement = {"Effect": "Deny", field: principal, "Action": "s3:*", "Resource": "arn:aws:s3:::principals/*"}
            text = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
            refused = refusal(s3.put_bucket_policy, Bucket="principals", Policy=text)
            assert refused["Code"] == "MalformedPolicy" and "Invalid principal in policy" in refused["Message"], refused


def test_error_details(cluster):
    s3, key = bucket(cluster, "details")
    complete = upload(s3, key, b"small", b"last")
    first, last = complete["MultipartUpload"]["Parts"]
    refused = refusal(s3.complete_multipart_upload, **complete)
    has(refused, Code="EntityTooSmall", ProposedSize="5", PartNumber="1", ETag=first["ETag"].strip('"'))
    for part in (last | {"PartNumber": 3}, last | {"PartNumber": 1}):
        refused = refusal(s3.complete_multipart_upload, **complete | {"MultipartUpload": {"Parts": [part]}})
        has(refused, Code="InvalidPart", UploadId=complete["UploadId"], ETag=last["ETag"].strip('"'))
    small = post(s3, "details", {}, [["content-length-range", 5, 10]])
    has(details(small), Code="EntityTooSmall", ProposedSize="4", MinSizeAllowed="5")
    s3.complete_multipart_upload(**upload(s3, key, PART, b"last"))
    has(refusal(s3.get_object, **key, PartNumber=3), PartNumberRequested="3", ActualPartCount="2")
    etag = s3.put_object(**key)["ETag"]
    has(refusal(s3.get_object, **key, PartNumber=2), PartNumberRequested="2", ActualPartCount="1")

    digests = {"ExpectedDigest": hashlib.md5(b"").hexdigest(), "CalculatedDigest": md5(b"<Tagging/>")}
    for query in ("", "?tagging", f"?partNumber=1&uploadId={complete['UploadId']}"):
        response = send(cluster, "PUT", f"/details/k{query}", b"<Tagging/>", {"Content-MD5": md5(b"")})
        has(details(response), Code="BadDigest", **digests)

    copy = {"Bucket": "details", "Key": "target"}
    has(refusal(s3.copy_object, **copy, CopySource=key, IfMatch=etag), Code="NoSuchKey", Key="target")
    for condition in ({}, {"IfMatch": etag}):
        has(refusal(s3.copy_object, **key, CopySource="details/absent", **condition), Code="NoSuchKey", Key="absent")

    wrong = (ROOT_KEYS[0], "not the secret key", None)
    url = cluster.s3(wrong, config=Config(signature_version="s3")).generate_presigned_url("get_object", key)
    query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))
    signed = f"GET\n\n\n{query['Expires']}\n/details/k"
    has(details(http("GET", url)), StringToSign=signed, SignatureProvided=query["Signature"])
    for version, name in (("s3", "signature"), ("s3v4", "x-amz-signature")):
        form = cluster.s3(wrong, config=Config(signature_version=version)).generate_presigned_post("details", "k")
        response = urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("f", b"")})
        has(details(response), StringToSign=form["fields"]["policy"], SignatureProvided=form["fields"][name])


def test_refused_preflights(cluster):
    s3, _ = bucket(cluster, "preflights")
    url, origin = f"{cluster.url()}/preflights/k", {"Origin": "https://app.example"}
    for kind in ("BUCKET", "OBJECT"):
        for asked, method in (({"Access-Control-Request-Method": "PUT"}, "PUT"), ({}, "OPTIONS")):
            response = http("OPTIONS", url, headers=origin | asked)
            assert response.status == 403
            has(details(response), Code="AccessForbidden", Method=method, ResourceType=kind)
        rule = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}
        s3.put_bucket_cors(Bucket="preflights", CORSConfiguration={"CORSRules": [rule]})
    assert http("OPTIONS", url).status == 400


def test_error_codes(cluster):
    s3, key = bucket(cluster, "codes", versioned=True, ObjectOwnership="ObjectWriter", ObjectLockEnabledForBucket=True)
    s3.put_object(**key)
    for path in ("?cors", "?tagging", "?lifecycle", "?versioning", "?encryption", "?website", "/k?tagging"):
        assert outcome(send(cluster, "PUT", f"/codes{path}")) == (400, "MissingRequestBodyError"), path
    assert outcome(send(cluster, "POST", "/codes?delete")) == (400, "MissingRequestBodyError")
    has(refusal(s3.list_objects_v2, Bucket="codes", ContinuationToken=""), Code="InvalidArgument", Status=400)
    for call, more in (
        (s3.put_object, {}),
        (s3.create_multipart_upload, {}),
        (s3.copy_object, {"CopySource": key, "TaggingDirective": "REPLACE"}),
    ):
        has(refusal(call, **key, Tagging="a=1&a=2", **more), Code="InvalidArgument", ArgumentName="x-amz-tagging")
    assert error(s3.put_object_tagging, **key, Tagging={"TagSet": [{"Key": "a", "Value": "1"}] * 2}) == "InvalidTag"
    complete = upload(s3, key)
    assert error(s3.complete_multipart_upload, **complete) == "InvalidRequest"
    assert error(s3.complete_multipart_upload, **key, UploadId=complete["UploadId"]) == "InvalidRequest"
    refused = error(s3.put_bucket_versioning, Bucket="codes", VersioningConfiguration={})
    assert refused == "IllegalVersioningConfigurationException"
    for test in ("eq", "starts-with"):
        assert outcome(post(s3, "codes", {}, [[test, "key", "form"]])) == (403, "AccessDenied")
    marker = s3.delete_object(**key)["VersionId"]
    for version in ({"VersionId": marker}, {}):
        has(refusal(s3.put_object_acl, **key, **version, ACL="private"), Code="MethodNotAllowed", Method="PUT")
        has(refusal(s3.delete_object_tagging, **key, **version), Code="MethodNotAllowed", Method="DELETE")
