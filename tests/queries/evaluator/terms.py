"""Columns and conditions. Each has its text, and computes its value for a group of actors.

An actor is its state, with `_key`, `_created` and `_updated` as further fields. A row that is not
grouped is a group of one actor.
"""

import operator
import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from decimal import Context, Decimal
from typing import Any

from evaluator import words
from evaluator.values import as_decimal, as_nocase, as_timestamp, bucket, rank

Actor = dict[str, Any]
Group = list[Actor]
# The types that every set of indexes in schema.py declares, and those of the built-in fields.
TYPES = {
    "email": as_nocase,
    "cost": as_decimal,
    "due": as_timestamp,
    "_created": as_timestamp,
    "_updated": as_timestamp,
}
OPERATORS = {
    "=": operator.eq,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
AVERAGE = Context(prec=15)


def stored(value: Any, path: str) -> list[Any]:
    """Returns the one value at a path, or each element's value if the path has a list."""
    found = [value]
    for name in re.findall(r"\[]|\w+", path):
        if name == "[]":
            found = [it for each in found if isinstance(each, list) for it in each]
        else:
            found = [each.get(name) if isinstance(each, dict) else None for each in found]
    return found


class Term:
    sql: str

    def values(self, group: Group) -> list[Any]:
        raise NotImplementedError

    def convert(self, value: Any) -> Any:
        """Converts a stored value, a literal, or a value of the node's reply to the term's type."""
        return value


@dataclass
class Field(Term):
    sql: str

    def values(self, group: Group) -> list[Any]:
        return [self.convert(value) for value in stored(group[0], self.sql)]

    def convert(self, value: Any) -> Any:
        return TYPES[self.sql](value) if self.sql in TYPES else value


class Bucket(Term):
    def __init__(self, unit: str, path: str, zone: str | None) -> None:
        self.sql = f"DATE_TRUNC('{unit}', {path}" + (f", '{zone}')" if zone else ")")
        self.unit = unit
        self.field = Field(path)
        self.zone = zone or "UTC"

    def values(self, group: Group) -> list[Any]:
        return [time and bucket(self.unit, time, self.zone) for time in self.field.values(group)]

    def convert(self, value: Any) -> Any:
        return value and datetime.fromisoformat(value)


class Aggregate(Term):
    def __init__(self, function: str, path: str = "*") -> None:
        self.sql = f"COUNT(DISTINCT {path})" if function == "DISTINCT" else f"{function}({path})"
        self.function = function
        self.field = Field("_key" if path == "*" else path)

    def values(self, group: Group) -> list[Any]:
        found = [it for actor in group for it in self.field.values([actor]) if it is not None]
        if self.function == "COUNT":
            return [len(found)]
        if self.function == "DISTINCT":
            return [len(set(map(rank, found)))]
        if not found:
            return [None]
        if self.function in ("MIN", "MAX"):
            return [(min if self.function == "MIN" else max)(found, key=rank)]
        total = sum(Decimal(str(it)) for it in found)
        return [total if self.function == "SUM" else AVERAGE.divide(total, len(found))]

    def convert(self, value: Any) -> Any:
        return self.field.convert(value) if self.function in ("MIN", "MAX") else value


@dataclass
class Value:
    """A literal, a parameter, or an expression that depends on `:now`."""

    sql: str
    at: Callable[[datetime], Any]


@dataclass
class Condition:
    sql: str
    holds: Callable[[Group, datetime], bool]


def literal(value: str | float | bool) -> Value:
    sql = "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value).lower()
    return Value(sql, lambda _: value)


def is_related(term: Term, found: Any, symbol: str, wanted: Any) -> bool:
    left = rank(found)
    right = rank(term.convert(wanted))
    return left[0] == right[0] and OPERATORS[symbol](left, right)


def for_any(sql: str, term: Term, test: Callable[[Any, datetime], bool]) -> Condition:
    return Condition(sql, lambda group, now: any(test(it, now) for it in term.values(group)))


def compare(term: Term, symbol: str, value: Value) -> Condition:
    sql = f"{term.sql} {symbol} {value.sql}"
    if symbol == "!=":
        return Condition(sql, negation(compare(term, "=", value)).holds)
    return for_any(sql, term, lambda it, now: is_related(term, it, symbol, value.at(now)))


def one_of(term: Term, values: list[Value]) -> Condition:
    sql = f"{term.sql} IN ({', '.join(value.sql for value in values)})"
    return Condition(sql, either(*(compare(term, "=", value) for value in values)).holds)


def between(term: Term, low: Value, high: Value) -> Condition:
    def is_inside(it: Any, now: datetime) -> bool:
        return is_related(term, it, ">=", low.at(now)) and is_related(term, it, "<=", high.at(now))

    return for_any(f"{term.sql} BETWEEN {low.sql} AND {high.sql}", term, is_inside)


def is_null(term: Term) -> Condition:
    return Condition(f"{term.sql} IS NULL", lambda group, _: None in (term.values(group) or [None]))


def like(term: Term, pattern: str) -> Condition:
    wildcards = {"%": ".*", "_": "."}
    expression = "".join(wildcards.get(it, re.escape(it)) for it in term.convert(pattern))
    return for_any(
        f"{term.sql} LIKE {literal(pattern).sql}",
        term,
        lambda it, _: isinstance(it, str) and bool(re.fullmatch(expression, it, re.DOTALL)),
    )


def starts_with(term: Term, prefix: str) -> Condition:
    return for_any(
        f"{term.sql} STARTS WITH {literal(prefix).sql}",
        term,
        lambda it, _: isinstance(it, str) and it.startswith(term.convert(prefix)),
    )


def search(paths: list[str], text: Value) -> Condition:
    def holds(group: Group, now: datetime) -> bool:
        return words.matches(text.at(now), [it for path in paths for it in stored(group[0], path)])

    return Condition(f"SEARCH({', '.join(paths)}, {text.sql})", holds)


def negation(part: Condition) -> Condition:
    return Condition(f"NOT ({part.sql})", lambda group, now: not part.holds(group, now))


def both(*parts: Condition) -> Condition:
    sql = " AND ".join(part.sql for part in parts)
    return Condition(sql, lambda group, now: all(part.holds(group, now) for part in parts))


def either(*parts: Condition) -> Condition:
    sql = " OR ".join(part.sql for part in parts)
    return Condition(f"({sql})", lambda group, now: any(part.holds(group, now) for part in parts))
