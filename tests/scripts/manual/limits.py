"""Generates the limits reference by evaluating the server's limit constants."""

import ast
import operator
import re
from collections.abc import Callable

from .markdown import document, prose, table
from .sources import Fault, Sources, comment_above

PATH = "server/types/src/limits.rs"

OPERATORS: dict[type[ast.operator], Callable[[int, int], int]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.floordiv,
    ast.LShift: operator.lshift,
}

# Units, largest first, keyed by a word in the constant's name.
UNITS = {
    "BYTES": [(1 << 20, "MiB"), (1 << 10, "KiB")],
    "MS": [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")],
}

INTRODUCTION = f"""
# Limits

These limits are compiled in ([limits.rs](../../{PATH})).
A type, an action or a call can override the values that have `DEFAULT` in their name.
For the limits that an operator can set, see
[Configuration](configuration.md#limits) and [quotas](../security/quotas.md).
"""


def evaluate(node: ast.expr, known: dict[str, int]) -> int:
    """Evaluates a Rust integer expression that was parsed as Python."""
    match node:
        case ast.Constant(value=int(number)):
            return number
        case ast.Name(id=name) if name in known:
            return known[name]
        case ast.BinOp(left, op, right) if type(op) in OPERATORS:
            return OPERATORS[type(op)](evaluate(left, known), evaluate(right, known))
    raise ValueError(ast.unparse(node))


def shown(name: str, value: int) -> str:
    for word in name.split("_"):
        for size, unit in UNITS.get(word, []):
            if value >= size and value % size == 0:
                return f"{value:,} ({value // size:,} {unit})"
    return f"{value:,}"


def page(sources: Sources) -> str:
    code = sources.read(PATH)
    known: dict[str, int] = {}
    rows = []
    for constant in re.finditer(r"^pub const (\w+): [^=]+=\s*([^;]+);", code, re.MULTILINE):
        name, expression = constant.groups()
        try:
            uncast = re.sub(r" as \w+", "", expression)
            known[name] = evaluate(ast.parse(f"({uncast})", mode="eval").body, known)
        except (SyntaxError, ValueError) as error:
            raise Fault(f"cannot evaluate {name} = {expression}") from error
        meaning = comment_above(code, constant.start(), name)
        rows.append((f"`{name}`", shown(name, known[name]), prose(meaning)))
    return document(INTRODUCTION, table(("name", "value", "meaning"), rows))
