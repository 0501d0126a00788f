"""Users, their rights, and the ways to sign in."""

import logins
from world import keys_of, policy


def users(world):
    world.bucket("reports")
    with world.person() as root:
        root.follow("Access")
        root.submit("Create user", {"User name": "ben"}, sees="Copy the secret key")
        keys = (*root.page.locator(".copy").all_inner_texts(), None)
        world.reads(keys, "reports", "AccessDenied")
        world.s3(keys).create_bucket(Bucket="of-ben")
        root.submit("Create user", sees="already exists")
        root.follow("Users", "root")
        root.submit("Disable", sees="This would lock you out.")
        root.follow("Users", "ben")
        world.say(*root.page.inner_text(".command:has-text('key add')").split()[1:])
        root.inspect("user")
        root.follow("Policies")
        root.page.get_by_label("Policy as JSON").fill(policy(("Allow", "s3:GetObjekt", "*")))
        assert "GetObjekt" in root.page.inner_text(".review .notice")
        root.inspect("policies")
        document = policy(("Allow", "s3:GetObject", "reports/*"), ("Allow", "s3:ListAllMyBuckets", "*"))
        root.submit("Save policy", {"Policy name": "read-reports", "Policy as JSON": document})
        root.follow("Groups")
        root.submit("Create group", {"Group name": "staff"})
        root.submit("Add member", {"User name": "ben"})
        root.submit("Attach", {"Policy": "read-reports"})
        world.reads(keys, "reports")
        root.follow("Why is this allowed?")
        root.submit("Explain", {"User name": "ben", "Resource": "reports/a/key"}, sees="read-reports")
        root.sees("ashlar policy explain --user ben s3:GetObject reports/a/key")
        root.follow("Audit log")
        root.sees("read-reports")
        root.submit("Sign out")

        ben = root
        ben.sign_in(keys, sees="of-ben")
        assert ben.page.locator("header nav a").all_inner_texts() == ["Buckets", "Access"]
        assert ben.page.goto("users").status == 403
        ben.follow("Access")
        ben.submit("Create key", sees="Copy the secret key")
        world.reads((*ben.page.locator(".copy").all_inner_texts(), None), "reports")
        world.say("user", "disable", "ben")
        ben.follow("Buckets")
        ben.sees("Your session has ended.")


def directory(world):
    with logins.directory(world), world.person(keys=None) as ann:
        ann.inspect("login")
        ann.submit("Sign in with LDAP", {"User name": "ann", "Password": logins.PASSWORD}, sees="ldap:dir:uid=ann")
        ann.submit("Create bucket", {"Bucket name": "of-ann"}, sees="The bucket was created.")


def openid(world):
    with logins.oidc_server(world)():
        add = ["idp", "add-oidc", "corp", "--issuer", f"http://127.0.0.1:{world.port + 20}", "--audience", "console"]
        world.say(*add, "--console", "--client-secret-file", world.file("secret", "secret\n"))
        world.say("idp", "map", "corp", "--group", "staff", "--policy", "readwrite")
        with world.person(keys=None) as ann:
            ann.page.goto("keys")
            ann.follow("Continue with corp")
            ann.page.fill("[name=login]", "ann")
            ann.page.fill("[name=password]", "any")
            ann.submit("Sign-in")
            ann.submit("Continue", sees="These keys are service accounts")
            ann.inspect("keys")
            ann.page.goto("oidc?state=forged&code=x")
            ann.sees("begun in another browser")


def attempts(world):
    keys = keys_of(world.say("user", "create", "guessed"))
    with world.person(keys=None, base=world.console(1)) as ann:
        form = {"access_key": keys[0], "secret_key": "wrong"}
        statuses = [ann.page.request.post("login", form=form).status for _ in range(12)]
        assert (statuses[0], statuses[-1]) == (403, 429)
        ann.sign_in(keys, sees="Too many failed attempts")
