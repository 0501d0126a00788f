"""Fixtures of the feature tests."""

import contextlib

import pytest

from features.calls import V4
from harness.dev import running_dev


@pytest.fixture
def dev(ashlar, folder):
    """`dev(*flags)` runs one node with an encryption key in `folder/store`. It yields a client and `cli`."""

    @contextlib.contextmanager
    def running(*flags):
        with running_dev(ashlar, folder, *flags) as store:
            yield store.s3(config=V4), store.cli

    return running
