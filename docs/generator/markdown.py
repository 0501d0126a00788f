"""Comments and help texts as Markdown."""

import re
from collections.abc import Sequence

from generator import ROOT


def uncommented(comment: str) -> str:
    """The lines of a `//` or `///` comment as one."""
    return " ".join(re.sub(r"(?m)^ *///?", "", comment).split())


def sentence(text: str) -> str:
    return text[:1].upper() + text[1:].removesuffix(".") + "."


def page_link(path: re.Match[str]) -> str:
    title = (ROOT / "docs" / path[1]).read_text().partition("\n")[0].removeprefix("# ").partition(":")[0]
    return f"[{title}](../{path[1]})"


def prose(text: str) -> str:
    """Escapes what is outside backticks. The path of a page of the manual becomes a link to it."""
    pieces = re.split(r"(`[^`]*`)", text)
    pieces[::2] = [re.sub(r"[\\<*\[]|(?<!\w)_", r"\\\g<0>", piece) for piece in pieces[::2]]
    return re.sub(r"`?\bdocs/([\w/-]+\.md)`?", page_link, "".join(pieces))


def table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Empty without rows."""
    lines = [" | ".join(cell.replace("|", r"\|") for cell in row) for row in [columns, *rows]]
    head, *body = (f"| {line} |" for line in lines)
    return "\n".join([head, "|---" * len(columns) + "|", *body]) if rows else ""
