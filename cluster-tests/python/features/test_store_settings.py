"""The settings for applications that were written for another store: CORS, ACLs and the account id."""

import pytest
from botocore.exceptions import ClientError

from features.calls import V4, http
from features.transfers import add_remote, imported
from harness.s3 import ROOT_KEYS, error
from harness.stores import STORE_KEYS
from harness.wait import until

APP = "https://app.example.com"


@pytest.fixture
def store(new_cluster):
    return new_cluster(nodes=1, drives=4)


def allowed(store, path, origin=APP):
    asked = {"Origin": origin, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "x-amz-date"}
    return http("OPTIONS", store.url() + path, headers=asked).headers.get("Access-Control-Allow-Origin")


def test_cors_origins_cover_everything_without_rules_of_its_own(store):
    s3, paths = store.s3(config=V4), ["/", "/plain/key", "/absent", "/ruled/key"]
    for bucket in ("plain", "ruled"):
        s3.create_bucket(Bucket=bucket)
    rule = {"AllowedOrigins": ["https://own.example"], "AllowedMethods": ["PUT"], "AllowedHeaders": ["*"]}
    s3.put_bucket_cors(Bucket="ruled", CORSConfiguration={"CORSRules": [rule]})
    assert [allowed(store, path) for path in paths] == [None] * 4
    store.refused("no path", "cluster", "set", "cors-origins", f"{APP}/upload")
    store.cli("cluster", "set", "cors-origins", "https://*.example.com/")
    until("the setting", lambda: [allowed(store, path) for path in paths], equals=[APP, APP, APP, None])
    assert allowed(store, "/plain/key", "https://other.example") is None
    assert allowed(store, "/ruled/key", "https://own.example") == "https://own.example"

    url = s3.generate_presigned_url("put_object", {"Bucket": "plain", "Key": "key"})
    put = http("PUT", url, b"data", {"Origin": APP})
    assert (put.status, "etag" in put.headers["Access-Control-Expose-Headers"].split(", ")) == (200, True)
    form = {"Origin": APP, "Content-Type": "application/x-www-form-urlencoded"}
    refusals = [http("GET", store.url(), None, form), http("POST", store.url(), "Action=GetCallerIdentity", form)]
    assert [(answer.status, answer.headers["Access-Control-Allow-Origin"]) for answer in refusals] == [(403, APP)] * 2


def test_new_buckets_accept_acls(store):
    s3, public = store.s3(), {"Key": "key", "Body": b"data", "ACL": "public-read"}
    s3.create_bucket(Bucket="before")
    with pytest.raises(ClientError, match="new-bucket-acls"):
        s3.put_object(Bucket="before", **public)
    store.cli("cluster", "set", "new-bucket-acls", "on")
    until("the setting", lambda: error(s3.create_bucket, Bucket="listed", ACL="public-read"), equals=None)
    store.cli("bucket", "create", "by-command")
    s3.create_bucket(Bucket="enforced", ObjectOwnership="BucketOwnerEnforced")
    s3.create_bucket(Bucket="before")
    refusals = [error(s3.put_object, Bucket=name, **public) for name in ("listed", "by-command", "enforced", "before")]
    assert refusals == [None, None, "AccessControlListNotSupported", "AccessControlListNotSupported"]
    assert http("GET", f"{store.url()}/by-command/key").data == b"data"


def test_a_bucket_from_minio_accepts_acls(store, minio):
    minio.s3.create_bucket(Bucket="media")
    add_remote(store, "old", minio.url, STORE_KEYS)
    store.cli("cluster", "set", "new-bucket-acls", "on")
    imported(store, "old/media")
    assert error(store.s3().put_object, Bucket="media", Key="key", Body=b"", ACL="public-read") is None


def test_the_account_id_and_a_login_without_a_directory(store):
    sts = store.client("sts", ROOT_KEYS)
    assert sts.get_caller_identity()["Account"] == "root"
    store.cli("cluster", "set", "account-id", "123456789012")
    until("the setting", lambda: sts.get_caller_identity()["Arn"], equals="arn:aws:iam::123456789012:user/root")
    role = sts.assume_role(RoleArn="arn:aws:iam::123456789012:role/any", RoleSessionName="one")["AssumedRoleUser"]
    assert role["Arn"] == "arn:aws:sts::123456789012:assumed-role/any/one"
    login = http("POST", f"{store.url()}/?Action=AssumeRoleWithLDAPIdentity&LDAPUsername=a&LDAPPassword=b")
    assert (login.status, b"XMinioLDAPNotEnabled" in login.data) == (501, True)
