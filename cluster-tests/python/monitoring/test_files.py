#!/usr/bin/env python3
"""Checks what operators see of a cluster: alerts, their runbooks and tests, and boards.

  deploy/check            the files alone: a second
  deploy/check --live     a store and a Prometheus as well: every query has to find something, and a broken drive its alert

ASHLAR_BIN names the binary for --live; else it is that of the last debug build. Needs `promtool` and `prometheus`, both of
Debian's package prometheus; without them it says SKIP.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
import live
from live import Failed, Query

HERE = Path(__file__).resolve().parent
RUNBOOKS = HERE.parent / "docs/operations/alerts.md"
ALERTS = HERE / "prometheus/alerts.yml"
# Later releases of Grafana raise it by themselves.
SCHEMA_VERSION = 39
GRID_WIDTH = 24


def check_rules() -> None:
    """What promtool says of the rules, their tests and the example configuration."""
    for words in (["check", "config", "prometheus.yml"], ["test", "rules", "alerts_test.yml"]):
        done = subprocess.run(["promtool", *words], cwd=ALERTS.parent, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failed(f"promtool {' '.join(words)}:\n{done.stdout}{done.stderr}")


def check_runbooks() -> None:
    """Each alert points to a section of its own name, and each section is of an alert."""
    alerts = re.findall(r"- alert: (\w+)", ALERTS.read_text())
    links = re.findall(r"runbook_url: docs/operations/alerts\.md#(\S+)", ALERTS.read_text())
    if links != [alert.lower() for alert in alerts]:
        raise Failed(f"alerts and their runbook_url differ: {alerts}, {links}")
    sections = re.findall(r"^## (Ashlar\w+)$", RUNBOOKS.read_text(), re.MULTILINE)
    if sections != alerts:
        raise Failed(f"{RUNBOOKS.name} has the sections {sections}, {ALERTS.name} the alerts {alerts}")


def board_queries(path: Path) -> Iterator[Query]:
    """The queries of a board whose panels can be told apart, stand beside each other and have units."""
    board = json.loads(path.read_text())
    if board["schemaVersion"] != SCHEMA_VERSION:
        raise Failed(f"{path.name} has schema version {board['schemaVersion']}, not {SCHEMA_VERSION}")
    ids: set[int] = set()
    taken: dict[tuple[int, int], str] = {}
    for panel in board["panels"]:
        title, place = panel["title"], panel["gridPos"]
        if panel["id"] in ids:
            raise Failed(f"{path.name}: `{title}` has the id {panel['id']} of another panel")
        ids.add(panel["id"])
        for x in range(place["x"], place["x"] + place["w"]):
            for y in range(place["y"], place["y"] + place["h"]):
                if x >= GRID_WIDTH or (x, y) in taken:
                    raise Failed(f"{path.name}: `{title}` overlaps `{taken.get((x, y), 'the edge')}`")
                taken[x, y] = title
        if panel["type"] == "row":
            continue
        if not panel["fieldConfig"]["defaults"].get("unit"):
            raise Failed(f"{path.name}: `{title}` has no unit")
        for target in panel["targets"]:
            labels = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
            yield Query(f"{path.name}: {title}", target["expr"], labels)


def binary() -> Path:
    built = HERE.parent / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/ashlar"
    path = Path(os.environ.get("ASHLAR_BIN", built)).resolve()
    if not path.is_file():
        raise Failed(f"there is no {path}: run `cargo build -p ashlar`, or name a binary by ASHLAR_BIN")
    return path


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--live", action="store_true", help="run every query against a store, and break a drive of it")
    options = parser.parse_args()
    try:
        check_runbooks()
        queries = [query for path in sorted(HERE.glob("grafana/*.json")) for query in board_queries(path)]
        if missing := [tool for tool in ("promtool", "prometheus") if not shutil.which(tool)]:
            print(f"SKIP deploy/check: {' and '.join(missing)} cannot be found", file=sys.stderr)
            return 0
        check_rules()
        if options.live:
            live.run(binary(), ALERTS.parent, queries)
    except Failed as failed:
        print(f"deploy/check: {failed}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
