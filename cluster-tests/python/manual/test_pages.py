"""The generated pages are current, and the hand-written ones stay short."""

import re

from harness import ROOT
from harness.processes import run

OPERATOR_PAGES = sorted((ROOT / "docs/operations").glob("*.md"))
WORDS_MAX = 41_000


def test_the_references_are_those_of_the_code(ashlar, folder):
    run(ROOT / "docs/generate", "--program", ashlar, "--out", folder)
    fresh, kept = ({page.name: page.read_text() for page in at.iterdir()} for at in (folder, ROOT / "docs/reference"))
    stale = sorted(name for name in fresh | kept if fresh.get(name) != kept.get(name))
    assert not stale, "docs/reference is out of date: run `cargo build -p ashlar && docs/generate`"


def test_the_operator_pages_stay_within_their_length():
    words = sum(len(page.read_text().split()) for page in OPERATOR_PAGES)
    assert words <= WORDS_MAX, "shorten a page to make room: `wc -w docs/operations/*.md` shows their lengths"


def test_only_the_page_on_upgrades_mentions_feature_levels():
    pages = [page.name for page in OPERATOR_PAGES if re.search(r"feature\s+level", page.read_text(), re.IGNORECASE)]
    assert pages == ["upgrade.md"]
