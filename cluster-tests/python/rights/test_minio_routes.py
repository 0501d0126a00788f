"""Every route of MinIO's admin API against the rights of the methods that it is translated into."""

import json
import re

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from minio.crypto import encrypt

from features.calls import http
from harness import ROOT
from harness.s3 import ROOT_KEYS, keys_of, policy
from harness.wait import until
from rights.site import ADMIN, EVERYTHING

ARMS = re.findall(r'^ +\("([A-Z]+)", ("[^)]*)\)', (ROOT / "admin/src/minio.rs").read_text(), re.MULTILINE)
ROUTES = {(method, route) for method, routes in ARMS for route in re.findall(r'"(.*?)"', routes)}
OF_ACCOUNTS = {route for route in ROUTES if re.search("service-account|access-key", route[1])}
QUERY = "accessKey=absent&name=absent&group=absent&bucket=absent&status=enabled&arn=absent&threshold=never"


def call(site, keys, method, route, body=b"", query=QUERY, version="v3", **headers):
    request = AWSRequest(method, f"{site.url()}/minio/admin/{version}/{route}?{query}", headers, body)
    S3SigV4Auth(Credentials(*keys), "s3", "").add_auth(request)
    return http(method, request.url, body, dict(request.headers))


def denied(site, keys, version="v3"):
    """The names are unknown and the bodies invalid, so nothing changes."""
    statuses = {route: call(site, keys, *route, version=version).status for route in ROUTES}
    assert set(statuses.values()) <= {200, 400, 403, 404}, statuses
    return {route for route, status in statuses.items() if status == 403}


def test_rights_of_all_routes(site):
    assert len(ROUTES) > 30
    assert denied(site, ROOT_KEYS) == denied(site, site.user(ADMIN), "v4") == set()
    assert denied(site, site.user(("Allow", "*", "*"))) == ROUTES - OF_ACCOUNTS
    assert denied(site, site.session(site.user(ADMIN), EVERYTHING)) >= ROUTES - OF_ACCOUNTS
    assert denied(site, site.user(ADMIN, ("Deny", "admin:*", "*"))) == ROUTES
    assert denied(site, (ROOT_KEYS[0], "a-wrong-secret")) == ROUTES
    assert {route for _, route in denied(site, site.user(ADMIN, ("Deny", "admin:SetUserPolicies", "*")))} == {
        *("set-user-status", "set-group-status", "update-group-members", "set-user-or-group-policy"),
        *("idp/builtin/policy/attach", "idp/builtin/policy/detach"),
    }
    assert call(site, ROOT_KEYS, "POST", "service").status == 501


def sealed(site, keys, method, route, query="", **fields):
    return call(site, keys, method, route, encrypt(json.dumps(fields).encode(), keys[1]), query).status


def test_no_credential_widens_a_service_account(site):
    owner, narrow = site.user(ADMIN, EVERYTHING), policy(("Allow", ["s3:GetObject", "admin:*"], "*"))
    account = keys_of(site.admin("CreateServiceAccount", user=owner[0], document=narrow))
    callers = (account, site.session(owner), site.user(("Allow", "admin:*ServiceAccount*", "*")), site.user(), owner)
    update = ("POST", "update-service-account", f"accessKey={account[0]}")
    assert [sealed(site, keys, *update, newPolicy={}) for keys in callers] == [403, 403, 403, 404, 204]
    of_root = site.admin("CreateServiceAccount", document=narrow)["access_key"]
    assert site.call("UpdateServiceAccount", owner, access_key=of_root, document="").status == 403
    assert site.call("ListServiceAccounts", site.user(), all_users=True).status == 403


def test_a_later_login_cannot_use_the_groups_of_an_account(site):
    provider = site.provider()
    site.map(provider, "admins", ADMIN, EVERYTHING)
    site.map(provider, "staff", ("Allow", "s3:GetObject", "*"))
    before, narrow = site.login(provider, groups=("admins",)), policy(("Allow", "s3:GetObject", "*"))
    key = site.call("CreateServiceAccount", before, document=narrow).json()["access_key"]
    after = site.login(provider)
    for change in ({"document": ""}, {"secret_key": "a-new-secret"}):
        assert site.call("UpdateServiceAccount", after, access_key=key, **change).status == 409
        assert site.call("UpdateServiceAccount", before, access_key=key, **change).status == 200


def test_limits_of_changes_to_oneself(site):
    name, secret = next(site.names), "a-secret-key"
    add = ("PUT", "add-user", f"accessKey={name}")
    assert sealed(site, ROOT_KEYS, *add, secretKey=secret) == 200
    site.attach(name, ADMIN)
    account = keys_of(site.admin("CreateServiceAccount", user=name, document=policy(ADMIN)))
    assert sealed(site, account, *add, secretKey="another-secret") == 403
    own, long = (name, secret), json.loads(policy(*[("Allow", "s3:*", f"bucket{n}/*") for n in range(100)]))
    assert call(site, own, "PUT", "set-user-status", query=f"accessKey={name}&status=disabled").status == 400
    for fields in ({"policy": long}, {"expiration": "1969-06-01T00:00:00Z"}):
        assert sealed(site, own, "PUT", "add-service-account", **fields) == 400


def test_creating_users_takes_over_none(site):
    creator, other, gone = site.user(("Allow", "admin:CreateUser", "*")), site.user(), site.user()
    site.admin("DeleteUser", id=gone[0])
    names = (other[0], gone[0], "root", next(site.names))
    add = [sealed(site, creator, "PUT", "add-user", f"accessKey={name}", secretKey="a-new-secret") for name in names]
    assert add == [403, 403, 400, 200]


@pytest.mark.parametrize("route", ["/-/admin/Status", "/minio/admin/v3/info"])
def test_plain_http_from_elsewhere_needs_its_setting_and_no_page_gets_in(site, route):
    def elsewhere():
        return call(site, ROOT_KEYS, "GET", "info", Via="a proxy")

    assert "minio-admin-over-http" in elsewhere().json()["Message"]
    site.cli("cluster", "set", "cors-origins", "*")
    site.cli("cluster", "set", "minio-admin-over-http", "on")
    until("the setting", lambda: elsewhere().status, equals=200)
    page = {"Origin": "https://app.example", "Access-Control-Request-Method": "POST"}
    shown = [http("OPTIONS", site.url() + path, headers=page).headers for path in ("/", route)]
    assert ["Access-Control-Allow-Origin" in headers for headers in shown] == [True, False]
    for setting in ("cors-origins", "minio-admin-over-http"):
        site.cli("cluster", "set", setting, "off")
    until("the end of the setting", lambda: elsewhere().status, equals=403)
