"""Alerts, their runbooks and tests, and dashboards, without a running store."""

import itertools
import json
import re

import pytest

from harness import ROOT
from harness.processes import run
from harness.tools import tool
from monitoring import BOARDS, PROMETHEUS

# Later releases of Grafana raise it by themselves.
SCHEMA_VERSION = 39
GRID_WIDTH = 24


@pytest.fixture(params=BOARDS, ids=lambda path: path.name)
def board(request):
    return json.loads(request.param.read_text())


def test_the_example_configuration_is_valid():
    run(tool("promtool"), "check", "config", "prometheus.yml", cwd=PROMETHEUS)


def test_the_alerts_pass_their_unit_tests():
    run(tool("promtool"), "test", "rules", "alerts_test.yml", cwd=PROMETHEUS)


def test_each_alert_links_to_a_runbook_of_its_name():
    rules = (PROMETHEUS / "alerts.yml").read_text()
    alerts = re.findall(r"- alert: (\w+)", rules)
    assert re.findall(r"runbook_url: docs/operations/alerts\.md#(\S+)", rules) == [alert.lower() for alert in alerts]
    runbooks = (ROOT / "docs/operations/alerts.md").read_text()
    assert re.findall(r"^## (Ashlar\w+)$", runbooks, re.MULTILINE) == alerts


def test_the_schema_version(board):
    assert board["schemaVersion"] == SCHEMA_VERSION


def test_panels_have_distinct_ids(board):
    ids = sorted(panel["id"] for panel in board["panels"])
    assert ids == sorted(set(ids))


def test_panels_fit_and_do_not_overlap(board):
    taken = {}
    for panel in board["panels"]:
        title, (x, y, width, height) = panel["title"], (panel["gridPos"][name] for name in "xywh")
        assert x + width <= GRID_WIDTH, title
        for cell in itertools.product(range(x, x + width), range(y, y + height)):
            assert cell not in taken, f"{title} overlaps {taken[cell]}"
            taken[cell] = title


def test_panels_have_units(board):
    panels = [panel for panel in board["panels"] if panel["type"] != "row"]
    assert [panel["title"] for panel in panels if not panel["fieldConfig"]["defaults"].get("unit")] == []
