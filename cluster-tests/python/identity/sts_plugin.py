"""A pytest plugin for the STS tests of ceph/s3-tests, which runs in that suite's environment.

Ashlar has no IAM API, so it stands in for their set-up calls. A role's policy goes to the user who assumes it, and to
everyone of the OpenID provider. Trust policies and tags are dropped.
"""

import json
import os
import subprocess
import tempfile

import boto3

OK = {"ResponseMetadata": {"HTTPStatusCode": 200}}
# The program, and the admin socket, S3 address and root keys of a node.
NODE = json.loads(os.environ["ASHLAR_STS_NODE"])


def cli(*words):
    return json.loads(subprocess.check_output([NODE["program"], *words, "--admin", NODE["admin"], "--json"]))


class Iam:
    def __init__(self):
        self.attached = set()

    def create_role(self, **asked):
        return OK | {"Role": {"Arn": f"arn:aws:iam:::role/{asked['RoleName']}", "RoleId": asked["RoleName"]}}

    def put_user_policy(self, **asked):
        name = asked["PolicyName"]
        with tempfile.NamedTemporaryFile("w") as file:
            print(asked["PolicyDocument"], file=file, flush=True)
            cli("policy", "put", name, file.name)
        cli("policy", "attach", name, "--user", "alt")
        self.attached.add(name)
        return OK

    def put_role_policy(self, **asked):
        # Ceph ignores a Principal here; AWS and Ashlar refuse it.
        asked["PolicyDocument"] = asked["PolicyDocument"].replace('"Principal":"*",', "")
        self.put_user_policy(**asked)
        cli("idp", "map", "suite", "--everyone", "--policy", asked["PolicyName"])
        return OK

    def create_user(self, **asked):
        name = asked["UserName"]
        self.keys = cli("user", "create", name)
        return {"User": {"UserId": name, "Arn": f"arn:aws:iam::{name}:user{asked['Path']}{name}"}}

    def create_access_key(self, **_):
        return {"AccessKey": {"AccessKeyId": self.keys["access_key"], "SecretAccessKey": self.keys["secret_key"]}}

    def __getattr__(self, _):
        """Providers are configured already, and deletions happen after each test."""
        return lambda **_: OK | {"OpenIDConnectProviderArn": "arn:aws:iam:::oidc-provider/suite"}

    def reset(self):
        while self.attached:
            name = self.attached.pop()
            cli("policy", "detach", name, "--user", "alt")
            cli("idp", "unmap", "suite", "--everyone", "--policy", name, "--if-exists")
        s3 = boto3.Session(*NODE["keys"], region_name="us-east-1").client("s3", endpoint_url=NODE["url"])
        for bucket in cli("bucket", "list")["buckets"]:
            cli("bucket", "set-owner", bucket["name"], "root")
            s3.delete_bucket_policy(Bucket=bucket["name"])
            for found in s3.list_objects_v2(Bucket=bucket["name"]).get("Contents", []):
                s3.delete_object(Bucket=bucket["name"], Key=found["Key"])
            s3.delete_bucket(Bucket=bucket["name"])


IAM = Iam()


def pytest_collection_modifyitems(items):
    module = items[0].module
    real = module.get_iam_root_client
    module.get_iam_client = lambda **_: IAM
    module.get_iam_root_client = lambda **options: real(**options) if options else IAM


def pytest_runtest_teardown():
    IAM.reset()
