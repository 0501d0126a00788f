"""Measures both lists of ceph/s3-tests. docs/s3-compatibility.md describes the S3TESTS variables."""

import os
import shutil

import pytest

from conformance import ceph, figures, stores

pytestmark = pytest.mark.release(part="conformance")

# It waits 30 s for a job that a server runs every minute. It counts as failed there, even if it passes.
BY_CHANCE = "test_lifecycle_expiration_date"


def selected():
    """All tests, or those that S3TESTS_ONLY names: by list, by name, or by name without the parameters."""
    lists = {name: figures.listed(name) for name in ("core", "advanced")}
    every, chosen = lists["core"] | lists["advanced"], {}
    for word in os.environ.get("S3TESTS_ONLY", "").split():
        named = lists.get(word) or {name: test for name, test in every.items() if word in (name, name.split("[")[0])}
        assert named, f"S3TESTS_ONLY: {word} is in neither list"
        chosen |= named
    return chosen or every


@pytest.mark.parametrize("name", stores.STORES)
def test_the_suite_gives_the_published_results(name, ashlar, folder, resources):
    tests, source, https = selected(), ceph.SUITE.checkout(), os.environ.get("S3TESTS_HTTPS") == "1"
    reports = ceph.SUITE.home / "reports" / name
    shutil.rmtree(reports, ignore_errors=True)
    store = resources.enter_context(stores.running(ashlar, name, folder, https))

    failed = ceph.failures(source, store, tests, reports)
    if name != "profile" and BY_CHANCE in tests:
        failed.setdefault(BY_CHANCE, "passed by chance")

    print(f"{name}: {len(tests) - len(failed)} of {len(tests)} tests pass")
    expected = tests.keys() & set(figures.expected(name))
    changes = [f"now fails: {test}: {failed[test]}" for test in sorted(failed.keys() - expected)]
    changes += [f"now passes: {test}" for test in sorted(expected - failed.keys())]
    if changes:
        pytest.fail("\n".join([f"results differ from failures.toml; see {reports}", *changes]), pytrace=False)
    if not os.environ.get("S3TESTS_ONLY"):
        for page in (figures.MANUAL, figures.README):
            assert figures.published(page, name) == figures.passed(failed), page
