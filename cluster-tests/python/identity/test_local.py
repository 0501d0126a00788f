"""Groups, service accounts and sessions of local users, MFA delete and directory buckets."""

import base64
import hmac
import time
import urllib.request

import urllib3
from botocore.config import Config
from world import ROOT_KEYS, error, keys_of, policy, until

ROLE = {"RoleArn": "arn:aws:iam::000000000000:role/any", "RoleSessionName": "test"}


def groups(world):
    world.bucket("shared")
    ann = keys_of(world.say("user", "create", "ann"))
    world.reads(ann, "shared", "AccessDenied")
    assert world.say("user", "group", "create", "staff")["changed"]
    assert not world.say("user", "group", "create", "staff")["changed"]
    assert "own buckets" in world.say("user", "group", "add", "staff", "--user", "ann")["warnings"][0]
    world.say("policy", "attach", "readonly", "--group", "staff")
    world.reads(ann, "shared")
    assert "shared" in [bucket["Name"] for bucket in world.s3(ann).list_buckets()["Buckets"]]
    explained = world.say("policy", "explain", "--user", "ann", "s3:GetObject", "shared/a/key")
    assert explained["reason"] == "statement 1 of policy readonly allows it"
    assert world.say("policy", "explain", "--user", "ann", "PutObject", "s3://shared/k")["decision"] == "denied"
    for what in (["user", "disable", "ann"], ["user", "key", "disable", ann[0]]):
        world.say(*what)
        world.reads(ann, "shared", "InvalidAccessKeyId")
        world.say(*["enable" if word == "disable" else word for word in what])
        world.reads(ann, "shared")
    world.refused("has members", "user", "group", "delete", "staff")
    world.say("user", "group", "remove", "staff", "--user", "ann")
    world.refused("not in the group", "user", "group", "remove", "staff", "--user", "ann")
    assert error(world.s3(ann).create_bucket, Bucket="anns") == "AccessDenied"
    world.say("user", "default-rights", "ann", "on")
    world.s3(ann).create_bucket(Bucket="anns")
    world.refused("set-owner", "user", "delete", "ann")
    world.say("bucket", "set-owner", "anns", "root")
    world.say("user", "delete", "ann")
    world.s3().delete_bucket(Bucket="anns")


def service_accounts(world):
    world.bucket("one")
    world.bucket("two")
    app = keys_of(world.say("bucket", "allow", "one", "--user", "app", "--read", "--write"))
    world.say("bucket", "allow", "two", "--user", "app", "--read")
    world.reads(app, "one")
    assert world.say("policy", "check") == []
    world.reads(app, "two", "AccessDenied")
    world.s3(app).create_bucket(Bucket="one")
    world.s3(app).put_object(Bucket="one", Key="new", Body=b"")
    assert [bucket["Name"] for bucket in world.s3(app).list_buckets()["Buckets"]] == ["one"]
    world.refused("own key", "service-account", "create", keys=app)

    ben = keys_of(world.say("user", "create", "ben"))
    world.say("policy", "attach", "bucket-one-readwrite", "--user", "ben")
    wide = world.file("wide.json", policy(("Allow", ["s3:*", "admin:*"], "*")))
    account = keys_of(world.say("service-account", "create", "--policy", wide, keys=ben))
    world.reads(account, "one")
    world.reads(account, "two", "AccessDenied")
    world.refused("admin:ListUsers", "user", "list", keys=account)
    world.refused("AddAccessKey", "service-account", "create", "--user", "app", keys=ben)
    world.refused("no such service account", "service-account", "delete", app[0], keys=ben)
    narrow = world.file("narrow.json", policy(("Allow", "s3:GetObject", "one/*")))
    of_root = keys_of(world.say("service-account", "create", "--policy", narrow, "--expires-in", "3s", keys=ROOT_KEYS))
    world.refused("must allow it too", "user", "key", "add", "--user", "root", keys=of_root)
    world.reads(of_root, "one", "InvalidAccessKeyId")
    world.say("service-account", "delete", account[0], keys=ben)
    assert world.say("service-account", "list", keys=ben)["accounts"] == []


def sessions(world):
    world.bucket("lake")
    cem = keys_of(world.say("user", "create", "cem"))
    world.say("policy", "attach", "readwrite", "--user", "cem")
    sts = world.client("sts", cem)
    table = policy(("Allow", ["s3:GetObject", "s3:PutObject"], "lake/a/*"), ("Allow", "kms:Decrypt", "*"))
    session = keys_of(sts.assume_role(**ROLE, Policy=table))
    world.reads(session, "lake")
    world.reads(session, "lake", "AccessDenied", key="b/key")
    identity = world.client("sts", session, 1).get_caller_identity()
    assert (identity["UserId"], identity["Arn"]) == ("cem", "arn:aws:sts::cem:assumed-role/any/test")
    for version in ("s3", "s3v4"):
        signer = world.s3(session, 2, config=Config(signature_version=version))
        with urllib.request.urlopen(
            signer.generate_presigned_url("get_object", {"Bucket": "lake", "Key": "a/key"})
        ) as got:
            assert got.read() == b"data"
        form = signer.generate_presigned_post("lake", "a/form")
        assert urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("f", b"x")}).status == 204

    wider = keys_of(world.client("sts", session).assume_role(**ROLE, Policy=policy(("Allow", "s3:*", "*"))))
    world.reads(wider, "lake", "AccessDenied", key="b/key")
    whole = keys_of(sts.assume_role(**ROLE))
    world.refused("own key", "service-account", "create", keys=whole)
    of_root = keys_of(world.client("sts", ROOT_KEYS).assume_role(**ROLE))
    world.refused("own key", "service-account", "create", "--user", "cem", keys=of_root)
    assert error(world.client("sts", whole).get_session_token) == "AccessDenied"
    world.reads((*session[:2], whole[2]), "lake", "InvalidToken")
    world.reads((*session[:2], None), "lake", "InvalidAccessKeyId")
    world.reads((session[0], whole[1], session[2]), "lake", "SignatureDoesNotMatch")

    world.restart(2)
    until("the node to serve", lambda: error(world.s3(session, 2).get_object, Bucket="lake", Key="a/key") is None)
    for end, code in (
        (["user", "revoke-sessions", "cem"], "ExpiredToken"),
        (["user", "revoke-sessions", "--all"], "InvalidToken"),
        (["user", "disable", "cem"], "InvalidAccessKeyId"),
    ):
        session = keys_of(sts.get_session_token())
        until("a new session", lambda keys=session: error(world.s3(keys, 2).list_buckets) is None)
        world.say(*end)
        world.reads(session, "lake", code)
    world.say("user", "enable", "cem")
    world.reads(session, "lake", "ExpiredToken")
    session = keys_of(sts.get_session_token())
    world.say("user", "key", "delete", cem[0])
    world.reads(session, "lake", "ExpiredToken")
    logged = [
        line["change"]["Session"]["id"] for line in world.audit() if line["by"] == "cem" and "Session" in line["change"]
    ]
    assert len(logged) == 7 and session[0] in logged


def mfa_delete(world):
    device = world.say("user", "mfa", "add", "root")
    world.secrets.append(device["secret"])
    mac = hmac.digest(base64.b32decode(device["secret"]), (int(time.time()) // 30).to_bytes(8, "big"), "sha1")
    code = f"{device['serial']} {(int.from_bytes(mac[mac[19] & 15 :][:4], 'big') & 0x7FFFFFFF) % 10**6:06}"
    s3 = world.s3()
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


def directory_buckets(world):
    s3, name = world.s3(), "fast--use1-az4--x-s3"
    where = {"Location": {"Type": "AvailabilityZone", "Name": "use1-az4"}, "Bucket": {"Type": "Directory"}}
    s3.create_bucket(Bucket=name, CreateBucketConfiguration=where)
    s3.put_object(Bucket=name, Key="log", Body=b"one ")
    s3.put_object(Bucket=name, Key="log", Body=b"two", WriteOffsetBytes=4)
    assert s3.get_object(Bucket=name, Key="log")["Body"].read() == b"one two"
    with urllib.request.urlopen(s3.generate_presigned_url("get_object", {"Bucket": name, "Key": "log"})) as got:
        assert got.read() == b"one two"
    assert [found["Key"] for found in s3.list_objects_v2(Bucket=name)["Contents"]] == ["log"]
    assert [bucket["Name"] for bucket in s3.list_directory_buckets()["Buckets"]] == [name]


PARTS = [groups, service_accounts, sessions, mfa_delete, directory_buckets]
