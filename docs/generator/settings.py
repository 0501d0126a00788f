"""The keys of node.toml, from the structs that parse it, and the cluster settings, from a running store."""

import json
import re
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from generator import ROOT
from generator.markdown import prose, sentence, uncommented

NODE_SOURCES = ["member/src/config.rs", "member/src/config/*.rs", "member/src/sizing.rs", "outbound/src/settings.rs"]
CLUSTER_SOURCE = ROOT / "member/src/cluster/settings/table.rs"

# What a Rust type is in TOML.
VALUES = {
    "bool": "boolean",
    "String": "string",
    "PathBuf": "path",
    "Listen": "address",
    "Size": "size",
    "Hosts": "hosts",
    "Threads": "number",
    "Large": "number",
    "Count<65_535>": "number",
    "FileFormat": '`"json"` or `"common"`',
    "ProxySource": '`"x-forwarded-for"`, `"forwarded"` or `"proxy-protocol"`',
}

INTRODUCTION = """\
[Configuration](../operations/configuration.md) has an example, and explains how to check and change settings.

| value | written as |
|---|---|
| address | `"IP:PORT"`. `":9000"` listens on all IPv4 addresses, `"localhost:9000"` on 127.0.0.1 |
| size | bytes, or a string with a unit: `1073741824`, `"512 MiB"`, `"1.5 TiB"`, `"10GB"`. `KB` to `PB` are powers \
of 1000; `KiB` to `PiB` and `K` to `P` are powers of 1024 |
| hosts | a list of names with their subdomains, addresses, networks or `"*"`: `["example.net", "10.0.0.0/8"]` |
| duration | a number and a unit: `30s`, `90 min`, `2 hours`, `1d`, `1h 30min`, `1.5h` |"""


@dataclass(frozen=True)
class Key:
    name: str
    # Without its module, `Option` and `Vec`.
    rust_type: str
    is_list: bool
    is_required: bool
    comment: str


def structs() -> dict[str, list[Key]]:
    """The structs that refuse unknown keys, which are the tables of the file."""
    source = "".join(path.read_text() for pattern in NODE_SOURCES for path in sorted(ROOT.glob(pattern)))
    found: dict[str, list[Key]] = {}
    struct = r"#\[serde\((default, )?deny_unknown_fields\)\]\n\S* ?struct (\w+) \{\n(.*?)\n\}"
    field = r"(?m)((?:^ *///.*\n)*)((?:^ *#.*\n)*)^ *(?:pub\S* )?(\w+): (?:(Option|Vec)<(.*)>|(.*)),$"
    for defaults, name, body in re.findall(struct, source, re.DOTALL):
        found[name] = []
        for comment, attributes, key, wrapper, inner, plain in re.findall(field, body):
            if not comment:
                raise SystemExit(f"{name}.{key} is a key of node.toml, and needs a doc comment")
            is_required = not (defaults or "default" in attributes or wrapper == "Option")
            rust_type = (inner or plain).rpartition("::")[2]
            found[name].append(Key(key, rust_type, wrapper == "Vec", is_required, uncommented(comment)))
    return found


def key_blocks(key: Key, prefix: str, tables: dict[str, list[Key]]) -> Iterator[str]:
    """The section of a key, and those of the keys inside it. With a heading of its own, the book's search finds it."""
    meaning, _, default = key.comment.partition(" Default: ")
    usual = "`false`." if key.rust_type == "bool" else "none."
    value = "table" if key.rust_type in tables else VALUES[key.rust_type]
    value = f"list of {value}s" if key.is_list else value
    yield f"### {prefix}{key.name}"
    yield f"Value: {value}. " + ("Required." if key.is_required else f"Default: {prose(default) or usual}")
    yield prose(meaning)
    for inner in tables.get(key.rust_type, []):
        yield from key_blocks(inner, f"{prefix}{key.name}.", tables)


def node_blocks() -> Iterator[str]:
    tables = structs()
    sections = [key for key in tables["File"] if key.rust_type in tables and not key.is_list]
    yield "## Keys of node.toml"
    for key in tables["File"]:
        if key not in sections:
            yield from key_blocks(key, "", tables)
    for section in sorted(sections, key=lambda key: key.name):
        yield from (f"## The table `{section.name}`", prose(section.comment))
        for key in tables[section.rust_type]:
            yield from key_blocks(key, f"{section.name}.", tables)


def cluster_settings(program: Path) -> list[dict[str, str]]:
    """The reply of `ashlar cluster settings` on a new store."""
    with tempfile.TemporaryDirectory(prefix="ashlar-") as folder:
        start = [str(program), "dev", "--listen", "127.0.0.1:0"]
        with subprocess.Popen(start, cwd=folder, env={}, stdout=subprocess.PIPE, text=True) as store:
            try:
                if not any(line.startswith("Ashlar is up") for line in store.stdout or []):
                    raise SystemExit("`ashlar dev` did not start")
                reply = subprocess.check_output([program, "cluster", "settings", "--json"], cwd=folder, env={})
            finally:
                store.kill()
    return list(json.loads(reply)["settings"])


def cluster_blocks(program: Path) -> Iterator[str]:
    comments = re.findall(r"(?m)^    // `([\w-]+)`:(.*(?:\n    //.*)*)", CLUSTER_SOURCE.read_text())
    notes = {key: uncommented(note) for key, note in comments}
    yield "## Cluster settings"
    yield "Change these with `ashlar cluster set KEY VALUE`."
    yield "Each `class.NAME` is a [storage class](../operations/storage-classes.md)."
    for setting in sorted(cluster_settings(program), key=lambda setting: setting["key"]):
        key = setting["key"]
        default = "chosen at bootstrap" if key in ("class.STANDARD", "failure-domain") else f"`{setting['default']}`"
        yield from (f"### {key}", f"Default: {default}.")
        yield prose(f"{sentence(setting['meaning'])} {notes.pop(key, '')}".strip())
    if notes:
        raise SystemExit(f"{CLUSTER_SOURCE} has comments for unknown settings: {', '.join(notes)}")


def page(program: Path) -> list[str]:
    return ["# Settings reference", INTRODUCTION, *node_blocks(), *cluster_blocks(program)]
