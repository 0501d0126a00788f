"""Sends the same requests to MinIO and to Ashlar after `import identities`: nobody gains, and each loss is named."""

import json
import re
import zipfile

import pytest
import urllib3

from features.transfers import add_remote, imported
from harness.s3 import ROOT_KEYS, client, error, keys_of, policy
from harness.stores import STORE_KEYS

ALL = ("Allow", "s3:*", "*")
TAGS = {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}}
ACTIONS = """GetObject GetObjectVersion PutObject DeleteObject DeleteObjectVersion ListBucket ListBucketVersions
    GetObjectTagging GetObjectVersionTagging PutObjectTagging PutObjectVersionTagging DeleteObjectVersionTagging
    GetBucketPolicy PutBucketPolicy GetBucketLocation ListAllMyBuckets BypassGovernanceRetention GetObjectAttributes
    Get* Put* List* Delete* GetObject* PutObject* *Version*"""
CONDITIONS = [
    ("GetObject", "StringEquals", "aws:principaltype", "User"),
    ("GetObject", "StringEquals", "aws:principaltype", "AssumedRole"),
    ("GetObject", "StringNotEquals", "aws:principaltype", "Account"),
    ("GetObject", "StringLike", "aws:username", "user-*"),
    ("GetObject", "StringEquals", "aws:userid", "${aws:username}"),
    ("GetObject", "StringLike", "ldap:username", "user-*"),
    ("GetObject", "StringNotEquals", "aws:username", "${jwt:sub}"),
    ("GetObject", "StringLike", "aws:Referer", "*"),
    ("GetObject", "StringNotEquals", "aws:Referer", ""),
    ("GetObject", "Null", "aws:Referer", True),
    ("GetObject", "StringLike", "aws:UserAgent", "Boto*"),
    ("GetObject", "IpAddress", "aws:SourceIp", "127.0.0.0/8"),
    ("GetObject", "Bool", "aws:SecureTransport", "false"),
    ("GetObject", "DateGreaterThan", "aws:CurrentTime", "2020-01-01T00:00:00Z"),
    ("GetObject", "StringEquals", "s3:authType", "REST-HEADER"),
    ("GetObject", "StringEquals", "s3:signatureversion", "AWS4-HMAC-SHA256"),
    ("GetObject", "NumericLessThan", "s3:signatureAge", 600000),
    ("GetObject", "Null", "s3:versionid", True),
    ("DeleteObject", "StringEquals", "s3:versionid", ""),
    ("*", "StringNotEquals", "s3:versionid", ""),
    ("*", "StringEquals", "s3:ExistingObjectTag/a", "b"),
    ("*", "StringEquals", "s3:RequestObjectTag/a", "b"),
    ("PutObject", "ForAllValues:StringNotEquals", "s3:RequestObjectTagKeys", "a"),
    ("PutObject", "ForAnyValue:StringNotLike", "s3:RequestObjectTagKeys", "a"),
    ("PutObject", "Null", "s3:x-amz-server-side-encryption", True),
    ("PutObject", "StringLike", "s3:x-amz-copy-source", "shared/*"),
    ("PutObject", "StringEquals", "s3:x-amz-storage-class", "STANDARD"),
    ("*", "StringEquals", "s3:object-lock-mode", "GOVERNANCE"),
    ("PutObjectRetention", "NumericGreaterThan", "s3:object-lock-remaining-retention-days", 10),
    ("*", "StringLike", "s3:prefix", "d/*"),
    ("ListBucket", "StringEquals", "s3:prefix", ""),
    ("ListBucket", "StringEquals", "s3:delimiter", "/"),
    ("ListBucket", "NumericLessThanEquals", "s3:max-keys", 1000),
    ("ListBucket", "NumericNotEquals", "s3:max-keys", 5),
]
CONDITIONAL = [
    (f"s3:{name}", "shared*", {"Condition": {test: {key: [value]}}}) for name, test, key, value in CONDITIONS
]
FEW = [(["s3:GetObject", "s3:PutObject"], "shared/*"), ("s3:DeleteObjectVersion", "*"), *CONDITIONAL[:2]]
MANY = [(f"s3:{name}", "*") for name in ACTIONS.split()] + CONDITIONAL[2:]
MANY += [("s3:*", resource) for resource in ("shared", "shared/*", "shared/d/*", "*red", "shared?", "*/*")]


def prepare(s3):
    """Fills a bucket. Returns requests: the operation, its arguments, and the actions that it needs at Ashlar."""
    bucket = {"Bucket": "shared"}
    s3.create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    plain, tagged, new, locked = (bucket | {"Key": f"d/{name}"} for name in ("plain", "tagged", "new", "locked"))
    s3.put_object(**tagged, Tagging="a=b")
    s3.put_object(**locked)
    version, gone = (key | {"VersionId": s3.put_object(**key)["VersionId"]} for key in (plain, new))
    s3.delete_object(**gone)
    other = {"Tagging": {"TagSet": [{"Key": "c", "Value": "d"}]}}
    retention = {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": "2099-01-01T00:00:00Z"}}
    upload = new | {"UploadId": s3.create_multipart_upload(**new)["UploadId"]}
    return [
        ("list_buckets", {}, "ListAllMyBuckets"),
        ("head_bucket", bucket, "ListBucket"),
        ("list_objects_v2", bucket, "ListBucket"),
        ("list_objects_v2", bucket | {"Prefix": "d/", "Delimiter": "/", "MaxKeys": 5}, "ListBucket"),
        ("list_object_versions", bucket | {"Prefix": "d/p"}, "ListBucketVersions"),
        ("list_multipart_uploads", bucket | {"Prefix": "d/"}, "ListBucketMultipartUploads"),
        ("list_parts", upload, "ListMultipartUploadParts"),
        ("get_bucket_location", bucket, "GetBucketLocation"),
        ("get_bucket_versioning", bucket, "GetBucketVersioning"),
        ("get_bucket_policy", bucket, "GetBucketPolicy"),
        ("get_bucket_acl", bucket, "GetBucketAcl"),
        ("get_bucket_website", bucket, "GetBucketWebsite"),
        ("put_bucket_acl", bucket | {"ACL": "private"}, "PutBucketAcl"),
        ("delete_bucket_lifecycle", bucket, "PutLifecycleConfiguration"),
        ("delete_bucket", bucket, "DeleteBucket"),
        ("get_object", plain, "GetObject"),
        ("get_object", tagged, "GetObject"),
        ("get_object", version, "GetObjectVersion"),
        ("get_object_attributes", tagged | {"ObjectAttributes": ["ETag"]}, "GetObjectAttributes GetObject"),
        ("get_object_acl", plain, "GetObjectAcl"),
        ("put_object_acl", plain | {"ACL": "private"}, "PutObjectAcl"),
        ("get_object_tagging", tagged, "GetObjectTagging"),
        ("get_object_tagging", version, "GetObjectVersionTagging"),
        ("put_object_tagging", tagged | TAGS, "PutObjectTagging"),
        ("put_object_tagging", version | other, "PutObjectVersionTagging"),
        ("delete_object_tagging", version, "DeleteObjectVersionTagging"),
        ("put_object", new, "PutObject"),
        ("put_object", new | {"Tagging": "a=b&c=d"}, "PutObject PutObjectTagging"),
        ("put_object", new | {"ServerSideEncryption": "AES256", "StorageClass": "STANDARD"}, "PutObject"),
        ("put_object", new | {"IfMatch": "0" * 32}, "PutObject GetObject"),
        ("copy_object", new | {"CopySource": locked}, "PutObject GetObject"),
        (
            "copy_object",
            new | {"CopySource": tagged},
            "CopyObject PutObject GetObject GetObjectTagging PutObjectTagging",
        ),
        ("put_object_retention", locked | retention, "PutObjectRetention"),
        ("get_object_legal_hold", version, "GetObjectLegalHold"),
        ("delete_object", new, "DeleteObject"),
        ("delete_object", gone, "DeleteObjectVersion"),
        ("delete_object", gone | {"BypassGovernanceRetention": True}, "BypassGovernanceRetention"),
    ]


def keys(name):
    return name, f"secret-of-{name}", None


def served(url, credentials, requests):
    """The numbers of the requests that are not refused."""
    s3 = client("s3", url, credentials)
    # After some refusals, MinIO closes the connection without saying so.
    s3.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    codes = [error(getattr(s3, name), **arguments) for name, arguments, _ in requests]
    refusals = ("AccessDenied", "403", "InvalidAccessKeyId", "SignatureDoesNotMatch")
    return {number for number, code in enumerate(codes) if code not in refusals}


def add_users(minio, policies):
    """Creates users at MinIO, each with a policy of the same name."""
    files = {
        "policies": {name: json.loads(text) for name, text in policies.items()},
        "users": {name: {"secretKey": keys(name)[1], "status": "enabled"} for name in policies},
        "user_mappings": {name: {"version": 1, "policy": name} for name in policies},
    }
    with zipfile.ZipFile(minio.folder / "new.zip", "w") as archive:
        for name, content in files.items():
            archive.writestr(f"iam-assets/{name}.json", json.dumps(content))
    minio.mc("admin", "cluster", "iam", "import", "there", "new.zip")


def add_account(minio, name, *words):
    minio.mc("admin", "user", "svcacct", "add", "there", *words, "--access-key", name, "--secret-key", keys(name)[1])


def run_import(minio, cluster, *flags, code=0):
    """The entries of the report, by kind and name."""
    export = minio.folder / "there-iam-info.zip"
    export.unlink(missing_ok=True)
    minio.mc("admin", "cluster", "iam", "export", "there")
    done = cluster.run("import", "identities", export, *flags)
    assert done.returncode == code and "secret-of" not in done.stdout + done.stderr, done.stdout + done.stderr
    return {(entry["kind"], entry["name"]): entry for entry in json.loads(done.stdout)["identities"]}


@pytest.mark.parametrize(
    "statements", [FEW, pytest.param(MANY, marks=pytest.mark.release(part="services"))], ids=["few", "many"]
)
def test_nobody_gains_a_right_and_losses_are_named(minio, new_cluster, statements):
    cluster = new_cluster(nodes=1, drives=4, encrypted=True)
    texts = [text for given in statements for text in (policy(("Allow", *given)), policy(ALL, ("Deny", *given)))]
    policies = {f"user-{number}": text for number, text in enumerate(texts)}
    policies |= {"user-all": policy(ALL), "user-none": policy(("Deny", "s3:*", "*"))}
    policies = {
        name: text.replace('"Resource": "*"', '"Resource": "arn:aws:s3:::*"') for name, text in policies.items()
    }
    add_users(minio, policies)
    holders = {name: (("policy", name), text) for name, text in policies.items()}
    for name, text in policies.items():
        if "principaltype" in text:
            add_account(minio, f"of-{name}", name)
            holders[f"of-{name}"] = holders[name]
            for account, parent in ((f"own-{name}", "user-all"), (f"root-{name}", STORE_KEYS[0])):
                add_account(minio, account, parent, "--policy", cluster.file("own.json", text))
                holders[account] = (("service-account", account), text)
    report = run_import(minio, cluster, "--root-user", STORE_KEYS[0])
    requests, at_minio = prepare(cluster.s3(ROOT_KEYS)), prepare(minio.s3)
    controls, faults = {"user-all": set(range(len(requests))), "user-none": set()}, []
    for name, (entry, text) in holders.items():
        here, there = served(cluster.url(), keys(name), requests), served(minio.url, keys(name), at_minio)
        if name in controls:
            assert here == there == controls[name]
        named = set(re.findall(r"\w+", " ".join(report[entry]["notes"])))
        gained = [(number, requests[number][0]) for number in here - there]
        lost = [
            (number, requests[number][0]) for number in there - here if named.isdisjoint(requests[number][2].split())
        ]
        if gained or lost:
            faults.append(f"{name} {json.loads(text)['Statement'][-1]}: gains {gained}, silently loses {lost}")
    assert not faults, "\n".join(faults)
    assert report["policy", "user-all"]["notes"] == []
    if statements is FEW:
        notes = " ".join(report["policy", "user-0"]["notes"])
        assert "with tags needs s3:PutObjectTagging" in notes and "needs s3:GetObjectTagging" in notes
        assert report["user", "user-0"]["notes"] == ["it can lose rights: see the policy user-0"]


def test_a_bucket_policy_gives_nobody_more_than_at_minio(minio, new_cluster):
    cluster, public = new_cluster(nodes=1, drives=4), {"Principal": "*"}
    add_remote(cluster, "old", minio.url, STORE_KEYS)
    minio.s3.create_bucket(Bucket="site")
    for key in ("open", "secret/k"):
        minio.s3.put_object(Bucket="site", Key=key, Body=b"x")

    def readable(url):
        paths = [key + query for key in ("open", "secret/k") for query in ("", "?versionId=null", "?acl")] + [""]
        return [path for path in paths if urllib3.request("GET", f"{url}/site/{path}").status == 200]

    for allowed in ("s3:Get*", "s3:*", ["s3:GetObject", "s3:GetObjectVersion"]):
        text = policy(("Allow", allowed, "site/*", public), ("Deny", "s3:GetObject", "site/secret/*", public))
        minio.s3.put_bucket_policy(Bucket="site", Policy=text)
        imported(cluster, "old/site")
        assert readable(cluster.url()) == readable(minio.url) == ["open", "open?versionId=null"]
    minio.s3.delete_bucket_policy(Bucket="site")
    minio.mc("anonymous", "set", "public", "there/site/pre")
    assert "rewritten" not in str(imported(cluster, "old/site"))
    cluster.cli("user", "create", "ann")
    named = {"Principal": {"AWS": ["arn:aws:iam:::user/ann"]}}
    minio.s3.put_bucket_policy(Bucket="site", Policy=policy(("Allow", "s3:GetObject", "site/*", named)))
    assert "no effect at MinIO" in str(imported(cluster, "old/site", complete=False))


def test_a_second_import_reports_and_disables_what_was_revoked(minio, new_cluster):
    cluster = new_cluster(nodes=1, drives=4)
    users, accounts = ["deleted", "disabled", "rotated", "member"], ["key-deleted", "key-disabled", "key-rotated"]
    add_users(minio, dict.fromkeys([*users, "stays"], policy(("Allow", "s3:*", "**"))))
    parents = dict.fromkeys([*accounts, "key-stays"], "stays") | {"of-deleted": "deleted", "of-member": "member"}
    for name, parent in parents.items():
        add_account(minio, name, parent)
    minio.mc("admin", "group", "add", "there", "team", "member")
    run_import(minio, cluster)
    native = {"access_key": "native", "secret_key": keys("native")[1], "policies": ["readwrite"], "groups": ["team"]}
    cluster.cli("apply", cluster.file("native.json", json.dumps({"users": {"native": native}})))
    for words in (
        "user remove there deleted",
        "user disable there disabled",
        "user add there rotated another-secret",
        "group disable there team",
        "user svcacct remove there key-deleted",
        "user svcacct disable there key-disabled",
        "user svcacct edit there key-rotated --secret-key another-secret",
    ):
        minio.mc("admin", *words.split())
    everybody = {*users, *parents, "stays", "native"}

    def valid(url):
        return {name for name in everybody if served(url, keys(name), [("list_buckets", {}, "")])}

    def reported(outcome, *flags, code=0):
        report = run_import(minio, cluster, *flags, code=code)
        assert report["user", "native"]["outcome"] == "only-here"
        return {name for (_, name), entry in report.items() if entry["outcome"] == outcome}

    assert valid(minio.url) == {"stays", "key-stays"}
    revoked = everybody - {"stays", "key-stays", "native"}
    assert reported("revoked", code=1) == revoked
    assert reported("locked-out", "--disable-revoked", "--dry-run", code=1) == revoked
    assert valid(cluster.url()) == everybody
    # The new secrets are not here, so the exit code stays 1.
    assert reported("locked-out", "--disable-revoked", code=1) == revoked
    assert valid(cluster.url()) == everybody - revoked
    assert reported("failed", code=1) == {"rotated", "key-rotated"}
    minio.mc("admin", "user", "enable", "there", "disabled")
    assert "`ashlar user enable disabled`" in str(run_import(minio, cluster, code=1)["user", "disabled"]["notes"])


def test_keys_added_here_do_not_hide_a_revoked_user(minio, new_cluster):
    cluster, names = new_cluster(nodes=1, drives=4), ["replaced", "both"]
    add_users(minio, dict.fromkeys(names, policy(("Allow", "s3:*", "**"))))
    run_import(minio, cluster)
    added = {name: keys_of(cluster.cli("user", "key", "add", "--user", name)) for name in names}
    cluster.cli("user", "key", "delete", "replaced")
    for words in ("remove there replaced", "add there both another-secret", "disable there both"):
        minio.mc("admin", "user", *words.split())
    report = run_import(minio, cluster, "--disable-revoked")
    assert [report["user", name]["outcome"] for name in names] == ["only-here", "locked-out"]
    assert not served(cluster.url(), added["both"], [("list_buckets", {}, "")])
