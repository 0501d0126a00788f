"""The console while most nodes are down."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from features.calls import http
from harness.s3 import ROOT_KEYS, keys_of
from harness.wait import until

pytestmark = pytest.mark.release(part="console")


def test_an_outage_shows_its_cause_and_locks_nobody_out(new_cluster):
    cluster = new_cluster()
    cluster.bucket("confidential")
    tenant = keys_of(cluster.cli("user", "create", "tenant"))

    def sign_in(keys):
        return http("POST", f"{cluster.console()}login", f"access_key={keys[0]}&secret_key={keys[1]}")

    answer = sign_in(tenant)
    token = answer.data.decode().partition('name="token" content="')[2].partition('"')[0]
    of_tenant = {"cookie": answer.headers["set-cookie"].partition(";")[0], "x-token": token, "x-page": "whole"}
    with cluster.person() as ann:
        for node in cluster.nodes[1:]:
            node.process.kill()
        ann.sees("This is what node 1 knows.")
        ann.sees("Node 3 (")
        assert ann.page.locator(".verdict strong").first.inner_text().startswith("Node 2 (")
        ann.sees("It last answered at")
        ann.inspect("outage")
        ann.follow("Buckets")
        ann.sees("The cluster is unavailable")
        assert "confidential" not in ann.page.content()
        page = http("GET", f"{cluster.console()}overview", headers=of_tenant).data.decode()
        assert ("no leader" in page, "does not answer" in page) == (True, False)
        codes = [warning["code"] for warning in cluster.cli("status")["verdict"]["warnings"]]
        assert codes[:3] == ["node-down", "node-down", "group-without-leader"]

        # The node trusts its own copy of the keys for a minute.
        until(
            "a refused sign-in", lambda: sign_in(ROOT_KEYS).status, 120, accept=lambda status: status >= 500, interval=3
        )
        ann.follow("Overview")
        ann.sees("It last answered at")
        with ThreadPoolExecutor(10) as pool:
            for refused in pool.map(sign_in, [ROOT_KEYS] * 10):
                assert (refused.status >= 500, b"no leader" in refused.data) == (True, True)
        cluster.restart(1)
        ann.sees("Nodes up")
        ann.submit("Sign out")
        ann.sign_in(ROOT_KEYS)
