"""Every admin method against the rule that `admin.proto` declares for it, and the warnings of risky changes."""

import json
import re
import urllib.parse

import pytest

from features.calls import send
from features.receiver import receiver
from harness import ROOT
from harness.s3 import ROOT_KEYS, keys_of, policy
from rights.site import ADMIN, EVERYTHING, Site

METHODS = set(re.findall(r"^  rpc (\w+)\(", (ROOT / "proto/proto/admin.proto").read_text(), re.MULTILINE))
ROOT_ONLY = {
    "ReceiveBackup",
    "SetRecoveryKey",
    "ReplaceCa",
    "ImportIdentities",
    "Apply",
    "AddSite",
    "PromoteSite",
    "RemoveSite",
    "AskSite",
}
SELF_SERVICE = {"CreateServiceAccount", "ListServiceAccounts", "DeleteServiceAccount", "Usage", "Limits"}
SELF_SERVICE |= {"UpdateServiceAccount"}
CHANGE_RIGHTS = {"SetUserPolicies", "AttachPolicy", "DetachPolicy", "SetUserState", "SetGroupMember", "SetGroupPolicy"}
CHANGE_RIGHTS |= {"AllowBucket", "SetBucketOwner", "PutProvider", "MapProviderGroup", "RebindUsers"}
CHANGE_RIGHTS |= {"ReplicateBucket", "AcceptDestination", "StartImport", "SetUserGroupState", "RecoverBucket"}


def denied(site, keys):
    """The right is checked before the document is read, so a malformed one runs no method."""
    statuses = {method: send(site, "POST", f"/-/admin/{method}", b"?", keys=keys).status for method in METHODS}
    assert set(statuses.values()) <= {400, 403}
    return {method for method, status in statuses.items() if status == 403}


def test_rights_of_all_methods(site):
    assert denied(site, ROOT_KEYS) == set()
    assert denied(site, site.user(("Allow", "*", "*"))) == METHODS - SELF_SERVICE
    assert denied(site, site.user(ADMIN)) == ROOT_ONLY
    assert denied(site, site.session(ROOT_KEYS, ADMIN)) == ROOT_ONLY
    assert denied(site, site.session(site.user(ADMIN), EVERYTHING)) == METHODS - SELF_SERVICE
    assert denied(site, site.user(ADMIN, ("Deny", "admin:*", "*"))) == METHODS
    assert denied(site, site.user(ADMIN, ("Deny", "admin:SetUserPolicies", "*"))) == ROOT_ONLY | CHANGE_RIGHTS


@pytest.mark.parametrize("method", ["AddAccessKey", "CreateUser", "AllowBucket", "CreateServiceAccount", "Token"])
def test_expiring_credentials_create_no_keys(site, method):
    administrator, other = site.user(ADMIN), site.user()[0]
    fields = {"CreateUser": {"id": other}, "AllowBucket": {"user": other, "bucket": site.new_bucket(), "read": True}}
    fields["Token"] = {}
    expiring = keys_of(site.admin("CreateServiceAccount", user=administrator[0], life_ms=3_600_000))
    callers = (site.session(administrator), site.session(ROOT_KEYS), expiring, administrator)
    statuses = [site.call(method, keys, **fields.get(method, {"user": other})).status for keys in callers]
    assert statuses == [403, 403, 403, 200]


def test_a_session_gets_no_backup(site):
    assert site.call("ReceiveBackup", site.session(ROOT_KEYS)).status == 403


def test_a_deny_elsewhere_refuses_no_replication(site):
    source, to = site.new_bucket(), site.new_bucket()
    elsewhere = {"Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}}
    user = site.user(
        ADMIN, ("Deny", "s3:*", f"{to}x/*"), ("Deny", "s3:Put*", f"{source}/*"), ("Deny", "s3:*", "*", elsewhere)
    )
    for condition in ({"s3:x-amz-acl": "public-read"}, {"s3:ResourceAccount": "other"}):
        site.attach(user[0], ("Deny", "s3:*", f"{source}/*", {"Condition": {"StringEquals": condition}}))
    statuses = [site.call("ReplicateBucket", user, bucket=a, to=b).status for a, b in ((source, to), (to, source))]
    assert statuses == [200, 403]


@pytest.mark.parametrize(
    ("method", "action"),
    [
        ("StartImport", "PutBucketPolicy"),
        ("ReplicateBucket", "PutReplicationConfiguration"),
        ("ResendVersions", "GetObject"),
        ("LifecycleStart", "PutLifecycleConfiguration"),
    ],
)
def test_a_deny_refuses_the_method_that_would_do_it(site, method, action):
    fields = {"bucket": site.new_bucket()} | ({} if method == "LifecycleStart" else {"to": site.new_bucket()})
    answer = site.call(method, site.user(ADMIN, ("Deny", f"s3:{action}", "*")), **fields)
    assert (answer.status, action in str(answer.data)) == (403, True)


def test_apply_passes_the_rules_of_its_steps(site):
    document = json.dumps({"users": {"lasting": {"access_key": "lasting", "secret_key": "a-long-enough-secret"}}})
    assert site.call("Apply", site.session(ROOT_KEYS), document=document, dry_run=True).status == 403


def test_lists_have_pages(site):
    for _ in range(5):
        site.user(EVERYTHING)
        site.admin("CreateServiceAccount")
        site.new_bucket()
    for method, field in {"ListUsers": "users", "ListBuckets": "buckets", "ListServiceAccounts": "accounts"}.items():
        assert site.admin(method) == {field: site.paged(method, field, 2)}
        assert site.admin(method, limit=1, after="~" * 70_000) == {field: []}
    for method in {method for method in METHODS if method.startswith("List")} - {"ListRemoteBuckets"}:
        assert [site.call(method, limit=limit).status for limit in (0, 1, None)] == [400, 200, 200], method


def test_a_user_without_policies_is_reported(site):
    user = site.user()[0]
    for name in ("readonly", "writeonly"):
        site.admin("AttachPolicy", user=user, policy=name)
    detached = [site.run("policy", "detach", name, "--user", user, check=True) for name in ("readonly", "writeonly")]
    assert ["default rights" in done.stderr for done in detached] == [False, True]
    new = {"users": {"bare": {"access_key": "bare", "secret_key": "a-long-enough-secret", "policies": []}}}
    assert "default rights" in str(site.admin("Apply", document=json.dumps(new))["warnings"])


def test_the_last_key_of_root_is_reported(ashlar):
    with Site(ashlar) as site:
        keys = (site.admin("AddAccessKey", user="root")["access_key"], ROOT_KEYS[0])
        assert ["last key" in site.run("user", "key", "delete", key, check=True).stderr for key in keys] == [
            False,
            True,
        ]


def test_a_webhook_can_be_closed_to_object_lambda(site):
    site.bucket("called")
    with receiver() as hook:
        add = ("target", "add", "hook", "--replace", "--webhook", hook.url)
        assert "--events-only" in str(site.cli(*add)["warnings"])
        closed = site.cli(*add, "--events-only")
        answer = send(site, "GET", f"/called/a/key?lambdaArn={urllib.parse.quote(closed['arn'])}")
        assert (closed["warnings"], answer.status, hook.accepted) == ([], 403, [])


@pytest.mark.parametrize(
    "resource",
    [
        "abc/${jwt:department}/*",
        "abc/${aws:usernme}",
        "Photos/*",
        "<bucket>/*",
        "photos/* ",
        "Log*",
        "abc/${s3:prefix}",
    ],
)
def test_a_statement_that_matches_nothing(site, resource):
    allow, deny = (
        site.call("PutPolicy", name="p", document=policy((effect, "s3:GetObject", resource)))
        for effect in ("Allow", "Deny")
    )
    assert (len(allow.json()["warnings"]), deny.status) == (1, 400)


def test_policy_check_names_what_changed(site):
    changed = {
        site.policy(("Allow", "s3:*", "own/*"), ("Allow", "s3:Replicate*", "other/*")): "together with s3:PutObject",
        site.policy(EVERYTHING, ("Deny", ["s3:Put*", "s3:Delete*"], "archive/*")): "applies to replication",
        site.policy(("Allow", "s3:List*", "*")): "s3:ListenBucketNotification only together with s3:GetObject",
        site.policy(("Deny", "s3:*", "abc/${jwt:groups}/*")): "several values",
    }
    account = site.admin("CreateServiceAccount", document=policy(("Allow", "s3:ReplicateObject", "*")))["access_key"]
    changed[f"of service account {account} (1 with this text)"] = "names it too"
    same = site.policy(
        EVERYTHING,
        ("Deny", "s3:*", "*Secret*"),
        ("Deny", "s3:PutObject", "abc/*"),
        ("Allow", "s3:ReplicateObject", "abc/*"),
    )
    findings = site.cli("policy", "check")
    for name, reason in changed.items():
        assert reason in str([finding["reason"] for finding in findings if finding["policy"] == name])
    assert [finding for finding in findings if finding["policy"] == same] == []
