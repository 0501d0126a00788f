"""The settings of buckets, and the cluster's counterparts."""

import pytest

from features.receiver import receiver
from harness.s3 import ROOT_KEYS, error, policy
from harness.wait import until

pytestmark = pytest.mark.release(part="console")


def test_options_at_creation(cluster):
    s3, where = cluster.s3(), {"Bucket": "prepared"}
    cluster.cli("user", "create", "heir")
    lock = "Allow Object Lock, which needs versioning and cannot be turned off"
    fields = {"Bucket name": "prepared", "Encrypt new objects": True, lock: True, "Keep history for": "2d"}
    with cluster.person() as ann:
        ann.follow("Buckets")
        ann.submit("Create bucket", fields | {"Quota": "much"}, sees="much")
        assert error(s3.head_bucket, **where) == "404"
        ann.inspect("new-bucket")
        ann.submit("Create bucket", {"Quota": "1 GiB", "Owner": "nobody"}, sees="Its owner was not set")
        assert s3.get_object_lock_configuration(**where)["ObjectLockConfiguration"]["ObjectLockEnabled"]
        assert s3.get_bucket_encryption(**where)["ServerSideEncryptionConfiguration"]["Rules"]
        assert cluster.cli("bucket", "history", "prepared")["keep_ms"] == 2 * 86_400_000
        assert cluster.cli("bucket", "info", "prepared")["quota_bytes"] == 1 << 30
        ann.follow("Buckets")
        ann.submit("Create bucket", {"Bucket name": "prepared"}, sees="already exists")
        ann.submit("Create bucket", {"Bucket name": "inherited", "Owner": "heir"})
        ann.follow("Buckets")
        assert "heir" in ann.scope("inherited").inner_text()
        ann.inspect("buckets")


def test_settings(cluster):
    s3, where = cluster.s3(), {"Bucket": "records"}
    cluster.bucket("records")
    with cluster.person() as ann:
        ann.open("settings?bucket=records")
        ann.submit("Edit quota", {"Size, such as 500 GiB, or none": "10 MiB"})
        assert cluster.cli("bucket", "info", "records")["quota_bytes"] == 10 << 20
        ann.submit("Edit limits", {"Bytes a second": "100 MiB"})
        assert 100 << 20 in [state["limit"] for state in cluster.cli("limits", "--bucket", "records")["limits"]]
        ann.submit("Enable versioning")
        ann.submit("Enable encryption")
        assert s3.get_bucket_encryption(**where)["ServerSideEncryptionConfiguration"]["Rules"]
        ann.submit("Lock new objects", {"Mode": "GOVERNANCE", "Days": "2"})
        lock = s3.get_object_lock_configuration(**where)["ObjectLockConfiguration"]
        assert lock["Rule"]["DefaultRetention"] == {"Mode": "GOVERNANCE", "Days": 2}
        ann.inspect("settings")
        ann.submit("Delete bucket", sees="not empty")
        ann.sees("This is permanent. It cannot be undone.")
        ann.close()

        ann.follow("Policy and website")
        public = policy(("Allow", "s3:GetObject", "records/*", {"Principal": "*"}))
        ann.submit("Edit policy", {"Policy as JSON": public})
        ann.submit("Edit website", {"Index document": "index.html"})
        assert s3.get_bucket_policy_status(**where)["PolicyStatus"]["IsPublic"]
        assert s3.get_bucket_website(**where)["IndexDocument"] == {"Suffix": "index.html"}
        ann.inspect("sharing")

        ann.follow("CORS")
        ann.submit("Add rule", {"Origins": "https://example.net/"}, sees="Pages from https://example.net may send GET")
        assert s3.get_bucket_cors(**where)["CORSRules"][0]["AllowedOrigins"] == ["https://example.net"]
        ann.inspect("cors")
        ann.submit("Remove")
        assert error(s3.get_bucket_cors, **where) == "NoSuchCORSConfiguration"

        ann.follow("Replication")
        ann.submit("Replicate", {"REMOTE/BUCKET, or a bucket of this cluster": "records-copy"})
        ann.sees("The destination has everything written before")
        ann.inspect("replication")
        ann.submit("Stop replication", sees="is not replicated")
        s3.create_bucket(Bucket="brief")
        ann.open("settings?bucket=brief")
        ann.submit("Delete bucket")
        until("the deletion", lambda: error(s3.head_bucket, Bucket="brief"), equals="404")


def test_lifecycle_rules(cluster):
    s3, where = cluster.s3(), {"Bucket": "aging"}
    cluster.bucket("aging")
    dated = {"ID": "a<b", "Status": "Enabled", "Filter": {"Prefix": "x"}, "Expiration": {"Date": "2099-01-01"}}
    fields = {
        "Key prefix": "logs/",
        "Name of the rule": "logs",
        "Delete objects after days": "90",
        "With these tags, one NAME=VALUE in each line": "kind=a=b\nage=old",
        "Move objects after days": "30",
        "To the class": "GLACIER",
    }
    with cluster.person() as ann:
        ann.open("rules?of=lifecycle&bucket=aging")
        s3.put_bucket_lifecycle_configuration(**where, LifecycleConfiguration={"Rules": [dated]})
        (dated,) = s3.get_bucket_lifecycle_configuration(**where)["Rules"]
        ann.submit("Add rule", fields, sees="The rules have changed")
        ann.open("rules?of=lifecycle&bucket=aging")
        ann.ask("Add rule")
        ann.submit("Preview", fields, sees="would now delete 0 of")
        ann.inspect("lifecycle-rule")
        ann.submit("Add rule", sees="Move them to GLACIER after 30 days.")
        ann.inspect("lifecycle")
        added = s3.get_bucket_lifecycle_configuration(**where)["Rules"][1]
        tags = [{"Key": "kind", "Value": "a=b"}, {"Key": "age", "Value": "old"}]
        assert added["Filter"] == {"And": {"Prefix": "logs/", "Tags": tags}}
        ann.submit("Edit", {"Delete objects after days": "365"}, row="logs/")
        assert s3.get_bucket_lifecycle_configuration(**where)["Rules"] == [dated, added | {"Expiration": {"Days": 365}}]
        ann.press("Edit", row="2099")
        ann.sees("This rule has parts that the form lacks.")


def test_event_targets(cluster):
    cluster.bucket("watched")
    with receiver() as hook, cluster.person() as ann:
        ann.follow("Connections", "Event targets")
        ann.submit("Add target", {"Name": "hook", "URL, or servers": hook.url})
        ann.submit("Test", sees="has accepted a test event")
        ann.inspect("targets")
        ann.open("rules?of=notification&bucket=watched")
        arn = cluster.cli("target", "list")["targets"][0]["arn"]
        ann.submit("Add rule", {"ARN of the target": arn, "Key suffix": ".jpg"}, sees="for the suffix .jpg")
        ann.inspect("events")
        cluster.s3().put_object(Bucket="watched", Key="cat.jpg")
        assert hook.records(1)[0]["s3"]["object"]["key"] == "cat.jpg"
        ann.submit("Remove")


def test_remotes_and_the_second_site(new_cluster):
    first, second = (new_cluster(nodes=1, drives=4) for _ in range(2))
    with first.person() as ann:
        ann.follow("Connections")
        fields = {"Name": "other", "URL": second.url(), "Access key": ROOT_KEYS[0]}
        ann.submit("Add remote", fields | {"Secret key": ROOT_KEYS[1]}, sees="The remote was added.")
        assert ROOT_KEYS[1] not in ann.page.content()
        ann.submit("Test", sees="accepts the keys")
        ann.inspect("remotes")
        ann.follow("Second site")
        ann.sees("ashlar site add")
        ann.inspect("site-none")
        secret = second.file("secret", ROOT_KEYS[1])
        second.cli("remote", "add", "first", first.url(), "--access-key", ROOT_KEYS[0], "--secret-file", secret)
        first.cli("site", "add", "other", "--yes")
        ann.sees("paired with other")
        ann.inspect("site")
