"""The built book is complete, and works without the repository."""

import re
from html.parser import HTMLParser
from urllib.parse import unquote, urlsplit

from harness import ROOT
from harness.processes import run
from harness.tools import tool

DOCS = ROOT / "docs"


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.links, self.anchors = set(), set()
        self.feed(path.read_text())

    def handle_starttag(self, tag, attrs):
        self.links |= {value for name, value in attrs if name in ("href", "src") and tag != "base"}
        self.anchors |= {value for name, value in attrs if name == "id"}


def broken_links(book):
    pages = {path: Page(path) for path in book.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        for link in (urlsplit(link) for link in sorted(page.links)):
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            has_anchor = not link.fragment or target in pages and unquote(link.fragment) in pages[target].anchors
            if not link.scheme and not (target.is_file() and target.is_relative_to(book) and has_anchor):
                broken.append(f"{path.relative_to(book)}: {link.geturl()}")
    return broken


def test_the_summary_lists_every_page_once():
    listed = re.findall(r"\]\((?!\.\./)(.*)\)", (DOCS / "SUMMARY.md").read_text())
    pages = [str(path.relative_to(DOCS)) for path in DOCS.rglob("*.md")]
    assert sorted([*listed, "SUMMARY.md"]) == sorted(pages)


def test_the_book_has_no_broken_link_or_anchor(folder):
    tool("mdbook")
    built = run(DOCS / "build", "--out", folder)
    # Such as for `<NAME>` outside backticks, which a browser would not show.
    assert "WARN" not in built.stderr
    assert (folder / "operations/tutorial.html").is_file()
    assert broken_links(folder.resolve()) == []


def test_broken_links_are_found(folder):
    book = folder.resolve() / "book"
    book.mkdir()
    (folder / "outside.txt").touch()
    links = ["#here", "#there", "../outside.txt", "a.html#here", "gone.html", "https://example.net/"]
    (book / "a.html").write_text('<h1 id="here">' + "".join(f'<a href="{link}">' for link in links))
    assert broken_links(book) == ["a.html: #there", "a.html: ../outside.txt", "a.html: gone.html"]


def test_a_build_does_not_empty_a_folder_with_other_files(folder):
    (folder / "notes").touch()
    refused = run(DOCS / "build", "--out", folder, check=False)
    assert (refused.returncode, [path.name for path in folder.iterdir()]) == (2, ["notes"])
