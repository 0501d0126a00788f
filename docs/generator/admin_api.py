"""The admin API, from the methods, rules and messages of admin.proto."""

import re
from collections import Counter
from dataclasses import dataclass

from generator import ROOT
from generator.markdown import prose, table, uncommented

SOURCE = ROOT / "proto/proto/admin.proto"
COMMENT = r"(?m)((?:^ *//.*\n)*)"
METHOD = re.compile(COMMENT + r"^  rpc (\w+)\((\w+)\) returns \((\w+)\) \{\s*option \(rule\) = \{([^}]*)\}")
MESSAGE = re.compile(COMMENT + r"^message (\w+) \{(\}|(?s:.*?)\n\})")
FIELD = re.compile(COMMENT + r"^  (optional |repeated )?(\w+|map<.*>) (\w+) = \d+;")

SCALARS = {"string": "string", "bool": "boolean", "double": "number", "float": "number"}
SCALARS |= dict.fromkeys(["int32", "int64", "sint32", "sint64", "uint32", "uint64"], "integer")
RIGHTS = {
    "POLICY": "Needs `admin:{}`.",
    "ROOT": "Only for root and the admin socket.",
    "SELF_SERVICE": "Needs `admin:{}`, but users may call it for themselves unless a policy denies it.",
}
OPTIONS = {
    "covered_by": "An Allow or Deny of `admin:{}` applies to it too.",
    "denied_with": "A Deny of `admin:{}` applies to it too.",
    "issues_keys": "Refused to sessions and expiring service accounts, except for a login without a policy.",
    "is_socket_only": "Works only on the admin socket.",
    "reveals_ca_key": "Works only on the admin socket until a replacement of the CA is confirmed.",
    "is_list": "Returns pages.",
}

INTRODUCTION = """\
Each method is `POST /-/admin/METHOD` on the S3 port of any node, signed like an S3 request, with JSON objects as
request and reply. [Users](../operations/users.md#remote-administration) has an example, the limits, and the permissions
that imply others.

- A request with an unknown field is refused. An omitted field is empty, 0, `false` or, if it is optional, absent.
- An error has a status of 400 or above and the body `{"code": ..., "message": ...}`.
- For a method that returns pages, set `limit`, and pass the reply's `next` as `after`. The last page has no `next`.
- Root and users of the admin socket may call every method."""


@dataclass(frozen=True)
class Message:
    comment: str
    # Comment, label, type and name.
    fields: list[tuple[str, str, str, str]]


def type_name(name: str) -> str:
    if name.startswith("map<"):
        return f"object of {type_name(name[:-1].split()[-1])}"
    return SCALARS.get(name) or f"[{name}](#type-{name.lower()})"


def fields(message: Message, column: str) -> list[str]:
    labels = {"": "", "optional ": "optional ", "repeated ": "list of "}
    rows = [
        (f"`{name}`", labels[label] + type_name(kind), prose(uncommented(comment)))
        for comment, label, kind, name in message.fields
    ]
    return [prose(message.comment), table([column, "type", "notes"], rows)]


def rule_text(method: str, rule: str) -> str:
    options = dict(re.findall(r'(\w+): "?(\w+)', rule))
    further = [text.format(options[option]) for option, text in OPTIONS.items() if option in options]
    return " ".join([RIGHTS[options["right"]].format(method), *further])


def page() -> list[str]:
    source = SOURCE.read_text()
    methods = sorted(METHOD.findall(source), key=lambda method: method[1].lower())
    messages = {name: Message(uncommented(text), FIELD.findall(body)) for text, name, body in MESSAGE.findall(source)}
    del messages["MethodRule"]
    read = len(methods) + sum(len(message.fields) for message in messages.values())
    if read != len(re.findall(r"(?m)^ +rpc |^ +\w.* = \d+", source.partition("\nservice ")[2])):
        raise SystemExit(f"{SOURCE} has a method or field in a form that {__file__} does not read")
    uses = Counter(name for _, _, request, reply, _ in methods for name in (request, reply))
    nested = {kind for message in messages.values() for _, _, kind, _ in message.fields}
    shared = sorted(name for name in messages if uses[name] > 1 or name in nested)

    blocks = ["# Admin API reference", INTRODUCTION, "## Methods"]
    for comment, name, request, reply, rule in methods:
        if not comment:
            raise SystemExit(f"{SOURCE}: the method {name} needs a comment")
        blocks += [f"### {name}", prose(uncommented(comment)), rule_text(name, rule)]
        for role, message in (("request", request), ("reply", reply)):
            link = [f"The {role} is {type_name(message)}."]
            blocks += link if message in shared else fields(messages[message], role)
    blocks.append("## Types")
    for name in shared:
        blocks += [f"### Type {name}", *fields(messages[name], "field")]
    return blocks
