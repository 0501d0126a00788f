"""The lists of tests, their expected failures, and the figures that the documents must give for them."""

import re
import tomllib

from harness import ROOT

LISTS = ROOT / "cluster-tests/conformance"
MANUAL, README = "docs/s3-compatibility.md", "README.md"


def listed(name):
    """The tests of the list `core` or `advanced`: pytest's id for each name."""
    return {line.partition("::")[2]: line for line in (LISTS / f"{name}.txt").read_text().split()}


def reasons(store):
    """The names of the tests that fail against a store, by reason."""
    stores = tomllib.loads((LISTS / "failures.toml").read_text())
    return stores["server"] | stores["acls"] if store == "acls" else stores[store]


def expected(store):
    return [name for names in reasons(store).values() for name in names]


def passed(failed):
    """The figures of both lists, such as `328 of 376`."""
    return [f"{len(tests.keys() - set(failed))} of {len(tests)}" for tests in map(listed, ("core", "advanced"))]


def published(page, store):
    """The figures in the table row of a page that names the store."""
    commands = {"server": "`ashlar server`", "acls": "`new-bucket-acls on`", "profile": "`ashlar dev --s3-profile conf"}
    command = commands[store]
    rows = [line for line in (ROOT / page).read_text().splitlines() if line.startswith("|") and command in line]
    return re.findall(r"\d+ of \d+", "\n".join(rows))


def table(heading):
    """The cells of each row of the manual's table that has this first line."""
    rows = (ROOT / MANUAL).read_text().split(f"\n{heading}\n")[1].partition("\n\n")[0].splitlines()[1:]
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in rows]
