"""Users, their rights, and the ways to sign in."""

import pytest

from harness.s3 import ROOT_KEYS, keys_of, policy
from identity.providers import PASSWORD, Oidc, directory

pytestmark = pytest.mark.release(part="console")


def test_users(cluster):
    cluster.bucket("reports")
    with cluster.person() as root:
        root.follow("Access")
        root.submit("Create user", {"User name": "ben"}, sees="Copy the secret key")
        keys = (*root.page.locator(".copy").all_inner_texts(), None)
        cluster.reads(keys, "reports", "AccessDenied")
        cluster.s3(keys).create_bucket(Bucket="of-ben")
        root.inspect("secret")
        root.close()
        root.submit("Create user", {"User name": "ben"}, sees="already exists")
        root.close()
        root.follow("root")
        for button, row, refusal in (
            ("Disable", None, "would lock you out"),
            ("Delete", ROOT_KEYS[0], "signed in with"),
        ):
            root.ask(button, row)
            root.sees(refusal)
            assert root.page.locator("dialog button").all_inner_texts() == ["Close"]
            root.close()
        root.follow("Users", "ben")
        root.ask("Add key")
        cluster.cli(*root.command().split()[1:])
        root.close()
        root.submit("Edit limits", {"Size": "2 GiB", "Requests a second": "500"})
        limits = {state["name"]: state["limit"] for state in cluster.cli("limits", "--user", "ben")["limits"]}
        assert (limits["quota_bytes"], limits["requests_per_second"], limits["quota_objects"]) == (2 << 30, 500, None)
        root.inspect("user")
        root.follow("Policies")
        root.ask("Create policy")
        root.fill({"Policy as JSON": policy(("Allow", "s3:GetObjekt", "*"))})
        assert "GetObjekt" in root.page.inner_text(".review .notice")
        root.inspect("policy")
        document = policy(("Allow", "s3:GetObject", "reports/*"), ("Allow", "s3:ListAllMyBuckets", "*"))
        root.submit("Save policy", {"Policy name": "read-reports", "Policy as JSON": document})
        root.follow("Groups")
        root.submit("Create group", {"Group name": "staff"})
        root.submit("Add member", {"User name": "ben"})
        root.submit("Attach", {"Policy": "read-reports"})
        cluster.reads(keys, "reports")
        root.follow("Why is this allowed?")
        root.submit("Explain", {"User name": "ben", "Resource": "reports/a/key"}, sees="read-reports")
        assert root.command() == "ashlar policy explain --user ben s3:GetObject reports/a/key"
        root.follow("Audit log")
        root.inspect("audit")
        root.page.set_viewport_size({"width": 390, "height": 720})
        for one_line, height_max in (("header", 60), ("td time:visible", 25)):
            assert root.page.locator(one_line).first.bounding_box()["height"] < height_max
        root.reach(root.control("link", "Jobs"))
        root.inspect("navigation")
        root.page.keyboard.press("Escape")
        root.submit("Filter", {"By": "root", "Contains": "added ben", "Show": "changes"})
        assert root.page.locator("td summary").all_inner_texts() == ["root added ben to the group staff."]
        root.submit("Sign out")

        ben = root
        ben.sign_in((keys[0], "wrong"), sees="is wrong")
        ben.submit("Sign in", {"Secret key": keys[1]}, sees="of-ben")
        ben.submit("Open by name", {"Bucket name": "of-bem"}, sees="There is no bucket of-bem.")
        ben.close()
        assert ben.page.locator("header nav a").all_inner_texts() == ["Buckets", "Access"]
        assert ben.open("users").status == 403
        ben.follow("Access")
        for key, outcome in (("reports/a/*", None), ("reports/b/*", "AccessDenied")):
            fields = {"Policy as JSON": policy(("Allow", "s3:GetObject", key))}
            ben.submit("Create key", fields, sees="Copy the secret key")
            cluster.reads((*ben.page.locator(".copy").all_inner_texts(), None), "reports", outcome)
            ben.close()
        ben.inspect("keys")
        cluster.cli("user", "disable", "ben")
        ben.follow("Buckets")
        ben.sees("Your session has ended.")


def test_an_administrator_sees_all_buckets_but_not_their_objects(cluster):
    tenant = cluster.s3(keys_of(cluster.cli("user", "create", "tenant")))
    tenant.create_bucket(Bucket="of-tenant")
    tenant.put_object(Bucket="of-tenant", Key="private", Body=bytes(2048))
    cluster.cli("bucket", "quota", "of-tenant", "--bytes", "1 MiB")
    with cluster.person() as root:
        root.follow("Buckets")
        root.submit("Find", {"Name begins with": "of-t"})
        assert root.page.inner_text("tbody").split()[:7] == ["of-tenant", "tenant", "1", "2.0", "KiB", "1.0", "MiB"]
        root.follow("of-tenant")
        root.sees("You may not list these objects.")
        root.follow("Settings")
        root.sees("2.0 KiB of 1.0 MiB")


def test_administrators_do_not_lock_themselves_out(cluster):
    own = keys_of(cluster.cli("user", "create", "chief"))
    cluster.cli("policy", "attach", "admin", "--user", "chief")
    with cluster.person(keys_of(cluster.cli("service-account", "create", "--user", "chief"))) as chief:
        chief.open("user?user=chief")
        chief.ask("Delete", row=own[0])
        chief.sees("This is your only key")
        chief.inspect("own-key")
        chief.close()
        for change in (f"key-delete?user=chief&key={own[0]}", "user-disable?user=chief"):
            assert "lock you out" in chief.post(change).text()
        chief.ask("Detach")
        chief.sees("This changes your own rights")
        chief.inspect("own-policy")


def test_revocations_end_a_session(cluster):
    keys = keys_of(cluster.cli("user", "create", "revoked"))
    with cluster.person(keys=None) as ann:
        for commands in (["revoke-sessions revoked"], ["disable revoked", "enable revoked"], ["revoke-sessions --all"]):
            ann.sign_in(keys)
            ann.follow("Buckets")
            ann.sees("Create bucket")
            for command in commands:
                cluster.cli("user", *command.split())
            ann.follow("Buckets")
            ann.sees("Your session has ended.")


def test_directory(new_cluster):
    cluster = new_cluster()
    with directory(cluster), cluster.person(keys=None) as ann:
        ann.inspect("login")
        ann.submit("Sign in with LDAP", {"User name": "ann", "Password": PASSWORD}, sees="ldap:dir:uid=ann")
        ann.submit("Create bucket", {"Bucket name": "of-ann"}, sees="The bucket was created.")


def test_openid(new_cluster):
    cluster = new_cluster()
    oidc = Oidc(cluster, cluster.console())
    with oidc.running():
        add = ["idp", "add-oidc", "corp", "--issuer", oidc.issuer, "--audience", "console"]
        cluster.cli(*add, "--console", "--client-secret-file", cluster.file("secret", "secret\n"))
        cluster.cli("idp", "map", "corp", "--group", "staff", "--policy", "readwrite")
        with cluster.person(keys=None) as ann:
            ann.page.goto("keys")
            ann.follow("Continue with corp")
            ann.page.fill("[name=login]", "ann")
            ann.page.fill("[name=password]", "any")
            ann.submit("Sign-in")
            ann.submit("Continue", sees="These keys are service accounts")
            ann.page.goto("oidc?state=forged&code=x")
            ann.sees("begun in another browser")


def test_attempts(new_cluster):
    cluster = new_cluster()
    keys = keys_of(cluster.cli("user", "create", "guessed"))
    with cluster.person(keys=None, base=cluster.console(1)) as ann:
        form = {"access_key": keys[0], "secret_key": "wrong"}
        statuses = [ann.page.request.post("login", form=form).status for _ in range(12)]
        assert (statuses[0], statuses[-1]) == (403, 429)
        ann.sign_in(keys, sees="Too many failed attempts")
