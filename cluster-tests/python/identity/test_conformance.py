"""The STS tests of ceph/s3-tests. Ashlar has no IAM API, so a pytest plugin stands in for their set-up calls.

A role's policy goes to the user who assumes it, and to everyone of the OpenID provider. Trust policies and tags are
dropped.
"""

import os

from logins import AUDIENCE, oidc_server, oidc_token
from world import keys_of

OK = {"ResponseMetadata": {"HTTPStatusCode": 200}}
# It waits 15 minutes.
SKIPPED = "test_assume_role_creds_expiry"


class Iam:
    def __init__(self, world):
        self.world, self.attached = world, set()

    def create_role(self, **asked):
        return OK | {"Role": {"Arn": f"arn:aws:iam:::role/{asked['RoleName']}", "RoleId": asked["RoleName"]}}

    def put_user_policy(self, **asked):
        name = asked["PolicyName"]
        self.world.say("policy", "put", name, self.world.file("role.json", asked["PolicyDocument"]))
        self.world.say("policy", "attach", name, "--user", "alt")
        self.attached.add(name)
        return OK

    def put_role_policy(self, **asked):
        # Ceph ignores a Principal here; AWS and Ashlar refuse it.
        asked["PolicyDocument"] = asked["PolicyDocument"].replace('"Principal":"*",', "")
        self.put_user_policy(**asked)
        self.world.say("idp", "map", "suite", "--everyone", "--policy", asked["PolicyName"])
        return OK

    def create_user(self, **asked):
        name = asked["UserName"]
        self.keys = keys_of(self.world.say("user", "create", name))
        return {"User": {"UserId": name, "Arn": f"arn:aws:iam::{name}:user{asked['Path']}{name}"}}

    def create_access_key(self, **_):
        return {"AccessKey": {"AccessKeyId": self.keys[0], "SecretAccessKey": self.keys[1]}}

    def __getattr__(self, _):
        """Providers are configured already, and deletions happen after each test."""
        return lambda **_: OK | {"OpenIDConnectProviderArn": "arn:aws:iam:::oidc-provider/suite"}

    def reset(self):
        while self.attached:
            name = self.attached.pop()
            self.world.say("policy", "detach", name, "--user", "alt")
            self.world.say("idp", "unmap", "suite", "--everyone", "--policy", name, "--if-exists")
        s3 = self.world.s3()
        for bucket in self.world.say("bucket", "list")["buckets"]:
            self.world.say("bucket", "set-owner", bucket["name"], "root")
            s3.delete_bucket_policy(Bucket=bucket["name"])
            for found in s3.list_objects_v2(Bucket=bucket["name"]).get("Contents", []):
                s3.delete_object(Bucket=bucket["name"], Key=found["Key"])
            s3.delete_bucket(Bucket=bucket["name"])


class Plugin:
    def __init__(self, world):
        self.iam = Iam(world)

    def pytest_collection_modifyitems(self, items):
        module = items[0].module
        real = module.get_iam_root_client
        module.get_iam_client = lambda **_: self.iam
        module.get_iam_root_client = lambda **options: real(**options) if options else self.iam

    def pytest_runtest_teardown(self):
        self.iam.reset()


def sts_tests(world):
    """Prints the results. Run it as the only part: it deletes all buckets."""
    import pytest

    with oidc_server(world)():
        world.say("idp", "add-oidc", "suite", "--issuer", f"http://127.0.0.1:{world.port + 20}", "--audience", AUDIENCE)
        token = oidc_token(world, "ann")
        config = f"[DEFAULT]\nhost = 127.0.0.1\nport = {world.port}\nis_secure = False\nssl_verify = False\n"
        config += "[fixtures]\nbucket prefix = s3t-{random}-\niam name prefix = s3t-\niam path prefix = /s3t/\n"
        config += f"[webidentity]\ntoken = {token}\nuser_token = {token}\naud = {AUDIENCE}\nsub = ann\nazp = ann\n"
        config += "thumbprint = 0\nKC_REALM = suite\n"
        for section in ("s3 main", "s3 alt", "s3 tenant", "iam", "iam root", "iam alt root"):
            user = section.removeprefix("s3 ").replace(" ", "-")
            key, secret, _ = keys_of(world.say("user", "create", user))
            config += f"[{section}]\nuser_id = {user}\ndisplay_name = {user}\nemail = {user}@example.net\ntenant =\n"
            config += f"access_key = {key}\nsecret_key = {secret}\n"
        os.environ["S3TEST_CONF"] = str(world.file("s3tests.conf", config))
        tests = f"{os.environ['S3TESTS']}/s3tests/functional/test_sts.py"
        options = ["-q", "-rA", "--tb=line", "--show-capture=no", "-p", "no:cacheprovider", "-k", f"not {SKIPPED}"]
        assert pytest.main([*options, tests], plugins=[Plugin(world)]) in (0, 1)
