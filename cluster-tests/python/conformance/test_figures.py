"""The documents agree with failures.toml, which `test_s3_tests.py` compares with a measurement."""

import re

import pytest
from harness import ROOT

from conformance import ceph, figures, stores
from conformance.figures import MANUAL, README


@pytest.mark.parametrize("store", stores.STORES)
def test_each_expected_failure_is_a_listed_test_with_one_reason(store):
    names = [*figures.listed("core"), *figures.listed("advanced")]
    assert len(names) == len(set(names))
    expected = figures.expected(store)
    assert [name for name in expected if name not in names or expected.count(name) > 1] == []


@pytest.mark.parametrize("store", stores.STORES)
@pytest.mark.parametrize("page", [MANUAL, README])
def test_the_totals_are_those_of_the_lists(page, store):
    assert figures.published(page, store) == figures.passed(figures.expected(store))


def test_the_manual_counts_the_failures_of_a_server_by_reason():
    rows = figures.table("| group | core | advanced | why |")
    published = {group: [int(core or 0), int(advanced or 0)] for group, core, advanced, _ in rows}
    lists = [figures.listed("core").keys(), figures.listed("advanced").keys()]
    counted = {why: [len(tests & set(names)) for tests in lists] for why, names in figures.reasons("server").items()}
    assert published == counted


def test_the_manual_names_the_failures_with_the_profile():
    names = [name for tests, _ in figures.table("| test | why |") for name in re.findall(r"`(\w+)`", tests)]
    assert sorted(names) == sorted(figures.expected("profile"))


def test_the_manual_names_the_pinned_versions():
    manual = " ".join((ROOT / MANUAL).read_text().split())
    botocore = re.search(r"^botocore==(.*)", ceph.SUITE.requirements.read_text(), re.MULTILINE)[1]
    named = re.findall(r"revision (\w+) of the suite and botocore ([\d.]*\d)", manual)
    assert named == [(ceph.SUITE.commit[:7], botocore)]
