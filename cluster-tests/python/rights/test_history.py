"""Who may read the past of a bucket."""

import pytest

from features.calls import details, http, outcome, send
from harness.cluster import Cluster
from harness.releases import released_build
from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.wait import until
from rights.site import ADMIN, EVERYTHING, HISTORY

ACTION = HISTORY[1]


class Past:
    """A bucket of a user without policies. `key` was tagged `age=old` at the snapshot, and is `age=new` now."""

    def __init__(self, site, **options):
        self.site, self.owner, self.bucket = site, site.user(), next(site.names)
        self.s3, self.key = site.s3(self.owner), {"Bucket": self.bucket, "Key": "key"}
        self.s3.create_bucket(Bucket=self.bucket, ObjectOwnership="ObjectWriter", **options)
        self.s3.put_object(**self.key, Body=b"old", Tagging="age=old", **options)
        self.alias = site.snapshot(self.bucket)
        self.s3.put_object(**self.key, Body=b"new", Tagging="age=new", **options)

    def allows(self, keys, path="/key"):
        answer = send(self.site, "GET", f"/{self.alias}{path}", keys=keys)
        assert outcome(answer) in ((200, None), (403, "AccessDenied"))
        return answer.status == 200

    def share(self, keys, *actions):
        to = {"Principal": {"AWS": f"arn:aws:iam:::user/{keys[0]}"}}
        statements = [("Allow", actions, of, to) for of in (self.bucket, f"{self.bucket}/*")]
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(*statements))

    def delete(self):
        self.id = f"sthree-{self.site.admin('ShowHistory', bucket=self.bucket)['id']}"
        self.alias = self.alias.replace(self.bucket, self.id)
        self.s3.delete_object(**self.key)
        self.s3.delete_bucket(Bucket=self.bucket)


@pytest.fixture
def past(site):
    return Past(site)


def when(key, value):
    return {"Condition": {"StringEquals": {key: value}}}


def test_policies_of_users_and_their_explanation(site, past):
    bucket, both = past.bucket, [EVERYTHING, HISTORY]
    for statements, lists, reads in (
        ([], False, False),
        ([("Allow", ["*", "s3:*", "s3:GetBucketHistor?"], "*")], False, False),
        ([HISTORY], False, False),
        (both, True, True),
        ([EVERYTHING, ("Allow", ACTION.lower(), bucket)], True, True),
        ([EVERYTHING, ("Allow", ACTION, f"{bucket}/k*")], False, True),
        ([EVERYTHING, ("Allow", ACTION, f"{past.alias}*")], False, False),
        ([*both, ("Deny", "s3:GetBucket*", bucket)], False, False),
        ([*both, ("Deny", ACTION, f"{bucket}/key")], True, False),
        ([*both, ("Deny", "s3:GetObjectVersion", f"{bucket}/key")], True, False),
        ([*both, ("Deny", "s3:GetObjectVersion", f"{bucket}/other")], True, True),
        ([*both, ("Deny", "s3:ListBucketVersions", bucket)], False, True),
    ):
        user = site.user(*statements)
        for path, expected in (("", lists), ("/key", reads)):
            shown = site.cli("policy", "explain", "--user", user[0], ACTION, bucket + path)
            assert (past.allows(user, path), shown["decision"] == "allowed") == (expected, expected), statements


def test_not_action_and_root_give_nothing(site, past):
    document = policy(("Allow", "s3:PutObject", "*")).replace("Action", "NotAction")
    site.admin("PutPolicy", name="all-but-put", document=document)
    site.admin("AttachPolicy", user=(user := site.user())[0], policy="all-but-put")
    assert error(site.s3(user).get_object, **past.key) is None
    assert [past.allows(keys) for keys in (user, ROOT_KEYS, past.owner)] == [False, False, True]


def test_the_policies_of_an_owner_must_cover_it(site, past):
    for statement, expected in ((("Allow", "s3:GetObject", "*"), False), (EVERYTHING, True)):
        site.attach(past.owner[0], statement)
        assert past.allows(past.owner) == expected


def test_a_bucket_policy_must_name_it(site, past):
    user = site.user()
    for actions, expected in ((["s3:*"], False), (["s3:*", ACTION], True), ([ACTION], False)):
        past.share(user, *actions)
        assert past.allows(user) == expected


def test_narrowed_credentials_must_name_it_and_gain_nothing(site, past):
    for user, limit, expected in (
        (past.owner, [EVERYTHING], False),
        (past.owner, [EVERYTHING, HISTORY], True),
        (site.user(EVERYTHING, HISTORY), [EVERYTHING], False),
        (site.user(EVERYTHING), [EVERYTHING, HISTORY], False),
    ):
        account = keys_of(site.admin("CreateServiceAccount", user=user[0], document=policy(*limit)))
        assert [past.allows(keys) for keys in (account, site.session(user, *limit))] == [expected] * 2, limit


def test_acls_grant_nothing(site):
    past, user = Past(site, ACL="public-read"), site.user(HISTORY)
    for path in ("", "/key"):
        assert send(site, "GET", f"/{past.bucket}{path}", keys=user).status == 200
        assert not past.allows(user, path)
        assert http("GET", f"{site.url()}/{past.alias}{path}").status == 403


def test_conditions_see_the_past_version(site, past):
    writes = ("Allow", ["s3:Put*", "s3:GetObjectTagging"], "*")
    for statements, expected in (
        ([("Allow", "s3:GetObject", "*", when("s3:ExistingObjectTag/age", "old"))], True),
        ([("Allow", "s3:GetObject", "*", when("s3:ExistingObjectTag/age", "new"))], False),
        ([EVERYTHING, ("Deny", "s3:GetObjectVersion", "*", when("s3:ExistingObjectTag/age", "old"))], False),
        ([EVERYTHING, ("Deny", "s3:GetObjectVersion", "*", when("s3:ExistingObjectTag/age", "new"))], True),
        ([EVERYTHING, ("Deny", "s3:GetObjectVersion", "*", when("s3:VersionId", "null"))], False),
        ([EVERYTHING, ("Deny", "s3:GetObjectVersion", "*", when("s3:VersionId", "other"))], True),
    ):
        user = site.user(HISTORY, writes, *statements)
        copy = send(site, "PUT", f"/{past.bucket}/copy", headers={"x-amz-copy-source": f"{past.alias}/key"}, keys=user)
        assert (past.allows(user), copy.status == 200) == (expected, expected), statements


def test_others_learn_nothing_about_moments(site, past):
    def answers(keys):
        for moment in ("then", "never", "20200101t0000z", "29990101t0000z"):
            alias = f"/{past.bucket}-{moment}-s3alias"
            for path in ("", "?location", "/key", "/absent"):
                yield send(site, "GET", alias + path, keys=keys)
            yield send(site, "PUT", f"/{past.bucket}/copy", headers={"x-amz-copy-source": f"{alias}/key"}, keys=keys)

    by_tag = ("Deny", "s3:GetObject", "*", when("s3:ExistingObjectTag/age", "new"))
    for keys in (site.user(), site.user(EVERYTHING), site.user(EVERYTHING, by_tag)):
        ((status, _),) = {(answer.status, details(answer)["Message"]) for answer in answers(keys)}
        assert status == 403
    assert {answer.status for answer in answers(past.owner)} == {200, 400, 404}


def test_the_next_owner_of_a_name_gets_nothing(site, past):
    friend, successor = site.user(), site.user(("Allow", ["s3:*", ACTION], f"{past.bucket}*"))
    past.share(friend, "s3:*", ACTION)
    assert past.allows(successor)
    past.delete()
    assert not past.allows(successor)
    site.s3(successor).create_bucket(Bucket=past.bucket)
    assert [past.allows(keys) for keys in (past.owner, friend, successor)] == [True, True, False]
    site.attach(friend[0], ("Deny", ACTION, past.bucket))
    assert not past.allows(friend)


def test_the_rate_limit_is_that_of_the_real_bucket(site, past):
    def waited_us():
        trace = site.admin("Trace", user=past.owner[0])["id"]
        assert all(past.allows(past.owner) for _ in range(8))
        return sum(request["rate_limit_us"] for request in site.admin("Trace", id=trace)["requests"])

    site.admin("SetLimits", bucket=past.bucket, requests_per_second="4")
    assert waited_us() > 0
    site.admin("SetLimits", bucket=past.bucket, requests_per_second="none")
    past.delete()
    site.admin("SetLimits", bucket=site.new_bucket(name=past.bucket), requests_per_second="4")
    assert waited_us() == 0


def test_the_past_is_no_website(site, past):
    public = ("Allow", ["s3:GetObject", ACTION], f"{past.bucket}/*", {"Principal": "*"})
    past.s3.put_bucket_policy(Bucket=past.bucket, Policy=policy(public))
    past.s3.put_bucket_website(Bucket=past.bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "key"}})
    assert http("GET", f"{site.url()}/{past.alias}/key").data == b"old"
    for name, status in ((past.bucket, 200), (past.alias, 400)):
        assert http("GET", f"http://{site.website}/", headers={"host": f"{name}.localhost"}).status == status


def test_a_deny_of_the_past_refuses_restoring_it(site, past):
    site.admin("KeepHistory", bucket=past.bucket, keep="1h")
    past.s3.delete_object(**past.key)
    denied = [site.user(ADMIN, ("Deny", ACTION, of)) for of in (past.bucket, f"{past.bucket}/key", "other")]
    assert [site.call("Undelete", keys, bucket=past.bucket, prefix="").status for keys in denied] == [403, 403, 200]


def test_only_an_administrator_without_a_deny_purges(site, past):
    callers = (past.owner, site.user(ADMIN, ("Deny", "s3:DeleteObjectVersion", "*")), site.user(ADMIN))
    snapshot = past.alias.split("-")[-2]
    for method, fields in (("DropSnapshot", {"name": snapshot}), ("RollBack", {"prefix": "", "to": snapshot})):
        statuses = [site.call(method, keys, bucket=past.bucket, dry_run=True, **fields).status for keys in callers]
        assert statuses == [403, 403, 200]
    statuses = [site.call("PurgeHistory", keys, bucket=past.bucket, prefix="").status for keys in callers]
    assert statuses == [403, 403, 200]


@pytest.mark.release(part="features")
def test_aliases_and_the_action_need_feature_level_6(ashlar, folder, resources):
    cluster = resources.enter_context(Cluster(released_build(folder, "dd5d760"), nodes=1, drives=6))
    cluster.bucket("old")
    cluster.program = str(ashlar)
    cluster.restart(0)
    until("the cluster", lambda: cluster.run("user", "list").returncode, equals=0)
    cluster.refused("feature level 6", "policy", "put", "past", cluster.file("past.json", policy(HISTORY)))
    for action, code in ((ACTION, "NotImplemented"), ("s3:GetBucket*", None)):
        document = policy(("Deny", action, "old", {"Principal": "*"}))
        assert error(cluster.s3().put_bucket_policy, Bucket="old", Policy=document) == code
    assert error(cluster.s3().list_objects_v2, Bucket="old-then-s3alias") == "InvalidBucketName"
