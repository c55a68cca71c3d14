"""The named bounds of the server, with their values worked out."""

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

# By a word of the constant's name: the largest unit first.
UNITS = {
    "BYTES": [(1 << 20, "MiB"), (1 << 10, "KiB")],
    "MS": [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")],
}

INTRODUCTION = f"""
# Limits

These bounds are compiled in ([limits.rs](../../{PATH})).
Those with `DEFAULT` in their name count unless a type, an action or a call says otherwise.
What an operator can set is under
[Configuration](configuration.md#limits) and [quotas](../security.md#how-much-a-system-may-use).
"""


def evaluate(node: ast.expr, known: dict[str, int]) -> int:
    """Rust's arithmetic of whole numbers reads as Python's."""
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
            raise Fault(f"cannot work out {name} = {expression}") from error
        meaning = comment_above(code, constant.start(), name)
        rows.append((f"`{name}`", shown(name, known[name]), prose(meaning)))
    return document(INTRODUCTION, table(("name", "value", "meaning"), rows))
