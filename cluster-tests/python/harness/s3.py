"""boto3 clients, keys and policies. Keys are a tuple of access key, secret key and session token."""

import functools
import json

import boto3
from bench.cluster import KEYS
from botocore.config import Config
from botocore.exceptions import ClientError

ROOT_KEYS = (*KEYS.values(), None)
NO_KEYS = (None, None, None)


@functools.cache
def _session():
    return boto3.Session(region_name="us-east-1")


def client(service, url, keys=ROOT_KEYS, **options):
    """A client that does not retry, unless `config` is given."""
    names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
    options = {"config": Config(retries={"total_max_attempts": 1}), **options}
    return _session().client(service, endpoint_url=url, **dict(zip(names, keys, strict=True)), **options)


def environment(keys):
    """The variables from which command-line clients take these keys."""
    names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
    return {name: value or "" for name, value in zip(names, keys, strict=True)}


def error(call, **arguments):
    """The code of the call's error; None if it succeeds."""
    try:
        call(**arguments)
    except ClientError as refused:
        return refused.response["Error"]["Code"]
    return None


def keys_of(reply):
    """The keys in a reply of the command line or of STS."""
    if "Credentials" in reply:
        return tuple(reply["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
    return reply["access_key"], reply["secret_key"], None


def policy(*statements):
    """Each statement is an effect, actions, a resource, and further fields."""
    full = [
        {"Effect": effect, "Action": action, "Resource": "*" if of == "*" else f"arn:aws:s3:::{of}", **dict(*more)}
        for effect, action, of, *more in statements
    ]
    return json.dumps({"Version": "2012-10-17", "Statement": full})
