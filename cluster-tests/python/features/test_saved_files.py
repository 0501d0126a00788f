"""Files as people save them give the right result, or a message that names the cause."""

import json

import pytest

from harness.cluster import Cluster
from harness.s3 import error, policy

RULES = {"Rules": [{"ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 30}}]}
POLICY = policy(("Allow", "s3:GetObject", "*"))
PLAN, PUT = ("bucket", "lifecycle", "plan", "logs", "--rules"), ("policy", "put", "reader")


@pytest.fixture(scope="module")
def cluster(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as running:
        running.bucket("logs")
        running.s3().put_bucket_lifecycle_configuration(Bucket="logs", LifecycleConfiguration=RULES)
        yield running


@pytest.mark.parametrize("command", [PLAN, PUT])
def test_an_empty_file_is_called_empty(cluster, command):
    for text in ("", "\ufeff", " \r\n"):
        cluster.refused("is empty", *command, cluster.file("saved", text))


@pytest.mark.parametrize(
    ("command", "text"), [(PLAN, json.dumps(RULES)), (PUT, POLICY), (("apply",), '{"groups": {"team": {}}}')]
)
def test_mistakes_in_json_are_named(cluster, command, text):
    for comment in ("// ours\n", "# ours\r\n", "/* ours\n */ "):
        for saved in (f"\n{comment}{text}", f"{{\n  {comment}{text[1:]}", f"{text}\n{comment}"):
            cluster.refused("line 2 has a comment", *command, cluster.file("saved", saved))
    cluster.refused("quotation mark", *command, cluster.file("saved", text.replace('"', "\u201c")))
    cluster.cli(*command, cluster.file("saved", f"\ufeff\r\n{text}\r\n"))


def test_null_is_not_read_as_text(cluster):
    saved = cluster.file("saved", json.dumps(RULES).replace("{}", '{"Prefix": null}'))
    cluster.refused("`Filter.Prefix` must be a string, not null", *PLAN, saved)


def test_valid_json_is_not_called_invalid(cluster):
    for old, cause in (("Allow", 'Effect must be exactly "Allow" or "Deny"'), ("Action", "unknown field `ACTION`")):
        done = cluster.run(*PUT, cluster.file("saved", POLICY.replace(old, old.upper())))
        assert done.returncode == 1 and cause in done.stderr and "JSON" not in done.stderr, done


def test_a_variable_does_not_become_a_secret(cluster, monkeypatch):
    def with_secret(secret):
        return cluster.file("bob.toml", f'# ours\n[users.bob]\naccess_key = "bob"\nsecret_key = "{secret}"')

    monkeypatch.setenv("BOB_SECRET", "from-the-environment")
    for secret in ("$x7${q-random}%secret", "$2b$12$another-secret"):
        for variable in ("${BOB_SECRET}", "$BOB_SECRET", "a-${BOB_SECRET}", "{{ bob }}", "%BOB_SECRET%", "$(cat bob)"):
            cluster.refused("never expanded", "apply", with_secret(variable))
        cluster.cli("apply", with_secret(secret))
        assert error(cluster.s3(("bob", secret, None)).list_buckets) is None
