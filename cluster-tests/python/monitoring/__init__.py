"""The alerts, runbooks and dashboards in `deploy/`."""

from harness import ROOT

PROMETHEUS = ROOT / "deploy/prometheus"
BOARDS = sorted(ROOT.glob("deploy/grafana/*.json"))
