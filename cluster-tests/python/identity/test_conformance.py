"""The STS tests of ceph/s3-tests."""

import json
import re
from pathlib import Path

import pytest

from conformance.ceph import SUITE
from harness import ROOT
from harness.processes import run
from harness.s3 import ROOT_KEYS, keys_of
from identity.providers import AUDIENCE, Oidc

# It waits 15 minutes.
SKIPPED = "test_assume_role_creds_expiry"


@pytest.mark.release(part="conformance")
def test_as_many_pass_as_the_manual_says(cluster):
    checkout = SUITE.checkout()
    oidc = Oidc(cluster)
    with oidc.running():
        cluster.cli("idp", "add-oidc", "suite", "--issuer", oidc.issuer, "--audience", AUDIENCE)
        token = oidc.token("ann")
        config = f"[DEFAULT]\nhost = 127.0.0.1\nport = {cluster.port}\nis_secure = False\nssl_verify = False\n"
        config += "[fixtures]\nbucket prefix = s3t-{random}-\niam name prefix = s3t-\niam path prefix = /s3t/\n"
        config += f"[webidentity]\ntoken = {token}\nuser_token = {token}\naud = {AUDIENCE}\nsub = ann\nazp = ann\n"
        config += "thumbprint = 0\nKC_REALM = suite\n"
        for section in ("s3 main", "s3 alt", "s3 tenant", "iam", "iam root", "iam alt root"):
            user = section.removeprefix("s3 ").replace(" ", "-")
            key, secret, _ = keys_of(cluster.cli("user", "create", user))
            config += f"[{section}]\nuser_id = {user}\ndisplay_name = {user}\nemail = {user}@example.net\ntenant =\n"
            config += f"access_key = {key}\nsecret_key = {secret}\n"
        node = {"program": cluster.program, "admin": str(cluster.admin_socket()), "url": cluster.url()}
        environment = SUITE.environment() | {
            "S3TEST_CONF": str(cluster.file("s3tests.conf", config)),
            "ASHLAR_STS_NODE": json.dumps(node | {"keys": ROOT_KEYS}),
            "PYTHONPATH": str(Path(__file__).parent),
        }
        command = [SUITE.python(), "-m", "pytest", "-q", "-rA", "--tb=line", "--show-capture=no"]
        command += ["-p", "no:cacheprovider", "-p", "sts_plugin", "-k", f"not {SKIPPED}"]
        done = run(*command, "s3tests/functional/test_sts.py", check=False, cwd=checkout, env=environment)
    print(done.stdout, done.stderr)
    assert done.returncode in (0, 1)
    manual = (ROOT / "docs/s3-compatibility.md").read_text().partition("### The STS tests")[2]
    published = int(re.search(r"(\d+)\s+of\s+the\s+\d+\s+tests\s+pass", manual)[1])
    assert len(re.findall(r"^PASSED ", done.stdout, re.MULTILINE)) == published
