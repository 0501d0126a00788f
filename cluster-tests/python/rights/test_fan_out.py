"""Who may send a fan-out list that the form's policy does not name, as minio-go does."""

import json

import pytest

from features.calls import V4, listed, post
from harness.cluster import Cluster
from harness.releases import released_build
from harness.s3 import ROOT_KEYS, keys_of, policy
from harness.wait import until
from rights.site import EVERYTHING

FAN_OUT = ("Allow", "s3:PutObjectFanOut", "*")


def fans_out(site, keys):
    bucket, entries = site.new_bucket(), "\n".join(json.dumps({"key": key}) for key in "ab")
    answer = post(site.s3(keys, config=V4), bucket, {"x-minio-fanout-list": entries}, [{"bucket": bucket}])
    assert (answer.status, listed(site.root, bucket)) in ((200, ["a", "b"]), (403, []))
    return answer.status == 200


def test_only_an_attached_policy_gives_the_action(site):
    user = site.user(EVERYTHING)
    for keys in (ROOT_KEYS, user, site.session(user, EVERYTHING, FAN_OUT), site.user(FAN_OUT)):
        assert not fans_out(site, keys)
    site.admin("CreateUserGroup", name=user[0])
    site.admin("SetGroupPolicy", group=user[0], policy=site.policy(FAN_OUT))
    site.admin("SetGroupMember", group=user[0], user=user[0])
    assert fans_out(site, user)


def test_explain_agrees(site):
    resource = f"{site.new_bucket()}/a"
    for statements, allowed in (([EVERYTHING], False), ([FAN_OUT], False), ([EVERYTHING, FAN_OUT], True)):
        shown = site.cli("policy", "explain", "--user", site.user(*statements)[0], FAN_OUT[1], resource)
        assert (shown["decision"] == "allowed") == allowed, statements


def test_sessions_and_service_accounts_narrow_it(site):
    user, put = site.user(EVERYTHING, FAN_OUT), ("Allow", "s3:PutObject", "*")
    for limit, expected in (
        ([put], False),
        ([put, FAN_OUT], True),
        ([EVERYTHING], True),
        ([EVERYTHING, ("Deny", *FAN_OUT[1:])], False),
    ):
        account = keys_of(site.admin("CreateServiceAccount", user=user[0], document=policy(*limit)))
        assert [fans_out(site, keys) for keys in (account, site.session(user, *limit))] == [expected] * 2, limit


@pytest.mark.release(part="features")
def test_naming_the_action_needs_feature_level_6(ashlar, folder, resources):
    cluster = resources.enter_context(Cluster(released_build(folder, "dd5d760"), nodes=1, drives=6))
    cluster.program = str(ashlar)
    cluster.restart(0)
    until("the cluster", lambda: cluster.run("user", "list").returncode, equals=0)
    cluster.refused("feature level 6", "policy", "put", "fan", cluster.file("fan.json", policy(FAN_OUT)))
    cluster.cli("policy", "put", "all", cluster.file("all.json", policy(EVERYTHING)))
