"""Groups, service accounts and sessions of local users, MFA delete and directory buckets."""

import base64
import hmac
import time
import urllib.request

import urllib3
from botocore.config import Config

from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.wait import until
from identity.providers import ROLE


def test_groups(cluster):
    cluster.bucket("shared")
    ann = keys_of(cluster.cli("user", "create", "ann"))
    cluster.reads(ann, "shared", "AccessDenied")
    assert cluster.cli("user", "group", "create", "staff")["changed"]
    assert not cluster.cli("user", "group", "create", "staff")["changed"]
    assert "own buckets" in cluster.cli("user", "group", "add", "staff", "--user", "ann")["warnings"][0]
    cluster.cli("policy", "attach", "readonly", "--group", "staff")
    cluster.reads(ann, "shared")
    assert "shared" in [bucket["Name"] for bucket in cluster.s3(ann).list_buckets()["Buckets"]]
    explained = cluster.cli("policy", "explain", "--user", "ann", "s3:GetObject", "shared/a/key")
    assert explained["reason"] == "statement 1 of policy readonly allows it"
    assert cluster.cli("policy", "explain", "--user", "ann", "PutObject", "s3://shared/k")["decision"] == "denied"
    for what in (["user", "disable", "ann"], ["user", "key", "disable", ann[0]]):
        cluster.cli(*what)
        cluster.reads(ann, "shared", "InvalidAccessKeyId")
        cluster.cli(*["enable" if word == "disable" else word for word in what])
        cluster.reads(ann, "shared")
    cluster.refused("has members", "user", "group", "delete", "staff")
    cluster.cli("user", "group", "remove", "staff", "--user", "ann")
    cluster.refused("not in the group", "user", "group", "remove", "staff", "--user", "ann")
    assert error(cluster.s3(ann).create_bucket, Bucket="anns") == "AccessDenied"
    cluster.cli("user", "default-rights", "ann", "on")
    cluster.s3(ann).create_bucket(Bucket="anns")
    cluster.refused("set-owner", "user", "delete", "ann")
    cluster.cli("bucket", "set-owner", "anns", "root")
    cluster.cli("user", "delete", "ann")
    cluster.s3().delete_bucket(Bucket="anns")


def test_service_accounts(cluster):
    cluster.bucket("one")
    cluster.bucket("two")
    app = keys_of(cluster.cli("bucket", "allow", "one", "--user", "app", "--read", "--write"))
    cluster.cli("bucket", "allow", "two", "--user", "app", "--read")
    cluster.reads(app, "one")
    assert cluster.cli("policy", "check") == []
    cluster.reads(app, "two", "AccessDenied")
    cluster.s3(app).create_bucket(Bucket="one")
    cluster.s3(app).put_object(Bucket="one", Key="new", Body=b"")
    assert [bucket["Name"] for bucket in cluster.s3(app).list_buckets()["Buckets"]] == ["one"]
    cluster.refused("own key", "service-account", "create", keys=app)

    ben = keys_of(cluster.cli("user", "create", "ben"))
    cluster.cli("policy", "attach", "bucket-one-readwrite", "--user", "ben")
    wide = cluster.file("wide.json", policy(("Allow", ["s3:*", "admin:*"], "*")))
    account = keys_of(cluster.cli("service-account", "create", "--policy", wide, keys=ben))
    cluster.reads(account, "one")
    cluster.reads(account, "two", "AccessDenied")
    cluster.refused("admin:ListUsers", "user", "list", keys=account)
    cluster.refused("AddAccessKey", "service-account", "create", "--user", "app", keys=ben)
    cluster.refused("no such service account", "service-account", "delete", app[0], keys=ben)
    narrow = cluster.file("narrow.json", policy(("Allow", "s3:GetObject", "one/*")))
    of_root = keys_of(
        cluster.cli("service-account", "create", "--policy", narrow, "--expires-in", "3s", keys=ROOT_KEYS)
    )
    cluster.refused("must allow it too", "user", "key", "add", "--user", "root", keys=of_root)
    cluster.reads(of_root, "one", "InvalidAccessKeyId")
    cluster.cli("service-account", "delete", account[0], keys=ben)
    assert cluster.cli("service-account", "list", keys=ben)["accounts"] == []


def test_sessions(cluster):
    cluster.bucket("lake")
    cem = keys_of(cluster.cli("user", "create", "cem"))
    cluster.cli("policy", "attach", "readwrite", "--user", "cem")
    sts = cluster.client("sts", cem)
    table = policy(("Allow", ["s3:GetObject", "s3:PutObject"], "lake/a/*"), ("Allow", "kms:Decrypt", "*"))
    session = keys_of(sts.assume_role(**ROLE, Policy=table))
    cluster.reads(session, "lake")
    cluster.reads(session, "lake", "AccessDenied", key="b/key")
    identity = cluster.client("sts", session, 1).get_caller_identity()
    assert (identity["UserId"], identity["Arn"]) == ("cem", "arn:aws:sts::cem:assumed-role/any/test")
    for version in ("s3", "s3v4"):
        signer = cluster.s3(session, 2, config=Config(signature_version=version))
        with urllib.request.urlopen(
            signer.generate_presigned_url("get_object", {"Bucket": "lake", "Key": "a/key"})
        ) as got:
            assert got.read() == b"data"
        form = signer.generate_presigned_post("lake", "a/form")
        assert urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("f", b"x")}).status == 204

    wider = keys_of(cluster.client("sts", session).assume_role(**ROLE, Policy=policy(("Allow", "s3:*", "*"))))
    cluster.reads(wider, "lake", "AccessDenied", key="b/key")
    whole = keys_of(sts.assume_role(**ROLE))
    cluster.refused("own key", "service-account", "create", keys=whole)
    of_root = keys_of(cluster.client("sts", ROOT_KEYS).assume_role(**ROLE))
    cluster.refused("own key", "service-account", "create", "--user", "cem", keys=of_root)
    assert error(cluster.client("sts", whole).get_session_token) == "AccessDenied"
    cluster.reads((*session[:2], whole[2]), "lake", "InvalidToken")
    cluster.reads((*session[:2], None), "lake", "InvalidAccessKeyId")
    cluster.reads((session[0], whole[1], session[2]), "lake", "SignatureDoesNotMatch")

    cluster.restart(2)
    until(
        "the node to serve", lambda: error(cluster.s3(session, 2).get_object, Bucket="lake", Key="a/key"), equals=None
    )
    for end, code in (
        (["user", "revoke-sessions", "cem"], "ExpiredToken"),
        (["user", "revoke-sessions", "--all"], "InvalidToken"),
        (["user", "disable", "cem"], "InvalidAccessKeyId"),
    ):
        session = keys_of(sts.get_session_token())
        until("a new session", lambda keys=session: error(cluster.s3(keys, 2).list_buckets), equals=None)
        cluster.cli(*end)
        cluster.reads(session, "lake", code)
    cluster.cli("user", "enable", "cem")
    cluster.reads(session, "lake", "ExpiredToken")
    session = keys_of(sts.get_session_token())
    cluster.cli("user", "key", "delete", cem[0])
    cluster.reads(session, "lake", "ExpiredToken")
    logged = [
        line["change"]["Session"]["id"]
        for line in cluster.audit()
        if line["by"] == "cem" and "Session" in line["change"]
    ]
    assert len(logged) == 7 and session[0] in logged


def test_mfa_delete(cluster):
    device = cluster.cli("user", "mfa", "add", "root")
    cluster.secrets.append(device["secret"])
    mac = hmac.digest(base64.b32decode(device["secret"]), (int(time.time()) // 30).to_bytes(8, "big"), "sha1")
    code = f"{device['serial']} {(int.from_bytes(mac[mac[19] & 15 :][:4], 'big') & 0x7FFFFFFF) % 10**6:06}"
    s3 = cluster.s3()
    s3.create_bucket(Bucket="vault")
    s3.put_bucket_versioning(
        Bucket="vault", MFA=code, VersioningConfiguration={"Status": "Enabled", "MFADelete": "Enabled"}
    )
    version = {
        "Bucket": "vault",
        "Key": "k",
        "VersionId": s3.put_object(Bucket="vault", Key="k", Body=b"")["VersionId"],
    }
    assert error(s3.delete_object, **version) == "AccessDenied"
    assert error(s3.delete_object, **version, MFA=f"{device['serial']} wrong") == "AccessDenied"
    s3.delete_object(**version, MFA=code)


def test_directory_buckets(cluster):
    s3, name = cluster.s3(), "fast--use1-az4--x-s3"
    where = {"Location": {"Type": "AvailabilityZone", "Name": "use1-az4"}, "Bucket": {"Type": "Directory"}}
    s3.create_bucket(Bucket=name, CreateBucketConfiguration=where)
    s3.put_object(Bucket=name, Key="log", Body=b"one ")
    s3.put_object(Bucket=name, Key="log", Body=b"two", WriteOffsetBytes=4)
    assert s3.get_object(Bucket=name, Key="log")["Body"].read() == b"one two"
    with urllib.request.urlopen(s3.generate_presigned_url("get_object", {"Bucket": name, "Key": "log"})) as got:
        assert got.read() == b"one two"
    assert [found["Key"] for found in s3.list_objects_v2(Bucket=name)["Contents"]] == ["log"]
    assert [bucket["Name"] for bucket in s3.list_directory_buckets()["Buckets"]] == [name]


def test_the_logs_name_changes_but_no_secrets(cluster):
    """Every cluster searches these logs for its secrets when it stops."""
    keys = keys_of(cluster.cli("user", "create", "logged"))
    logs = until("the audit log", cluster.logs, accept=lambda text: "PutAccessKey" in text and "logged" in text)
    assert keys[1] not in logs
