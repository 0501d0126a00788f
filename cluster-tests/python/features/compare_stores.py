"""Compares a bucket in two S3 stores with boto3 alone. It shares no code with Ashlar or the test harness.

The caller names the keys that it has written, so the result does not depend on how a store pages its listings.
"""

import concurrent.futures
import hashlib
from collections.abc import Iterable
from typing import Any

HEADERS = (
    "ETag",
    "ContentType",
    "CacheControl",
    "ContentDisposition",
    "ContentEncoding",
    "ContentLanguage",
    "ObjectLockMode",
    "ObjectLockRetainUntilDate",
    "ObjectLockLegalHoldStatus",
)


def read(s3: Any, **where: str) -> dict[str, Any] | None:
    try:
        reply = s3.get_object(**where)
    except s3.exceptions.NoSuchKey:
        return None
    tags = s3.get_object_tagging(**where)["TagSet"] if reply.get("TagCount") else []
    return {name: reply.get(name) for name in HEADERS} | {
        "sha256": hashlib.sha256(reply["Body"].read()).hexdigest(),
        "metadata": {name.lower(): value for name, value in reply["Metadata"].items()},
        "tags": {tag["Key"]: tag["Value"] for tag in tags},
    }


def describe(s3: Any, bucket: str, key: str) -> dict[str, Any]:
    """The current object, the other versions in their order, and the delete markers. Ids and times may differ."""
    page = s3.list_object_versions(Bucket=bucket, Prefix=key)
    assert not page["IsTruncated"], f"too many versions begin with {key!r}"
    current = read(s3, Bucket=bucket, Key=key)
    ids = [entry["VersionId"] for entry in page.get("Versions", []) if entry["Key"] == key]
    return {
        "current": current,
        "older": [read(s3, Bucket=bucket, Key=key, VersionId=version) for version in ids[1 if current else 0 :]],
        "markers": sum(entry["Key"] == key for entry in page.get("DeleteMarkers", [])),
    }


def differences(source: Any, copy: Any, bucket: str, written: Iterable[str]) -> dict[str, list[dict[str, Any]]]:
    """Both descriptions of each key that differs, among the written keys and all that the copy lists."""
    listed = copy.get_paginator("list_object_versions").paginate(Bucket=bucket).build_full_result()
    keys = sorted({*written, *(entry["Key"] for entry in listed.get("Versions", []) + listed.get("DeleteMarkers", []))})
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        pairs = pool.map(lambda key: [describe(s3, bucket, key) for s3 in (source, copy)], keys)
        return {key: pair for key, pair in zip(keys, pairs, strict=True) if pair[0] != pair[1]}
