"""Imports a real export of MinIO, and compares what each key may do on both sides."""

import json

import pytest

from features.transfers import add_remote
from harness.s3 import error, policy
from harness.stores import STORE_KEYS

ALL = ("Allow", "s3:*", "shared*")
POLICIES = {
    "objects": [("Allow", "s3:*", "shared/*")],
    "reader": [("Allow", ["s3:GetObject", "s3:ListBucket", "s3:GetObjectTagging"], "shared/*")],
    "editor": [("Allow", ["s3:DeleteObject", "s3:PutObjectTagging", "s3:DeleteObjectTagging"], "shared/*")],
    "unreadable": [ALL, ("Deny", ["s3:GetObject", "s3:DeleteObject", "s3:GetObjectTagging"], "shared/*")],
    "closed": [ALL, ("Deny", "s3:*", "shared/*")],
    "foreign": [ALL, ("Deny", "s3:ForceDeleteBucket", "shared")],
}


def allowed(owner, s3):
    key = {"Bucket": "shared", "Key": "k"}
    version = key | {"VersionId": owner.put_object(**key)["VersionId"]}
    calls = [("list_objects_v2", {"Bucket": "shared"}), ("list_object_versions", {"Bucket": "shared"})]
    for where in (key, version):
        calls += [("put_object_tagging", where | {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}})]
        calls += [(name, where) for name in ("get_object", "get_object_tagging", "delete_object_tagging")]
        calls += [("delete_object", where)]
    calls += [("put_object", key), ("create_bucket", {"Bucket": "created"})]
    found = {(name, "VersionId" in given) for name, given in calls if not error(getattr(s3, name), **given)}
    error(owner.delete_bucket, Bucket="created")
    return found


def without_keep_alive(s3):
    """After it has denied GetObjectTagging, MinIO closes the connection without saying so."""
    s3.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    return s3


@pytest.mark.release(part="services")
def test_identities_of_minio(minio, cluster):
    minio.s3.create_bucket(Bucket="shared")
    minio.s3.put_bucket_versioning(Bucket="shared", VersioningConfiguration={"Status": "Enabled"})
    users = {f"has-{name}": name for name in [*POLICIES, "readonly", "consoleAdmin"]}
    users |= {"nobody": None, "member": None, "off": "readwrite", "existing": "readwrite"}
    for name, statements in POLICIES.items():
        minio.mc("admin", "policy", "create", "there", name, cluster.file(f"{name}.json", policy(*statements)))
    for user, name in users.items():
        minio.mc("admin", "user", "add", "there", user, f"secret-of-{user}")
        if name:
            minio.mc("admin", "policy", "attach", "there", name, "--user", user)
    minio.mc("admin", "user", "disable", "there", "off")
    minio.mc("admin", "group", "add", "there", "team", "member")
    minio.mc("admin", "policy", "attach", "there", "reader", "--group", "team")
    accounts = {"narrow": ["has-objects", "--policy", cluster.folder / "reader.json"], "inherits": ["member"]}
    accounts |= {"of-root": [STORE_KEYS[0]], "of-existing": ["existing"], "of-foreign": ["has-foreign"]}
    for name, words in accounts.items():
        keys = ("--access-key", name, "--secret-key", f"secret-of-{name}")
        minio.mc("admin", "user", "svcacct", "add", "there", *words, *keys)
    minio.mc("admin", "cluster", "iam", "export", "there")

    # These names mean more here.
    cluster.cli("user", "create", "existing")
    cluster.cli("user", "group", "create", "team")
    cluster.cli("policy", "attach", "admin", "--group", "team")
    add_remote(cluster, "iam", minio.url, STORE_KEYS)
    cluster.cli("import", "iam")
    command = ("import", "identities", minio.folder / "there-iam-info.zip", "--root-user", STORE_KEYS[0])
    refused = {"foreign": "failed", "has-foreign": "disabled", "existing": "failed", "of-existing": "failed"}
    for flags, usual in ((["--dry-run"], "created"), ([], "created"), ([], "unchanged")):
        done = cluster.run(*command, *flags)
        assert done.returncode == 1 and "secret-of" not in done.stdout + done.stderr, done
        outcomes = {found["name"]: found["outcome"] for found in json.loads(done.stdout)["identities"]}
        others = {name: outcome for name, outcome in outcomes.items() if outcome != usual}
        assert others == refused | {"diagnostics": "left-out"}, done.stdout
    for name in [*users, *accounts]:
        keys = (name, f"secret-of-{name}", None)
        client = without_keep_alive(cluster.s3(keys, url=minio.url))
        here, there = allowed(cluster.s3(), cluster.s3(keys)), allowed(minio.s3, client)
        assert here == (set() if name in [*refused, "of-foreign"] else there), (name, here - there, there - here)
    cluster.refused("admin:Status", "status", keys=("has-consoleAdmin", "secret-of-has-consoleAdmin", None))
    cluster.refused("not the zip file", "import", "identities", cluster.folder / "reader.json")
