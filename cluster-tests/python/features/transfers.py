"""What the tests of replication and import share."""

import concurrent.futures
import datetime
import json
import os

from harness.cluster import Cluster
from harness.processes import run
from harness.s3 import ROOT_KEYS
from harness.wait import until

LOCK = {
    "ObjectLockMode": "GOVERNANCE",
    "ObjectLockRetainUntilDate": datetime.datetime(2090, 1, 1, tzinfo=datetime.UTC),
    "ObjectLockLegalHoldStatus": "ON",
}
PARTS_OF_LARGE = [os.urandom(5 << 20), b"the rest"]


def new_site(ashlar, settings=Cluster.settings):
    """Three nodes with encryption keys of their own, to be used with `with`."""
    return Cluster(ashlar, capacity="3 GiB", settings=f"{settings}s3.customer_keys_over_http = true\n", encrypted=True)


def add_remote(cluster, name, url, keys=ROOT_KEYS, *more):
    secret = cluster.file("remote-secret", keys[1] + "\r\n")
    return cluster.cli("remote", "add", name, url, "--access-key", keys[0], "--secret-file", secret, *more)["remote"]


def state(cluster, bucket):
    states = cluster.cli("bucket", "replication", "status")["destinations"]
    return next(found for found in states if found["bucket"] == bucket)


def caught_up(cluster, bucket, seconds=30):
    def is_complete(found):
        return found["pending"] == 0 and found["recovery_point_ms"]

    until(f"the replication of {bucket}", lambda: state(cluster, bucket), seconds, accept=is_complete)


def imported(cluster, *words, complete=True):
    done = cluster.run("import", *words)
    assert done.returncode == (0 if complete else 1) and done.stdout, done
    (report,) = json.loads(done.stdout)["imports"]
    assert report["complete"] == complete
    return report


def versions(s3, bucket):
    listed = s3.get_paginator("list_object_versions").paginate(Bucket=bucket).build_full_result()
    fields = ("Key", "VersionId", "LastModified", "IsLatest", "ETag", "Size")
    entries = listed.get("Versions", []) + listed.get("DeleteMarkers", [])
    for entry in entries:
        entry["LastModified"] = entry["LastModified"].replace(microsecond=0)
    return [[entry.get(name) for name in fields] for entry in entries]


def tags(s3, bucket, key):
    return s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]


def put_large(s3, bucket, key, **options):
    where = {"Bucket": bucket, "Key": key}
    upload = where | {"UploadId": s3.create_multipart_upload(**where, **options)["UploadId"]}
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body, **options)["ETag"]}
        for number, body in enumerate(PARTS_OF_LARGE, 1)
    ]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def put_many(s3, bucket, keys, size=10):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=os.urandom(size)), keys))


def kill(site):
    for node in site.nodes:
        node.process.kill()
        node.process.wait()


def revive(site):
    for node in site.nodes:
        site.restart(node.number)
    until("the site", lambda: site.run("bucket", "list").returncode, equals=0)


def restore(site, backup):
    """Leaves the restore unconfirmed."""
    kill(site)
    run(site.program, "restore", "metadata", backup, "--replace", "--config", site.nodes[0].folder / "node.toml")
    revive(site)


def confirm(site):
    until("the confirmation", lambda: site.run("restore", "confirm"), 60, accept=lambda done: not done.returncode)


def content(s3, bucket, key):
    """None if the key is absent."""
    try:
        return s3.get_object(Bucket=bucket, Key=key)["Body"].read()
    except s3.exceptions.NoSuchKey:
        return None
