"""One tenant cannot take the memory, connections or metadata disk of the smallest node."""

import concurrent.futures
import gzip
import itertools
import json
import select
import socket
import tarfile

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from features.calls import EXTRACT, http, md5, signed_get
from features.transfers import put_many
from harness.metrics import memory_mib
from harness.s3 import ROOT_KEYS, error, policy
from harness.wait import until
from identity.providers import ROLE
from rights.site import EVERYTHING, Site

MEMORY_MIB = 256
SMALLEST = f'memory_limit = "{MEMORY_MIB} MiB"\n'


@pytest.fixture(scope="module")
def site(ashlar):
    with Site(ashlar, settings=SMALLEST) as running:
        yield running


@pytest.fixture
def stall(site, resources):
    """Sends the head of a request of one user, and reads nothing. Returns the socket."""

    def send(keys, method, path, body=b"", site=site, **headers):
        request = AWSRequest(method, site.url() + path, {"Content-Length": str(len(body)), **headers}, body)
        S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
        connection = resources.enter_context(socket.socket())
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.settimeout(20)
        connection.connect(("127.0.0.1", site.port))
        lines = [f"{method} {path} HTTP/1.1", f"Host: 127.0.0.1:{site.port}", *map(": ".join, request.headers.items())]
        connection.sendall("\r\n".join([*lines, "", ""]).encode())
        return connection

    return send


def assert_others_are_served(site):
    s3 = site.s3(config=Config(read_timeout=20, retries={"total_max_attempts": 1}))
    objects = [{"Key": f"{number:0900}"} for number in range(1000)]
    assert len(s3.delete_objects(Bucket=site.new_bucket(), Delete={"Objects": objects})["Deleted"]) == 1000
    # The peak includes the program's code, which is several times larger in a debug build.
    process = site.nodes[0].process
    assert memory_mib(process, "VmHWM") - memory_mib(process, "RssFile") < MEMORY_MIB


@pytest.mark.parametrize("sent", [1000, 1_400_000])
def test_slow_archives(site, stall, sent):
    user, bucket = site.user(EVERYTHING), site.new_bucket()
    headers = {"x-amz-meta-snowball-auto-extract": "true", "Expect": "100-continue"}
    for _ in range(3):
        upload = stall(user, "PUT", f"/{bucket}/tar", bytes(1_500_000), **headers)
        assert b" 100 " in upload.recv(100)
        upload.send(bytes(sent))
    assert_others_are_served(site)


def test_large_archives(site):
    """Together the files are larger than the node's memory."""
    s3, bucket, header = site.s3(site.user(EVERYTHING)), site.new_bucket(), tarfile.TarInfo("large")
    header.size = 100 << 20
    plain = header.tobuf() + bytes(header.size)

    def extract(body):
        s3.put_object(Bucket=bucket, Key="tar", Body=body, Metadata=EXTRACT)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(extract, (plain, plain, gzip.compress(plain, 1))))
    versions = site.root.list_object_versions(Bucket=bucket)["Versions"]
    assert [version["Size"] for version in versions] == [header.size] * 3
    assert_others_are_served(site)


def test_unread_lists(site, stall):
    user, document = site.user(), policy(("Allow", "s3:GetObject", "abc/" + "x" * 3900))
    for _ in range(1000):
        site.admin("CreateServiceAccount", keys=user, document=document)
    assert len(site.admin("ListServiceAccounts", keys=user)["accounts"]) == 1000
    assert sum(len(listed["service_accounts"]) for listed in site.admin("ListUsers")["users"]) == 1000
    assert str(site.cli("service-account", "list")).count("'access_key'") == 1000
    for _ in range(100):
        stall(user, "POST", "/-/admin/ListServiceAccounts")
    assert len(site.admin("ListServiceAccounts", user=user[0])["accounts"]) == 1000
    assert_others_are_served(site)


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_unread_replies(site, stall, method):
    """XML makes each of these characters five bytes long."""
    user, bucket, keys = site.user(EVERYTHING), site.new_bucket(), [f"{number:&>1000}" for number in range(1000)]
    path, body = f"/{bucket}", b""
    if method == "GET":
        put_many(site.root, bucket, keys)
    else:
        objects = "".join(f"<Object><Key><![CDATA[{key}]]></Key><VersionId>null</VersionId></Object>" for key in keys)
        path, body = f"{path}?delete", f"<Delete>{objects}</Delete>".encode()
    unread = [stall(user, method, path, body, **{"Content-MD5": md5(body)}) for _ in range(80)]
    for connection in unread:
        connection.send(body)
    until("the first reply", lambda: select.select(unread, [], [], 0)[0])
    assert select.select(unread, [], [])[0][0].recv(12) == b"HTTP/1.1 200"
    assert site.root.list_objects_v2(Bucket=bucket)["KeyCount"] == (1000 if method == "GET" else 0)
    assert_others_are_served(site)
    assert len(select.select(unread, [], [], 0)[0]) < 10


def test_policies_in_a_loop(site):
    bucket = site.new_bucket(s3 := site.s3(site.user()))
    document = policy(("Allow", "s3:GetObject", f"{bucket}/{'z' * 18_000}", {"Principal": "*"}))
    errors = [error(s3.put_bucket_policy, Bucket=bucket, Policy=document) for _ in range(480)]
    assert (set(errors[:440]), errors[-1]) == ({None}, "SlowDown")
    site.new_bucket(site.s3(site.user()))


def test_console_forms(site):
    session, url = site.sign_in(site.user()), f"http://{site.console}/bucket-create"
    fields = "".join(f"&{number:x}=b" for number in range(260_000))
    forms = [f"bucket=form-{number}{fields}" for number in range(16)]
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        statuses = set(pool.map(lambda form: http("POST", url, form, session).status, forms))
    assert_others_are_served(site)
    assert statuses == {413}


def test_listeners(site, stall):
    bucket, users = site.new_bucket(), [site.user(EVERYTHING) for _ in range(5)]
    listeners = [
        [stall(user, "GET", f"/{bucket}?events=s3%3AObjectCreated%3APut&ping=1") for _ in range(30)] for user in users
    ]
    served = [sum(b" 200 " in listener.recv(100) for listener in own) for own in listeners]
    assert (max(served), sum(served)) == (22, 86)
    assert_others_are_served(site)
    for listener in listeners[0]:
        listener.close()
    until("a free place", lambda: site.listen(users[0], bucket).status, equals=200)


def test_unread_events(ashlar, stall):
    """One commit makes 1,000 events of 3 kB."""
    with Site(ashlar, settings=SMALLEST) as site:
        bucket, keys = site.new_bucket(), [str(number).rjust(1000, "\\") for number in range(1000)]
        for user in [site.user(EVERYTHING) for _ in range(4)] * 21:
            assert b" 200 " in stall(user, "GET", f"/{bucket}?events=s3%3AObjectRemoved%3A%2A", site=site).recv(100)
        reader = signed_get(f"{site.url()}/{bucket}?events=s3%3AObjectRemoved%3A%2A&ping=1", ROOT_KEYS)
        for _ in range(2):
            site.root.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys]})
        records = (record for line in itertools.islice(reader, 2100) for record in json.loads(line)["Records"] or [])
        assert [record["s3"]["object"]["key"] for record in itertools.islice(records, 2000)] == keys * 2
        reader.close()
        assert_others_are_served(site)


def test_sessions_in_a_loop(ashlar):
    """On a new node, because the limit's window of five minutes must not end during the loop."""
    with Site(ashlar, settings=SMALLEST) as site:
        user, document = site.user(), policy(("Allow", "s3:GetObject", "abc/" + "y" * 1800))
        sts = site.client("sts", user)
        errors = [error(sts.assume_role, **ROLE, Policy=document) for _ in range(1010)]
        assert errors == [None] * 1000 + ["SlowDown"] * 10
        logged = [line for line in site.audit() if line["by"] == user[0]]
        assert len(logged) == 1000 and "y" * 1800 not in str(logged)
        site.session(site.user())
