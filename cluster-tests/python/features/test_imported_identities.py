"""Imports a real export of MinIO, and compares what each key may do on both sides."""

import json

import stores
from stores import add_remote, needs
from world import error, policy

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


@needs("minio", "mc")
def identities_of_minio(world):
    with stores.minio(world) as store:
        store.s3.create_bucket(Bucket="shared")
        store.s3.put_bucket_versioning(Bucket="shared", VersioningConfiguration={"Status": "Enabled"})
        users = {f"has-{name}": name for name in [*POLICIES, "readonly", "consoleAdmin"]}
        users |= {"nobody": None, "member": None, "off": "readwrite", "existing": "readwrite"}
        for name, statements in POLICIES.items():
            store.mc("admin", "policy", "create", "there", name, world.file(f"{name}.json", policy(*statements)))
        for user, name in users.items():
            store.mc("admin", "user", "add", "there", user, f"secret-of-{user}")
            if name:
                store.mc("admin", "policy", "attach", "there", name, "--user", user)
        store.mc("admin", "user", "disable", "there", "off")
        store.mc("admin", "group", "add", "there", "team", "member")
        store.mc("admin", "policy", "attach", "there", "reader", "--group", "team")
        accounts = {"narrow": ["has-objects", "--policy", world.folder / "reader.json"], "inherits": ["member"]}
        accounts |= {"of-root": [stores.KEYS[0]], "of-existing": ["existing"], "of-foreign": ["has-foreign"]}
        for name, words in accounts.items():
            keys = ("--access-key", name, "--secret-key", f"secret-of-{name}")
            store.mc("admin", "user", "svcacct", "add", "there", *words, *keys)
        store.mc("admin", "cluster", "iam", "export", "there")

        # These names mean more here.
        world.say("user", "create", "existing")
        world.say("user", "group", "create", "team")
        world.say("policy", "attach", "admin", "--group", "team")
        add_remote(world, "iam", store.url, stores.KEYS)
        world.say("import", "iam")
        command = ("import", "identities", store.folder / "there-iam-info.zip", "--root-user", stores.KEYS[0])
        refused = {"foreign": "failed", "has-foreign": "disabled", "existing": "failed", "of-existing": "failed"}
        for flags, usual in ((["--dry-run"], "created"), ([], "created"), ([], "unchanged")):
            done = world.run(*command, *flags)
            assert done.returncode == 1 and "secret-of" not in done.stdout + done.stderr, done
            outcomes = {found["name"]: found["outcome"] for found in json.loads(done.stdout)["identities"]}
            others = {name: outcome for name, outcome in outcomes.items() if outcome != usual}
            assert others == refused | {"diagnostics": "left-out"}, done.stdout
        for name in [*users, *accounts]:
            keys = (name, f"secret-of-{name}", None)
            minio = without_keep_alive(world.s3(keys, url=store.url))
            here, there = allowed(world.s3(), world.s3(keys)), allowed(store.s3, minio)
            assert here == (set() if name in [*refused, "of-foreign"] else there), (name, here - there, there - here)
        world.refused("admin:Status", "status", keys=("has-consoleAdmin", "secret-of-has-consoleAdmin", None))
        world.refused("not the zip file", "import", "identities", world.folder / "reader.json")
