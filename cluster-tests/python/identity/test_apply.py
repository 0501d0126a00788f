"""`ashlar apply`, with the example of the manual."""

import json

from harness import ROOT
from harness.s3 import ROOT_KEYS, keys_of

EXAMPLE = (ROOT / "docs/operations/apply.md").read_text().split("```toml\n")[1].split("```")[0]
KEYS = ("gallery", "choose-a-long-secret", None)


def apply(cluster, text, *flags, **options):
    text = text if isinstance(text, str) else json.dumps(text)
    return cluster.cli("apply", cluster.file("content", text), *flags, **options)["changes"]


def test_applied_twice_and_changed(cluster):
    planned = apply(cluster, EXAMPLE, "--dry-run")
    assert len(planned) == 8 and KEYS[1] not in str(planned), planned
    assert apply(cluster, EXAMPLE) == planned
    assert apply(cluster, "\ufeff" + EXAMPLE.replace("\n", "\r\n"), keys=ROOT_KEYS) == []
    cluster.s3().put_object(Bucket="pictures", Key="a/key")
    cluster.reads(KEYS, "pictures")

    user = {"access_key": KEYS[0], "secret_key": "another-long-secret", "groups": [], "policies": ["writeonly"]}
    changed = {"users": {"gallery": user}, "buckets": {"pictures": {"owner": "gallery", "quota_objects": 7}}}
    assert len(apply(cluster, changed)) == 5 and apply(cluster, changed) == []
    cluster.reads(KEYS, "pictures", "SignatureDoesNotMatch")
    cluster.reads((KEYS[0], user["secret_key"], None), "pictures", "AccessDenied")
    assert apply(cluster, "users.gallery.disabled = true") == ["user gallery: disable"]
    info = cluster.cli("bucket", "info", "pictures")
    assert [info[key] for key in ("objects", "owner", "quota_bytes", "quota_objects")] == [1, "gallery", 10 << 40, 7]


def test_restrictions_are_lifted_last(cluster):
    """A run can stop after any step, and a policy may hold a Deny."""

    def document(first, second, disabled):
        users = {name: {"access_key": name, "secret_key": KEYS[1], "disabled": name == disabled} for name in "uv"}
        users[disabled]["policies"] = ["readwrite"]
        return {"groups": {"g1": {"policies": first}, "g2": {"policies": second}}, "users": users}

    apply(cluster, document(["readonly"], [], "u"))
    assert apply(cluster, document([], ["readonly"], "v")) == [
        "group g2: attach the policy readonly",
        "user v: disable",
        "user v: attach the policy readwrite",
        "group g1: detach the policy readonly",
        "user u: enable",
    ]


def test_mistakes_change_nothing(cluster):
    key = "access_key = 'k', secret_key = 's'"
    for text, reason in [
        ("bukets.x = {}", "unknown field `bukets`"),
        ("buckets.later.quota = 1", "bucket later: unknown field `quota`"),
        ("buckets.later.quota_bytes = '1 XB'", "`quota_bytes`"),
        ("buckets.later.owner = 'nobody'", "no user `nobody`"),
        ("buckets.'No Name' = {}", "bucket No Name"),
        ("settings.out-after = '1s'", "cluster set --force"),
        ("settings.class.GLACIER = '20+4'", "setting class.GLACIER"),
        ("policies.p = '{}'", "policy p"),
        ("users.new = {}", "needs both"),
        (f"users.new = {{ {key}, policies = ['absent'] }}", "no policy `absent`"),
        (f"users = {{ a = {{ {key} }}, b = {{ {key} }} }}", "the same `access_key`"),
        (f"users.new = {{ access_key = '{ROOT_KEYS[0]}', secret_key = 's' }}", "belongs to root"),
        ("users.root.disabled = true", "user root"),
        ("users.new.secret_key = 987654", "in quotes"),
        ("users.new.secret_key = '987654", "line 2"),
    ]:
        done = cluster.run("apply", cluster.file("content", f"groups.early = {{}}\n{text}\n"))
        assert done.returncode == 1 and reason in done.stderr and "987654" not in done.stderr, (text, done.stderr)
    cluster.refused("duplicate key `a`", "apply", cluster.file("content", '{"groups": {"a": {}, "a": {}}}'))
    cluster.refused("has no settings", "apply", cluster.file("content", ""))
    admin = keys_of(cluster.cli("user", "create", "applier"))
    cluster.cli("policy", "attach", "admin", "--user", "applier")
    cluster.refused("root", "apply", cluster.file("content", "groups.early = {}"), keys=admin)

    # Only the change itself finds that a user id was used before.
    cluster.cli("user", "delete", "applier")
    done = cluster.run("apply", cluster.file("content", f"groups.early = {{}}\nusers.applier = {{ {key} }}"))
    assert done.returncode == 1 and json.loads(done.stdout)["changes"] == ["group early: create"], done
