"""The metrics, from the table that also gives `/metrics` its HELP lines. A node exports only those that it has used."""

import re

from generator import ROOT
from generator.markdown import prose, table, uncommented

SOURCE = ROOT / "node/src/metrics/names.rs"
ROW = re.compile(r'\(\s*"(\w+)",\s*(\w+),\s*"([^"]*)",?\s*\)')


def page() -> list[str]:
    length, _, source = SOURCE.read_text().partition("const METRICS: [(&str, Kind, &str); ")[2].partition("]")
    source = re.sub(r"\\\n *", "", source.partition("\n];")[0])
    blocks = ["# Metrics reference", "[Metrics](../operations/metrics.md) explains how to scrape and aggregate them."]
    _, *sections = re.split(r"(?m)^ *// # (.*(?:\n *//.*)*)", source)
    found = 0
    for comment, code in zip(sections[::2], sections[1::2], strict=True):
        title, _, text = uncommented(comment).partition(": ")
        rows = [(f"`ashlar_{name}`", kind.lower(), prose(meaning)) for name, kind, meaning in ROW.findall(code)]
        blocks += [f"## {title}", prose(text), table(["metric", "kind", "meaning"], rows)]
        found += len(rows)
    if found != int(length):
        raise SystemExit(f"{SOURCE}: only {found} of {length} metrics were read")
    return blocks
