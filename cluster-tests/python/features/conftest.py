"""Fixtures of the feature tests."""

import contextlib

import pytest

from features.calls import V4
from features.sites import connect
from harness.dev import running_dev


@pytest.fixture
def dev(ashlar, folder):
    """`dev(*flags)` runs one node with an encryption key in `folder/store`. It yields a client and `cli`."""

    @contextlib.contextmanager
    def running(*flags):
        with running_dev(ashlar, folder, *flags) as store:
            yield store.s3(config=V4), store.cli

    return running


@pytest.fixture
def sites(new_cluster):
    """Two clusters of one node with remotes to each other, not yet paired."""
    a, b = (new_cluster(nodes=1, drives=4) for _ in range(2))
    a.link, b.link = connect(a, "b", b), connect(b, "a", a)
    return a, b
