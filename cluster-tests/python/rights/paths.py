"""The rows of the rights matrix: each way to create, change, remove or disclose a version.

A path is a generator. Up to its first `yield` it opens what lasts, such as a rule or a session. The tested rule then
takes effect, and the rest acts on the object `key`. A path that discloses yields what it has learned.
"""

import base64
import dataclasses
import hashlib
import html
import json
import re
import urllib.parse
from collections.abc import Callable

from features.calls import EXTRACT, http, post, send, tar
from features.receiver import receiver
from harness.s3 import ROOT_KEYS, policy
from harness.wait import until
from rights.site import ADMIN, HISTORY, TAGS, heard

CANARY = "confidential"
PUT, GET, DELETE, DESTROY = "s3:PutObject", "s3:GetObject", "s3:DeleteObject", "s3:DeleteObjectVersion"
TAG, HOLD = "s3:PutObjectTagging", "s3:PutObjectLegalHold"
# It reveals keys of any bucket, whatever S3 actions are denied.
CHANGES = "admin:ShowChanges"


@dataclasses.dataclass
class Path:
    run: Callable
    # The ordinary action that it amounts to.
    action: str
    # The S3 operations, admin methods and jobs that it stands for.
    covers: list[str]
    # Why rules of these kinds, or the access log (`log`), do not apply.
    exempt: dict[str, str]


PATHS = {}
KEYS_ONLY = {"tokens": "it signs in with an access key"}
OF_RULE = {
    "credentials": "a rule belongs to its user, and outlives the key or session that put it",
    "limits": "the source refuses such an object; s3api's tests of the wire format send one",
}
NO_USER = dict.fromkeys(("user", "tokens", "credentials"), "it acts for no user")
BY_OPERATOR = {"limits": OF_RULE["limits"]}
NOT_LOGGED = {"log": "the admin call reads and writes no object"}


def path(action, covers="", **exempt):
    def add(run):
        PATHS[run.__name__] = Path(run, action, covers.split(), exempt)
        return run

    return add


def request(name, action, covers, act, **exempt):
    """A path that opens nothing."""

    def run(cell):
        yield
        yield act(cell)

    PATHS[name] = Path(run, action, covers.split(), exempt)


def other_object(cell):
    cell.site.root.put_object(**(source := {"Bucket": cell.site.new_bucket(), "Key": "key"}), Body=b"other")
    return source


def copy_to(cell):
    cell.s3.copy_object(**cell.key, CopySource=other_object(cell), MetadataDirective="REPLACE", Metadata=cell.metadata)


def copy_from(cell):
    cell.s3.copy_object(**(copy := other_object(cell)), CopySource=cell.key)
    return cell.site.root.get_object(**copy)["Body"].read()


def multipart(cell):
    upload = cell.key | {"UploadId": cell.s3.create_multipart_upload(**cell.key, Metadata=cell.metadata)["UploadId"]}
    part = {"PartNumber": 1, "ETag": cell.s3.upload_part(**upload, PartNumber=1, Body=b"new")["ETag"]}
    cell.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})


def append(cell):
    cell.s3.put_object(Bucket=cell.bucket, Key="key2", Body=b"new", WriteOffsetBytes=0, Metadata=cell.metadata)


def fan_out(cell):
    post(cell.s3, cell.bucket, {"x-minio-fanout-list": json.dumps({"key": "key", "metadata": cell.metadata})})


def extract(cell):
    entry = ("key", {"pax_headers": {"minio.metadata.x-amz-meta-note": cell.metadata["note"]}})
    cell.s3.put_object(Bucket=cell.bucket, Key="archive", Body=tar(entry), Metadata=EXTRACT)


def delete_objects(cell):
    cell.s3.delete_objects(Bucket=cell.bucket, Delete={"Objects": [{"Key": "key", "VersionId": cell.version}]})


def listed_metadata(cell):
    return send(cell.site, "GET", f"/{cell.bucket}?list-type=2&metadata=true", keys=cell.keys).data


def object_lambda(cell):
    with receiver() as hook:
        target = {"name": "function", "kind": "webhook", "address": hook.url}
        arn = urllib.parse.quote(cell.site.admin("PutTarget", target=target, replace=True)["arn"])
        send(cell.site, "GET", f"/{cell.bucket}/key?lambdaArn={arn}", keys=cell.keys)
        return [http("GET", call["getObjectContext"]["inputS3Url"]).data for _, _, call in hook.accepted]


def listen(cell):
    listener = cell.site.listen(cell.keys, cell.bucket)
    for key in ("key", "last"):
        cell.site.root.put_object(Bucket=cell.bucket, Key=key, Metadata={"note": CANARY})
    return listener.status == 200 and heard(listener)


request("put", PUT, "PutObject", lambda cell: cell.s3.put_object(**cell.key, Body=b"new", Metadata=cell.metadata))
request("copy_to", PUT, "CopyObject", copy_to)
request("multipart", PUT, "CreateMultipartUpload UploadPart CompleteMultipartUpload", multipart)
request("append", PUT, "", append)
request(
    "form",
    PUT,
    "PostObject",
    lambda cell: post(cell.s3, cell.bucket, {"x-amz-meta-note": cell.metadata["note"]}, key="key"),
)
request("fan_out", PUT, "", fan_out)
request("tar", PUT, "", extract)
request("tag", TAG, "PutObjectTagging", lambda cell: cell.s3.put_object_tagging(**cell.key, Tagging={"TagSet": TAGS}))
request(
    "hold",
    HOLD,
    "PutObjectLegalHold",
    lambda cell: cell.s3.put_object_legal_hold(**cell.key, LegalHold={"Status": "ON"}),
)
request("delete", DELETE, "DeleteObject", lambda cell: cell.s3.delete_object(**cell.key))
request("delete_version", DESTROY, "", lambda cell: cell.s3.delete_object(**cell.key, VersionId=cell.version))
request("delete_objects", DESTROY, "DeleteObjects", delete_objects)
request("get", GET, "GetObject", lambda cell: cell.s3.get_object(**cell.key)["Body"].read())
request("head", GET, "HeadObject", lambda cell: cell.s3.head_object(**cell.key))
request("copy_from", GET, "UploadPartCopy", copy_from)
request("listed_metadata", GET, "ListObjects ListObjectsV2 ListObjectVersions", listed_metadata)
request("object_lambda", GET, "GetObjectLambda", object_lambda)
request("listen", GET, "ListenNotification ListenBucketNotification", listen)


@path(GET)
def presigned(cell):
    url = cell.s3.generate_presigned_url("get_object", cell.key)
    yield
    yield http("GET", url).data


@path(GET, "PutBucketWebsite", **NO_USER)
def website(cell):
    cell.statements.append(("Allow", GET, f"{cell.bucket}/*", {"Principal": "*"}))
    cell.site.root.put_bucket_policy(Bucket=cell.bucket, Policy=policy(*cell.statements))
    cell.site.root.put_bucket_website(Bucket=cell.bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "key"}})
    yield
    yield http("GET", f"http://{cell.site.website}/", headers={"host": f"{cell.bucket}.localhost"}).data


def console(cell, method, page, body=None, **fields):
    session = cell.site.sign_in(cell.keys)
    yield
    query = urllib.parse.urlencode({"bucket": cell.bucket, "key": "key", **fields})
    yield http(method, f"http://{cell.site.console}/{page}?{query}", body, session).data


@path(GET, **KEYS_ONLY)
def console_preview(cell):
    yield from console(cell, "GET", "preview")


@path(PUT, **KEYS_ONLY, limits="it sends no tags or metadata")
def console_upload(cell):
    yield from console(
        cell, "POST", "upload", b"new", replace=1, sha256=base64.b64encode(hashlib.sha256(b"new").digest())
    )


@path(GET, **KEYS_ONLY)
def console_zip(cell):
    session, url = cell.site.sign_in(cell.keys), f"http://{cell.site.console}/"
    offer = http("POST", f"{url}objects-zip?bucket={cell.bucket}", "item=key", session).data.decode()
    yield
    yield http("POST", url + html.unescape(re.search('action="([^"]+)"', offer)[1]), "item=key", session).data


@path(PUT, **KEYS_ONLY, limits="it copies the tags and metadata of an object that was accepted")
def console_copy(cell):
    source = other_object(cell)["Bucket"]
    yield from console(cell, "POST", "objects-copy", bucket=source, item="key", into=cell.bucket, to="key", replace=1)


@path(DELETE, **KEYS_ONLY)
def console_delete(cell):
    yield from console(cell, "POST", "objects-delete", item="key")


@path(DESTROY, **KEYS_ONLY)
def console_empty_bucket(cell):
    yield from console(cell, "POST", "bucket-empty", name=cell.bucket, key="")


def replicated(cell, source, to, change, author=None):
    cell.site.replicate(author or cell.keys, source, to)
    yield
    change(cell.site.root, {"Bucket": source, "Key": "key"})
    cell.site.sent(source)
    cell.site.root.delete_bucket_replication(Bucket=source)


def put_with(**options):
    return lambda root, key: root.put_object(**key, Body=CANARY, **options)


@path(PUT, "PutBucketReplication replication", **OF_RULE)
def replica(cell):
    yield from replicated(cell, cell.site.new_bucket(), cell.bucket, put_with())


@path(TAG, **OF_RULE)
def replica_tags(cell):
    yield from replicated(cell, cell.site.new_bucket(), cell.bucket, put_with(Tagging="a=b"))


@path(HOLD, **OF_RULE)
def replica_hold(cell):
    yield from replicated(cell, cell.site.new_bucket(), cell.bucket, put_with(ObjectLockLegalHoldStatus="ON"))


@path(DELETE, **OF_RULE)
def replica_marker(cell):
    yield from replicated(cell, cell.site.new_bucket(), cell.bucket, lambda root, key: root.delete_object(**key))


@path(DESTROY, **OF_RULE)
def replica_delete(cell):
    site, source = cell.site, cell.site.new_bucket()
    site.replicate(ROOT_KEYS, cell.bucket, source)
    site.admin("ResendVersions", bucket=cell.bucket, versions=[{"key": "key", "version": cell.version}])
    site.sent(cell.bucket)
    site.root.delete_bucket_replication(Bucket=cell.bucket)
    on = "<Status>Enabled</Status>"
    rule = f"{on}<DeleteReplication>{on}</DeleteReplication>"
    rule += f"<Destination><Bucket>arn:aws:s3:::{cell.bucket}</Bucket></Destination>"
    document = f"<ReplicationConfiguration><Rule>{rule}</Rule></ReplicationConfiguration>"
    assert send(site, "PUT", f"/{source}?replication", document.encode(), keys=cell.keys).status == 200
    yield
    site.root.delete_object(Bucket=source, Key="key", VersionId=cell.version)
    site.sent(source)
    site.root.delete_bucket_replication(Bucket=source)


@path(PUT, "PutReplica", **KEYS_ONLY, limits=OF_RULE["limits"])
def replica_from_remote(cell):
    source, remote = cell.site.new_bucket(), cell.site.remote(cell.keys)
    cell.site.admin("AllowRemote", bucket=source, to=f"{remote}/{cell.bucket}")
    yield from replicated(cell, source, f"{remote}:{cell.bucket}", put_with(), ROOT_KEYS)


@path(GET, **OF_RULE)
def replication_source(cell):
    yield from replicated(cell, cell.bucket, to := cell.site.new_bucket(), put_with())
    yield cell.site.root.get_object(Bucket=to, Key="key")["Body"].read()


def replicated_by_operator(cell, source, to):
    cell.site.attach(cell.user, ADMIN)
    yield
    if cell.site.call("ReplicateBucket", cell.keys, bucket=source, to=to).status == 200:
        put_with()(cell.site.root, {"Bucket": source, "Key": "key"})
        cell.site.sent(source)
        cell.site.root.delete_bucket_replication(Bucket=source)


@path(PUT, **BY_OPERATOR)
def operators_replica(cell):
    yield from replicated_by_operator(cell, cell.site.new_bucket(), cell.bucket)


@path(GET, **BY_OPERATOR)
def operators_source(cell):
    yield from replicated_by_operator(cell, cell.bucket, to := cell.site.new_bucket())
    yield cell.site.root.get_object(Bucket=to, Key="key")["Body"].read()


def imported(cell):
    """Imports another bucket into the cell's. Returns that bucket, and the function that runs the import again."""
    source, remote = cell.site.new_bucket(), cell.site.remote()
    cell.site.attach(cell.user, ADMIN)

    def run(keys, **flags):
        if cell.site.call("StartImport", keys, remote=remote, bucket=source, to=cell.bucket, **flags).status == 200:
            until(
                "the import",
                lambda: cell.site.admin("ImportStatus", bucket=cell.bucket)["imports"][0],
                accept=lambda state: state["state"] != "running",
            )

    return source, run


@path(PUT, "import", **BY_OPERATOR)
def import_copy(cell):
    source, run = imported(cell)
    cell.site.root.put_object(Bucket=source, Key="key2", Body=b"new")
    yield
    run(cell.keys)


@path(DESTROY, **BY_OPERATOR)
def import_delete(cell):
    (source, run), root = imported(cell), cell.site.root
    cell.key["Key"], cell.version = "key2", root.put_object(Bucket=source, Key="key2")["VersionId"]
    run(ROOT_KEYS)
    root.delete_object(Bucket=source, Key="key2", VersionId=cell.version)
    yield
    run(cell.keys, delete=True)


def hidden(cell):
    """Removes the cell's version after a snapshot. Returns its address in that snapshot."""
    cell.site.attach(cell.user, HISTORY)
    alias = cell.site.snapshot(cell.bucket)
    cell.site.root.delete_object(**cell.key, VersionId=cell.version)
    return cell.key | {"Bucket": alias}


@path(GET)
def past_get(cell):
    past = hidden(cell)
    yield
    yield cell.s3.get_object(**past)["Body"].read()


@path(GET)
def past_copy_from(cell):
    cell.key = hidden(cell)
    yield
    yield copy_from(cell)


@path(GET)
def past_listed_metadata(cell):
    alias = hidden(cell)["Bucket"]
    yield
    yield send(cell.site, "GET", f"/{alias}?list-type=2&metadata=true", keys=cell.keys).data


def history_job(cell, method, **fields):
    cell.site.attach(cell.user, ADMIN)
    yield
    if cell.site.call(method, cell.keys, bucket=cell.bucket, prefix="", **fields).status == 200:
        until(
            "the job",
            lambda: cell.site.admin("ShowHistory", bucket=cell.bucket)["job"],
            accept=lambda job: job["state"] != "running",
        )


@path(PUT, "undelete", limits="it writes only what was accepted before")
def undelete(cell):
    cell.site.admin("KeepHistory", bucket=cell.bucket, keep="1h")
    cell.site.root.delete_object(**cell.key, VersionId=cell.version)
    yield from history_job(cell, "Undelete")


@path(DELETE)
def rollback(cell):
    cell.site.snapshot(cell.bucket)
    cell.site.root.put_object(Bucket=cell.bucket, Key="key2")
    yield from history_job(cell, "RollBack", to="then")


@path(GET, **NOT_LOGGED)
def recover_bucket(cell):
    past, heir = hidden(cell), cell.site.user()
    cell.site.attach(cell.user, ADMIN)
    yield
    cell.site.root.delete_bucket(Bucket=cell.bucket)
    cell.site.call("RecoverBucket", cell.keys, bucket=cell.bucket, owner=heir[0])
    cell.site.s3(heir).delete_bucket_policy(Bucket=cell.bucket)
    yield cell.site.s3(heir).get_object(**past)["Body"].read()


@path(CHANGES, **NOT_LOGGED, bucket="a bucket policy names no admin action")
def show_changes(cell):
    cell.site.attach(cell.user, ADMIN)
    cell.site.admin("KeepHistory", bucket=cell.bucket, keep="1h")
    cell.site.root.put_object(Bucket=cell.bucket, Key=CANARY)
    cell.site.root.delete_object(Bucket=cell.bucket, Key=CANARY)
    yield
    yield cell.site.call("ShowChanges", cell.keys, bucket=cell.bucket).data
