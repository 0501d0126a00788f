"""Clusters with consoles."""

import pytest

from console.browser import ConsoleCluster


@pytest.fixture(scope="package")
def cluster(ashlar):
    with ConsoleCluster(ashlar) as running:
        yield running


@pytest.fixture
def new_cluster(ashlar, resources):
    return lambda **options: resources.enter_context(ConsoleCluster(ashlar, **options))
