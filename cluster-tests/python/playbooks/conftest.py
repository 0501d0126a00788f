"""Booted hosts. They need namespaces of their own, so pytest starts itself again inside them."""

import pytest
from harness.tools import tool, unavailable
from hosts import Hosts, Unavailable, default_cache, enter_namespaces

OBSTACLE = pytest.StashKey[str]()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session):
    needs = ["boot_hosts" in item.fixturenames for item in session.items]
    if not any(needs) or session.config.option.collectonly:
        return
    if not all(needs) or hasattr(session.config, "workerinput"):
        session.stash[OBSTACLE] = "hosts have a network of their own: select only their tests, and leave out -n"
        return
    try:
        with session.config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
            enter_namespaces(default_cache())
    except Unavailable as reason:
        session.stash[OBSTACLE] = f"cannot boot hosts: {reason}"


@pytest.fixture
def boot_hosts(request, resources):
    """`boot_hosts(count, drives)` returns running hosts with blank drives."""
    if obstacle := request.session.stash.get(OBSTACLE, None):
        unavailable(obstacle)
    for name in ("ansible-playbook", "openssl", "readelf"):
        tool(name)

    def boot(count, drives):
        return resources.enter_context(Hosts(default_cache(), count=count, drives=drives, drive_bytes=8 << 30))

    return boot
