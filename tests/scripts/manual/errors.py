"""Generates the error reference from the server's list of error kinds."""

import re

from .markdown import document, prose, table
from .sources import Fault, Sources, comment_above

PATH = "server/types/src/error.rs"

# google.rpc.Code, by number.
CODES = """OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS
PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED
INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED"""

RETRIES = {"Never": "never", "Safe": "safe", "SameId": "same id"}

INTRODUCTION = """
# Errors

An error has a gRPC code, a stable reason to match on, a message for people, and a rule for retries.
An error that an action declares has the code and the reason that the action chose.
[Your own API](../api.md#errors) shows the HTTP format, and
[Troubleshooting](../troubleshooting.md) explains what to do.
"""


def page(sources: Sources) -> str:
    code = sources.read(PATH)
    retries = []
    for variant, word in RETRIES.items():
        meaning = comment_above(code, code.index(f"    {variant},\n"), f"Retry::{variant}")
        retries.append((word, prose(meaning)))
    kinds = code.split("\nkinds! {")[1].split("\n}")[0]
    rows = []
    for line in re.finditer(r"^ +[^/# ].*$", kinds, re.MULTILINE):
        kind = re.fullmatch(r' +\w+ = "(\w+)", (\d+), (\w+);', line[0])
        if not kind or kind[3] not in RETRIES:
            raise Fault(f"{PATH}: cannot read `{line[0].strip()}`")
        meaning = comment_above(kinds, line.start(), kind[1])
        rows.append((f"`{kind[1]}`", CODES.split()[int(kind[2])], RETRIES[kind[3]], prose(meaning)))
    return document(
        INTRODUCTION,
        table(("retry", "meaning"), retries),
        "## Reasons",
        table(("reason", "gRPC code", "retry", "meaning"), sorted(rows)),
    )
