"""Requests that boto3 would not make, and small S3 helpers."""

import base64
import hashlib
import io
import tarfile
import urllib.parse
from xml.etree import ElementTree

import urllib3
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from harness.s3 import ROOT_KEYS, error, keys_of, policy
from harness.wait import until

EXTRACT = {"snowball-auto-extract": "true"}
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
V4 = Config(signature_version="s3v4", retries={"total_max_attempts": 1})


def md5(data):
    return base64.b64encode(hashlib.md5(data).digest()).decode()


def http(method, url, body=None, headers=None):
    return urllib3.request(method, url, body=body, headers=headers, retries=False, timeout=30)


def send(cluster, method, path, body=b"", headers=None, keys=ROOT_KEYS):
    """A signed request that boto3 would not make."""
    headers = {"Content-MD5": md5(body), **(headers or {})}
    request = AWSRequest(method, cluster.url() + path, headers, body)
    S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
    return http(method, request.url, body, dict(request.headers))


def signed_get(url, keys=ROOT_KEYS):
    request = AWSRequest("GET", url)
    S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
    return urllib3.request("GET", url, headers=dict(request.headers), preload_content=False, timeout=20, retries=False)


def presign(s3, path, headers):
    """As the JavaScript SDK v2 does: the headers are named as signed, and their values are in the query."""
    request = AWSRequest("PUT", f"{s3.meta.endpoint_url}{path}?{urllib.parse.urlencode(headers)}", headers)
    del request.headers["Content-Type"]
    S3SigV4QueryAuth(Credentials(*ROOT_KEYS), "s3", "us-east-1").add_auth(request)
    return request.url


def details(response):
    """The elements of an error document."""
    assert response.status >= 400, response.status
    return {element.tag: element.text for element in ElementTree.fromstring(response.data)}


def outcome(response):
    return response.status, details(response)["Code"] if response.status >= 400 else None


def post(s3, bucket, fields, conditions=None, key="form"):
    """Uploads a form. Its policy covers exactly its fields, unless `conditions` is given."""
    conditions = conditions or [{name: value} for name, value in fields.items()]
    form = s3.generate_presigned_post(bucket, key, Conditions=conditions)
    return urllib3.request("POST", form["url"], fields={**form["fields"], **fields, "file": ("f", b"data")})


def user(cluster, name, bucket, *statements):
    """A new user, to whom the bucket's policy applies these statements."""
    keys = keys_of(cluster.cli("user", "create", name))
    until("the user", lambda: error(cluster.s3(keys).list_buckets), equals=None)
    principal = {"Principal": {"AWS": f"arn:aws:iam:::user/{name}"}}
    statements = [(effect, action, of, principal | dict(*more)) for effect, action, of, *more in statements]
    cluster.s3().put_bucket_policy(Bucket=bucket, Policy=policy(*statements))
    return keys


def listed(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def read(s3, bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def tar(*entries, mode="w"):
    """Each entry is a name, and optionally attributes of its header. A file holds its own name."""
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode=mode) as writer:
        for name, attributes in ((entry, {}) if isinstance(entry, str) else entry for entry in entries):
            header = tarfile.TarInfo(name)
            header.size = 0 if "type" in attributes else len(name.encode())
            for attribute, value in attributes.items():
                setattr(header, attribute, value)
            writer.addfile(header, io.BytesIO(name.encode()))
    return archive.getvalue()
