"""The commands, from the program's `--help`."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from generator.markdown import prose, table

# The options of most commands, which the page describes once. `status` has all of them.
COMMON = ("--admin", "--endpoint", "--json")
# A line of a list: a command, argument or option, and its text or the beginning of it.
ENTRY = re.compile(r"(?:  |      (?=--))(\S.*?)(?:  +(.*))?")


@dataclass(frozen=True)
class Help:
    about: str
    usage: str
    # The names and texts under each heading.
    lists: dict[str, dict[str, str]]
    # What follows the lists.
    after: list[str]


def read_help(program: Path, words: list[str]) -> Help:
    text = subprocess.check_output(["ashlar", *words, "--help"], executable=program, env={}, text=True)
    about, _, rest = text.partition("Usage: ")
    usage, *sections = re.split(r"\n\n(?=\S)", rest.rstrip())
    lists: dict[str, dict[str, str]] = {}
    after = []
    for section in sections:
        heading, *lines = section.splitlines()
        if not (heading.endswith(":") and lines and lines[0].startswith("  ")) or heading.startswith("Example"):
            after.append(section)
            continue
        entries = lists[heading.removesuffix(":")] = {}
        name = ""
        # The paragraphs of a text, and the items of a list in it, become the sentences of one cell.
        body = re.sub(r"(?<![.:])\n *\n(?= {10}\S)", ".\n", "\n".join(lines))
        body = re.sub(r"\n {10}- (\S+):", r"\n          `\1`:", re.sub(r"(?<!:)\n(?= {10}- )", ".\n", body))
        for line in filter(str.strip, body.splitlines()):
            if entry := ENTRY.fullmatch(line):
                name = entry[1]
                entries[name] = entry[2] or ""
            else:
                entries[name] = " ".join(f"{entries[name]} {line}".split())
        entries.pop("help", None)
        entries.pop("-h, --help", None)
    return Help(about.strip(), re.sub(r"\n +", "\n", usage), lists, after)


def command_blocks(program: Path, words: list[str], common: dict[str, str]) -> Iterator[str]:
    """The section of a command, and those of its subcommands."""
    found = read_help(program, words)
    yield f"{'###' if len(words) > 1 else '##'} {' '.join(['ashlar', *words])}"
    yield from (prose(" ".join(paragraph.split())) for paragraph in found.about.split("\n\n"))
    yield f"```text\n{found.usage}\n```"
    subcommands, options, also = [], [], []
    for heading, entries in found.lists.items():
        rows = []
        for name, text in entries.items():
            if common.get(name) == text:
                also.append(f"`{name.split()[0]}`")
            elif name[0] in "-<[":
                options.append((f"`{name}`", prose(text)))
            else:
                rows.append((f"[`{name}`](#{'-'.join(['ashlar', *words, name])})", prose(text)))
                subcommands.append(name)
        yield table([heading.lower(), "purpose"], rows)
    yield table(["argument or option", "meaning"], options)
    yield f"[Common options](#common-options): {', '.join(also)}." if also else ""
    yield from (f"```text\n{section}\n```" for section in found.after)
    for name in subcommands:
        yield from command_blocks(program, [*words, name], common)


def page(program: Path) -> list[str]:
    lists = read_help(program, ["status"]).lists.values()
    common = {name: text for entries in lists for name, text in entries.items() if name.split()[0] in COMMON}
    return [
        "# Command reference",
        "This is the text of `--help`. [Configuration](../operations/configuration.md#the-command-line) explains how a "
        "command finds its node.",
        "## Common options",
        table(["option", "meaning"], [(f"`{name}`", prose(text)) for name, text in common.items()]),
        *command_blocks(program, [], common),
    ]
