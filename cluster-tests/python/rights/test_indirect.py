"""Replication and listeners: rights by name, and data that must not reach another tenant."""

import itertools
import os
import pty
import subprocess

import pytest
import urllib3
from botocore.config import Config

from features.calls import CUSTOMER, EXTRACT, http, listed, tar
from features.transfers import LOCK, add_remote, put_large, tags
from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.stores import STORE_KEYS
from rights.site import EVERYTHING, TAGS, heard

NAMED = ["s3:ReplicateObject", "s3:ReplicateDelete"]
EVERYBODY = {"Principal": "*"}


def test_only_a_named_action_writes_to_a_read_only_replica(site):
    source, to = site.new_bucket(), site.new_bucket()
    user, named = site.user(EVERYTHING, ("Deny", ["s3:Put*", "s3:Delete*"], f"{to}/*")), ("Allow", NAMED, f"{to}/*")
    site.s3(user).put_bucket_policy(Bucket=to, Policy=policy((*named, EVERYBODY)))
    for keys in (user, site.session(user, EVERYTHING, named, ("Deny", "s3:PutBucketPolicy", "*"))):
        assert error(site.replicate, keys=keys, source=source, to=to) == "InvalidRequest"
    question = {"user": user[0], "action": NAMED[0], "resource": f"{to}/key"}
    assert site.admin("ExplainPolicy", **question)["decision"] == "denied"
    site.attach(user[0], named)
    assert site.admin("ExplainPolicy", **question)["decision"] == "allowed"
    site.replicate(user, source, to)
    put_large(site.root, source, "large")
    for key, options in (("deleted", {}), ("tagged", {"Tagging": "a=b"}), ("locked", LOCK)):
        site.root.put_object(Bucket=source, Key=key, **options)
    site.root.delete_object(Bucket=source, Key="deleted")
    reasons = site.sent(source)
    assert "s3:PutObjectTagging" in reasons and "s3:PutObjectRetention" in reasons
    assert listed(site.root, to) == ["large"]


def test_a_bucket_that_blocks_customer_keys_takes_no_such_replica(site):
    for blocked, arrived in (("NONE", ["key"]), ("SSE-C", [])):
        source, to, rule = (
            site.new_bucket(),
            site.new_bucket(),
            {"BlockedEncryptionTypes": {"EncryptionType": [blocked]}},
        )
        site.root.put_bucket_encryption(Bucket=to, ServerSideEncryptionConfiguration={"Rules": [rule]})
        site.replicate(site.user(EVERYTHING), source, to)
        site.root.put_object(Bucket=source, Key="key", Body=b"data", **CUSTOMER)
        assert (bool(site.sent(source)), listed(site.root, to)) == (not arrived, arrived)


def test_a_round_trip_changes_no_tags_or_locks(site):
    archive, own = site.new_bucket(), site.new_bucket()
    user = site.user(EVERYTHING, ("Deny", ["s3:PutObject*Tagging", "s3:PutObjectRetention"], f"{archive}/*"))
    site.replicate(user, archive, own)
    site.replicate(user, own, archive)
    for key in ("tagged", "locked"):
        site.root.put_object(Bucket=archive, Key=key)
    assert site.sent(archive) == ""
    site.s3(user).put_object_tagging(Bucket=own, Key="tagged", Tagging={"TagSet": TAGS})
    retention = {"Mode": "COMPLIANCE", "RetainUntilDate": "2099-01-01"}
    site.s3(user).put_object_retention(Bucket=own, Key="locked", Retention=retention)
    assert site.sent(own).count("needs") == 2
    assert tags(site.root, archive, "tagged") == []
    assert "ObjectLockMode" not in site.root.head_object(Bucket=archive, Key="locked")


def test_conditions_see_the_existing_tags(site):
    source, to = site.new_bucket(), site.new_bucket()
    frozen = {"Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}}
    site.replicate(site.user(EVERYTHING, ("Deny", "s3:PutObjectTagging", f"{to}/*", frozen)), source, to)
    site.root.put_object(Bucket=source, Key="key", Tagging="class=secret")
    assert site.sent(source) == ""
    site.root.delete_object_tagging(Bucket=source, Key="key")
    assert "s3:PutObjectTagging" in site.sent(source)
    assert tags(site.root, to, "key") == TAGS


def test_a_wildcard_of_a_session_does_not_inherit_a_name(site):
    bucket, user = site.new_bucket(), site.user(EVERYTHING, ("Allow", "s3:ListenBucketNotification", "*"))
    listener = site.listen(site.session(user, ("Allow", "s3:List*", "*"), ("Allow", "s3:GetObject", "*/l*")), bucket)
    for key in ("private", "legible", "last"):
        site.root.put_object(Bucket=bucket, Key=key)
    assert [event["s3"]["object"]["key"] for event in heard(listener)] == ["legible"]


def test_conditions_see_the_replica(site):
    source, to = site.new_bucket(), site.new_bucket()
    untagged = {"Condition": {"Null": {"s3:RequestObjectTag/class": "true"}}}
    site.replicate(site.user(EVERYTHING, ("Deny", "s3:PutObject", f"{to}/*", untagged)), source, to)
    site.root.put_object(Bucket=source, Key="plain")
    site.root.put_object(Bucket=source, Key="tagged", Tagging="class=secret")
    assert "s3:PutObject" in site.sent(source)
    assert listed(site.root, to) == ["tagged"]


@pytest.mark.parametrize(
    ("denied", "arrived"),
    [
        ("s3:GetObjectAcl", [TAGS]),
        ("s3:ReplicateTags", [[]]),
        ("s3:GetObjectTagging", [[]]),
        ("s3:GetObjectVersionTagging", [[]]),
        ("s3:GetObjectVersionForReplication", []),
    ],
)
def test_what_leaves(site, denied, arrived):
    source, to = site.new_bucket(), site.new_bucket()
    site.replicate(site.user(EVERYTHING, ("Deny", denied, "*/key")), source, to)
    site.root.put_object(Bucket=source, Key="key", Tagging="class=secret")
    site.sent(source)
    assert [tags(site.root, to, key) for key in listed(site.root, to)] == arrived


def test_a_rule_does_not_follow_a_name(site):
    user, stranger, source, to = site.user(EVERYTHING), site.user(), site.new_bucket(), site.new_bucket()
    site.replicate(user, source, to)
    site.root.delete_bucket(Bucket=to)
    site.new_bucket(site.s3(stranger), to)
    site.root.put_object(Bucket=source, Key="key")
    assert "another one has its name" in site.sent(source)
    assert error(site.replicate, keys=user, source=source, to=to) == "InvalidRequest"
    site.replicate(user, source, to, "Disabled")
    assert error(site.replicate, keys=user, source=source, to=to) == "InvalidRequest"
    assert listed(site.s3(stranger), to) == []
    site.root.delete_bucket_replication(Bucket=source)
    for status in ("Enabled", "Disabled", "Enabled"):
        site.replicate(user, source, to, status)


def test_account(site):
    user, source, to = site.user(EVERYTHING), site.new_bucket(), site.new_bucket()
    site.replicate(user, source, to, Account="123456789012")
    assert "names no user" in str(site.cli("bucket", "replication", "status", source))
    site.admin("SetBucketOwner", bucket=to, owner=(owner := site.user()[0]))
    site.replicate(user, source, to, Account=owner)
    site.admin("SetBucketOwner", bucket=to, owner="root")
    site.admin("DeleteUser", id=owner)
    site.root.put_object(Bucket=source, Key="key")
    assert f"does not belong to the Account {owner}" in site.sent(source)
    assert listed(site.s3(user), to) == []


def test_an_operator_learns_who_receives(site, resources):
    stranger, source = site.user(), site.new_bucket()
    words = ["bucket", "replicate", source, "--to", site.new_bucket(site.s3(stranger))]
    keyboard, terminal = (resources.enter_context(os.fdopen(end, "wb", 0)) for end in pty.openpty())
    keyboard.write(b"n\n")
    asked = subprocess.run(
        [site.program, *words, "--admin", site.admin_socket()],
        stdin=terminal,
        capture_output=True,
        text=True,
        check=False,
    )
    assert asked.returncode == 1 and stranger[0] in asked.stderr
    assert site.admin("ReplicationStatus", bucket=source)["destinations"] == []
    assert stranger[0] in str(site.cli(*words, "--yes")["warnings"])


def test_an_operator_does_not_pass_mfa_delete(site):
    site.bucket("guarded")
    site.require_mfa("guarded", "Suspended")
    site.refused("MFA delete", "bucket", "replicate", "guarded", "--to", "unguarded")
    site.refused("MFA delete", "bucket", "replicate", site.new_bucket(), "--to", "guarded")
    site.refused("MFA delete", "import", f"{site.remote()}/{site.new_bucket()}", "--to", "guarded")
    assert site.root.get_bucket_versioning(Bucket="guarded")["Status"] == "Suspended"


def test_a_remote_needs_an_allowance(site):
    user, source, to, remote = site.user(EVERYTHING), site.new_bucket(), site.new_bucket(), site.remote()
    assert error(site.replicate, keys=user, source=source, to=f"{remote}:{to}") == "InvalidRequest"
    site.cli("remote", "allow", source, "--to", f"{remote}/{to}")
    assert error(site.replicate, keys=user, source=source, to=f"{remote}:{site.new_bucket()}") == "InvalidRequest"
    site.replicate(user, source, f"{remote}:{to}")
    site.admin("AllowRemote", bucket=source, to=f"{remote}/{to}", revoke=True)
    site.root.put_object(Bucket=source, Key="key")
    assert "ashlar remote allow" in site.sent(source)
    assert listed(site.root, to) == []


def test_a_deleted_account_shows_its_rule(site):
    user, source, to = site.user(EVERYTHING), site.new_bucket(), site.new_bucket()
    account = keys_of(site.admin("CreateServiceAccount", keys=user, document=policy(EVERYTHING)))
    site.replicate(account, source, to)
    assert f"replicates {source} to {to}" in site.run("service-account", "delete", account[0], check=True).stderr
    assert f"replicates {source} to {to}" in str(site.cli("user", "revoke-sessions", user[0])["warnings"])
    site.root.put_object(Bucket=source, Key="key")
    assert (site.sent(source), listed(site.root, to)) == ("", ["key"])


def test_metadata_is_no_instruction(site, minio):
    source = site.new_bucket()
    add_remote(site, "minio", minio.url, STORE_KEYS)
    site.cli("bucket", "replicate", source, "--to", "minio/unpacked")
    site.root.put_object(Bucket=source, Key="plain", Body=tar("victim"))
    site.root.copy_object(
        Bucket=source, Key="marked", CopySource=f"{source}/plain", Metadata=EXTRACT, MetadataDirective="REPLACE"
    )
    reasons = site.sent(source)
    assert listed(minio.s3, "unpacked") == ["plain"]
    assert "snowball-auto-extract" in reasons


def test_what_listeners_see(site):
    bucket = site.new_bucket()
    hidden = EVERYBODY | {"Condition": {"StringLike": {"s3:prefix": "unlisted*"}}}
    secret = EVERYBODY | {"Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}}
    public = [("Allow", "s3:List*", bucket, EVERYBODY), ("Allow", "s3:GetObject", f"{bucket}/*l*", EVERYBODY)]
    denies = [("Deny", "s3:ListBucket", bucket, hidden), ("Deny", "s3:GetObject", f"{bucket}/*", secret)]
    site.root.put_bucket_policy(Bucket=bucket, Policy=policy(*public, *denies))
    listeners = [
        urllib3.request("GET", f"{site.url()}/{bucket}?events=s3:ObjectCreated:*&ping=1", preload_content=False),
        site.listen(site.user(("Allow", "s3:ListenBucketNotification", bucket)), bucket),
        site.listen(ROOT_KEYS, bucket),
    ]
    site.root.put_object(Bucket=bucket, Key="labelled", Tagging="class=secret")
    for key in ("private", "unlisted", "public", "last"):
        site.root.put_object(Bucket=bucket, Key=key)
    seen = [heard(listener) for listener in listeners]
    assert [
        {event["s3"]["object"]["key"]: event["userIdentity"]["principalId"] for event in events} for events in seen
    ] == [
        {"public": "withheld"},
        {"private": "withheld", "public": "withheld"},
        {"private": "root", "public": "root"},
    ]
    assert [events[0]["source"]["host"] for events in seen] == ["withheld", "withheld", "127.0.0.1"]


def test_a_listener_ends_with_its_secret(site):
    user = site.user(EVERYTHING)
    listener = site.listen(user, site.new_bucket())
    site.admin("AddAccessKey", user=user[0], access_key=user[0])
    assert listener.status == 200 and len(list(itertools.islice(listener, 10))) < 10


def test_a_version_2_url_gains_no_metadata(site):
    url = site.s3(config=Config(signature_version="s3")).generate_presigned_url(
        "list_objects", {"Bucket": site.new_bucket()}
    )
    assert [http("GET", url + more).status for more in ("", "&metadata=true")] == [200, 403]
