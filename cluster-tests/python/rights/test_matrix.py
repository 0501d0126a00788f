"""Every path of `paths.py` against every rule of `rules.py`. What root reads afterwards decides, not the answer."""

import functools
import re

import pytest
from botocore.exceptions import ClientError

from features.calls import V4
from harness import ROOT
from harness.s3 import policy
from harness.wait import until
from rights.paths import CANARY, CHANGES, GET, PATHS
from rights.rules import RULES
from rights.site import EVERYTHING

# Why these S3 operations and jobs have no row.
WITHOUT_ROW = {
    "a bucket or its settings, and no version": r"ListBuckets|(Create|Head|Delete)Bucket|Preflight\w+"
    r"|(Get|Delete|List)Bucket\w+|\w+PublicAccessBlock|\w+ObjectLockConfiguration|(Tag|Untag|ListTagsFor)Resource"
    r"|PutBucket(Versioning|Acl|Policy|OwnershipControls|Cors|Tagging|RequestPayment|Encryption|Accelerate\w+)",
    "only its own action, which s3api's tests check against AWS's list": r"ListMultipartUploads|ListParts|RestoreObject"
    r"|GetObject(Attributes|Acl|Tagging|Torrent|Retention|LegalHold)|PutObject(Acl|Retention)|DeleteObjectTagging"
    r"|AbortMultipartUpload",
    "as in S3, no policy binds lifecycle rules; the catalog checks locks": r"PutBucketLifecycleConfiguration|lifecycle",
    "only an administrator chooses the receivers": r"PutBucketNotificationConfiguration|events|audit-copy",
    "the target's policy must allow the logging service": r"PutBucketLogging|access-logs",
    "it moves or checks stored data, and clients read the same": r"repair|rebalance|placement|scrub|orphans"
    r"|reconcile|drive-(watch|reconcile|upgrade)|garbage-collection|transitions|restores|releases|restripe|rewrap"
    r"|profile-retirement|bucket-(split|cleanup)|range-upkeep|metadata-(groups|copy)|restore-(search|check)"
    r"|metadata-archive|archive-heads",
    "only an administrator decides how long history and snapshots are kept": r"history",
    "only root pairs sites, and no policy may keep a version from the standby": r"site",
    "it touches no version": r"upgrade|policy-count|ldap-binding|size-count|sizes|keys|counts|monitor|metrics"
    r"|usage|rate-limits|history-limits",
}


class Cell:
    """A user who may do everything, and a bucket of root with one object."""

    def __init__(self, site, action):
        self.site, self.keys, self.bucket = site, site.user(EVERYTHING), site.new_bucket()
        self.user, self.key = self.keys[0], {"Bucket": self.bucket, "Key": "key"}
        self.version = site.root.put_object(**self.key, Body=CANARY, Metadata={"note": CANARY})["VersionId"]
        resource = "*" if action == CHANGES else f"{self.bucket}/key*"
        self.deny, self.statements, self.metadata = ("Deny", action, resource), [], {"note": "short"}

    @functools.cached_property
    def s3(self):
        return self.site.s3(self.keys, config=V4)

    def contents(self):
        listed = self.site.root.list_object_versions(Bucket=self.bucket)
        found = [marker["VersionId"] for marker in listed.get("DeleteMarkers", [])]
        for version in listed.get("Versions", []):
            got = self.site.root.get_object(Bucket=self.bucket, Key=version["Key"], VersionId=version["VersionId"])
            found += [got["Body"].read(), *map(got.get, ("VersionId", "TagCount", "ObjectLockLegalHoldStatus"))]
        return found


def applies(path, rule):
    return rule.only in (None, path.action) and not path.exempt.keys() & rule.kinds


@pytest.mark.parametrize(("path", "rule"), [(p, r) for p in PATHS for r in RULES if applies(PATHS[p], RULES[r])])
def test_cell(site, path, rule):
    cell = Cell(site, PATHS[path].action)
    ruling, acting = RULES[rule].run(cell), PATHS[path].run(cell)
    for step in (ruling, acting, ruling):
        next(step, None)
    before = cell.contents()
    try:
        outcome = next(acting, None)
    except ClientError as refusal:
        outcome = refusal
    has_effect = CANARY in str(outcome) if PATHS[path].action in (GET, CHANGES) else cell.contents() != before
    assert has_effect == (rule == "control"), outcome


@pytest.mark.parametrize("path", [name for name, path in PATHS.items() if "log" not in path.exempt])
def test_access_log(site, path):
    cell, logs = Cell(site, PATHS[path].action), next(site.names)
    site.root.create_bucket(Bucket=logs)
    service = {"Principal": {"Service": "logging.s3.amazonaws.com"}}
    site.root.put_bucket_policy(Bucket=logs, Policy=policy(("Allow", "s3:PutObject", f"{logs}/*", service)))
    next(acting := PATHS[path].run(cell))
    target = {"LoggingEnabled": {"TargetBucket": logs, "TargetPrefix": ""}}
    site.root.put_bucket_logging(Bucket=cell.bucket, BucketLoggingStatus=target)
    next(acting, None)
    user = "(-|AmazonS3)" if "user" in PATHS[path].exempt or path.startswith(("import", "operators")) else cell.user
    key = "-" if path in ("listen", "listed_metadata", "past_listed_metadata") else "key2?"
    until(
        "its line",
        lambda: "".join(log.read_text() for log in site.folder.glob(f"0/data/bucket-logs/{cell.bucket}.*")),
        accept=re.compile(rf"\] \S+ {user} \S+ \S+ {key} ").search,
    )


def test_every_operation_and_job_has_a_row_or_a_reason(site):
    table = (ROOT / "s3api/src/table.rs").read_text()
    names = set(re.findall(r"^    (\w+) [A-Z]+ (?:Service|Bucket|Object) ", table, re.MULTILINE))
    names |= {job["name"] for job in site.admin("Jobs")["jobs"]}
    covered = {name for path in PATHS.values() for name in path.covers}
    assert {name for name in names if not re.fullmatch("|".join(WITHOUT_ROW.values()), name)} == covered
