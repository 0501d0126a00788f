"""The columns of the rights matrix: each rule that must stop a path.

A rule is a generator. Up to its `yield` it chooses the credentials; the rest runs after the path has opened.
"""

import dataclasses
from collections.abc import Callable

from harness.s3 import keys_of, policy
from rights.paths import DESTROY, PUT
from rights.site import ADMIN, EVERYTHING, HISTORY


@dataclasses.dataclass
class Rule:
    run: Callable
    # A path that is exempt from one of these is exempt from the rule.
    kinds: list[str]
    # The only action that it restricts.
    only: str | None


RULES = {}


def rule(kinds="", only=None):
    def add(run):
        RULES[run.__name__] = Rule(run, kinds.split(), only)
        return run

    return add


@rule()
def control(_cell):
    """Stops nothing."""
    yield


@rule("user")
def deny_of_user(cell):
    yield
    cell.site.attach(cell.user, cell.deny)


@rule("user")
def deny_of_group(cell):
    yield
    cell.site.admin("CreateUserGroup", name=cell.user)
    cell.site.admin("SetGroupPolicy", group=cell.user, policy=cell.site.policy(cell.deny))
    cell.site.admin("SetGroupMember", group=cell.user, user=cell.user)


@rule("bucket")
def deny_of_bucket(cell):
    yield
    cell.site.root.put_bucket_policy(
        Bucket=cell.bucket, Policy=policy(*cell.statements, (*cell.deny, {"Principal": "*"}))
    )


@rule("user")
def deny_of_service_account(cell):
    cell.keys = keys_of(
        cell.site.admin("CreateServiceAccount", user=cell.user, document=policy(EVERYTHING, HISTORY, ADMIN, cell.deny))
    )
    yield


@rule("tokens")
def deny_of_session(cell):
    cell.keys = cell.site.session(cell.keys, EVERYTHING, HISTORY, ADMIN, cell.deny)
    yield


@rule("tokens")
def deny_of_login(cell):
    cell.keys = cell.site.login(provider := cell.site.provider(), groups=["staff", "interns"])
    cell.site.attach(f"oidc:{provider}:ann", EVERYTHING)
    yield
    cell.site.map(provider, "interns", cell.deny)


@rule("tokens")
def provider_removed(cell):
    cell.keys = cell.site.login(provider := cell.site.provider())
    cell.site.attach(f"oidc:{provider}:ann", EVERYTHING)
    yield
    cell.site.admin("DeleteProvider", name=provider)


@rule("user")
def user_disabled(cell):
    yield
    cell.site.admin("SetUserState", user=cell.user, disabled=True)


@rule("credentials")
def secret_changed(cell):
    yield
    cell.site.admin("AddAccessKey", user=cell.user, access_key=cell.user)


@rule("tokens credentials")
def session_revoked(cell):
    cell.keys = cell.site.session(cell.keys)
    yield
    cell.site.admin("RevokeSessions", user=cell.user)


@rule(only=PUT)
def quota(cell):
    yield
    cell.site.admin("SetBucketQuota", bucket=cell.bucket, bytes=1)


@rule(only=PUT)
def quota_of_owner(cell):
    yield
    for_all = [("Allow", "s3:*", of, {"Principal": "*"}) for of in (cell.bucket, f"{cell.bucket}/*")]
    cell.site.root.put_bucket_policy(Bucket=cell.bucket, Policy=policy(*for_all))
    cell.site.admin("SetBucketOwner", bucket=cell.bucket, owner=cell.user)
    cell.site.admin("SetLimits", user=cell.user, quota_bytes="1")


@rule("limits", only=PUT)
def long_metadata(cell):
    cell.metadata = {"note": "x" * 3000}
    yield


@rule(only=DESTROY)
def legal_hold(cell):
    yield
    cell.site.root.put_object_legal_hold(**cell.key, LegalHold={"Status": "ON"})


@rule(only=DESTROY)
def mfa_delete(cell):
    yield
    cell.site.require_mfa(cell.bucket)
