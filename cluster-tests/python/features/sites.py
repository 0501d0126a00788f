"""Helpers for the tests of paired sites."""

import json
from typing import Any

from features.transfers import add_remote
from harness.cluster import Cluster
from harness.s3 import error, keys_of
from harness.wait import until


def status(site: Cluster) -> Any:
    return json.loads(site.run("site", "status").stdout or "{}")


def settled(*sites: Cluster, verdict: str = "you would lose nothing") -> None:
    for site in sites:
        until(
            "the sites",
            lambda site=site: status(site),
            90,
            accept=lambda found: found.get("verdict", "").endswith(verdict),
            interval=0.3,
        )


def connect(site: Cluster, name: str, other: Cluster, url: str | None = None, *flags: str) -> Any:
    keys = keys_of(other.cli("service-account", "create", "--user", "root"))
    add_remote(site, name, url or other.url(), keys, *flags)
    site.secrets.append(keys[1])
    return keys


def works(site: Cluster, keys: Any) -> bool:
    return error(site.s3(keys).list_buckets) is None
