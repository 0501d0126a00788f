"""Accounting with 10,000 and then 100,000 limited users, each with a bucket."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import urllib3
from bench.goals import Figure
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from features.calls import http
from harness.metrics import memory_mib
from harness.s3 import ROOT_KEYS

pytestmark = pytest.mark.release(part="large")

USERS = 100_000
THREADS = 32
SECRET = "s" * 20


def add_tenants(cluster, numbers):
    connections = urllib3.PoolManager(maxsize=THREADS, retries=False, timeout=60)

    def send(keys, method, path, body=b""):
        request = AWSRequest(method, cluster.url() + path, {}, body)
        S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
        response = connections.request(method, request.url, body=body, headers=dict(request.headers))
        assert response.status == 200, response.data

    def add(number):
        name = f"tenant{number:06}"
        user = {"id": name, "access_key": name, "secret_key": SECRET}
        send(ROOT_KEYS, "POST", "/-/admin/CreateUser", json.dumps(user).encode())
        send((name, SECRET), "PUT", f"/{name}")
        send((name, SECRET), "PUT", f"/{name}/key", b"12345")

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(add, numbers))


def costs(cluster, users):
    """Checks the reports. Returns the seconds of `usage` for each user, the metric series, and the memory in MiB."""
    began = time.monotonic()
    rows = [row for row in cluster.cli("usage")["rows"] if row["user"].startswith("tenant")]
    seconds = time.monotonic() - began
    assert (len({row["user"] for row in rows}), sum(row["received_bytes"] for row in rows)) == (users, 5 * users)
    series = http("GET", cluster.metrics_url()).data.count(b"\nashlar_usage_")
    return seconds / users, series, memory_mib(cluster.nodes[0].process, "RssAnon")


def test_accounting_stays_bounded_at_ten_times_the_users(new_cluster, check_figures):
    cluster = new_cluster(nodes=1, bootstrap=("--profile", "1+1"))
    cluster.cli("limits", "--new-users", "--requests-per-second", "100", "--quota-bytes", "1MiB")
    add_tenants(cluster, range(USERS // 10))
    few = costs(cluster, USERS // 10)
    add_tenants(cluster, range(USERS // 10, USERS))
    many = costs(cluster, USERS)
    check_figures(
        Figure("usage_seconds_a_user_tenfold", many[0] / few[0], "<=", 2),
        Figure("usage_series_tenfold", many[1] / few[1], "<=", 2),
        Figure("memory_mib_with_many_tenants", many[2], "<=", 512),
    )
