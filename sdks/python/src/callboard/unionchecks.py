"""Detects records in an argument or a reply that would be decoded as the wrong class.

JSON has no class names. If `Book` and `Dvd` have the same fields, a `Dvd` that is passed as
`Book | Dvd` is decoded as a `Book`.
"""

import dataclasses
import typing
from typing import Any, Literal, Union

from .containerchecks import parts
from .errors import UnfitError
from .generics import aliased, field_types, is_alias
from .jsonconverters import shown
from .jsontext import member


def records_in_unions(kind: Any) -> frozenset[type[Any]]:
    """Returns the dataclasses and models that occur in a union, at any depth of a type."""
    records: set[type[Any]] = set()
    seen: list[tuple[Any, bool]] = []  # not all types are hashable

    def visit(hint: Any, in_union: bool) -> None:
        if (hint, in_union) in seen:
            return
        seen.append((hint, in_union))
        origin, args = typing.get_origin(hint), typing.get_args(hint)
        if origin is Union:
            in_union = in_union or sum(one is not type(None) for one in args) > 1
        if in_union and _is_record(origin or hint):
            records.add(origin or hint)
        for one in _inner_types(hint):
            visit(one, in_union)

    visit(kind, False)
    return frozenset(records)


def _inner_types(kind: Any) -> list[Any]:
    origin, args = typing.get_origin(kind), typing.get_args(kind)
    cls = origin or kind
    if is_alias(kind):
        return [aliased(kind)]
    if isinstance(getattr(cls, "model_fields", None), dict):
        return [one.annotation for one in cls.model_fields.values()]
    if _is_record(cls) or hasattr(cls, "__total__") or hasattr(cls, "_fields"):
        return list(field_types(kind).values())
    return [] if origin is Literal else list(args[:1] if origin is typing.Annotated else args)


def _is_record(kind: Any) -> bool:
    return isinstance(kind, type) and (
        dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields")
    )


def check(before: Any, after: Any, records: frozenset[type[Any]]) -> None:
    """Compares a value with its decoded copy. Raises `UnfitError` if an instance of a class in
    `records` was decoded as a different class in `records`.
    """
    kind = type(before)
    if kind in records and type(after) is not kind and type(after) in records:
        raise UnfitError(
            f"{shown(before)} would arrive as {type(after).__name__}; give the types a field that "
            "distinguishes them, such as kind: Literal[...]"
        )
    for name, one, other in parts(before, after):
        try:
            check(one, other, records)
        except UnfitError as error:
            error.within(f"[{name}]" if isinstance(name, int) else member(name))
            raise
