"""Checks untyped fields in Pydantic models: `Any`, bare containers such as `list`, and extra
fields.

Pydantic encodes any value in such a field but decodes it as plain JSON, so a tuple turns into a
list and an enum into a number.
"""

import dataclasses
import functools
import typing
from collections import deque
from collections.abc import Iterator
from typing import Any, Literal, TypeVar

from . import jsontext
from .errors import UnfitError
from .jsontext import member

_UNTYPED = (Any, object, list, dict, tuple, set, frozenset, deque)


def check(before: Any, after: Any, untyped: bool = False, inside: bool = False) -> None:
    """Compares a value with its decoded copy. Raises `UnfitError` if the value of an untyped field
    has changed its type. `untyped` is true within such a field, and `inside` within a Pydantic
    model.
    """
    kind: Any = type(before)
    if kind != type(after):  # noqa: E721, with `is`, mypy would narrow the type of `kind`
        if untyped:
            jsontext.check(before)
        return
    steps: Any = ()
    if isinstance(before, dict):
        steps = ((member(name), item, after.get(name), untyped) for name, item in before.items())
    elif isinstance(before, (list, tuple, deque)):
        pairs = enumerate(zip(before, after, strict=False))
        steps = ((f"[{at}]", one, other, untyped) for at, (one, other) in pairs)
    elif _is_record(kind):
        inside = inside or _is_model(kind)
        steps = [
            (f".{name}", getattr(before, name, None), getattr(after, name, None), loose)
            for name, loose in _fields_to_check(kind, inside).items()
        ]
        extra, kept = (getattr(one, "model_extra", None) or {} for one in (before, after))
        steps += [(member(name), item, kept.get(name), True) for name, item in extra.items()]
    for step, one, other, loose in steps:
        try:
            check(one, other, loose, inside)
        except UnfitError as error:
            error.within(step)
            raise


def holds(kind: Any) -> bool:
    """Returns whether values of this type may contain untyped Pydantic fields."""
    return _has_untyped(kind, False, set())


@functools.lru_cache(4096)
def _fields_to_check(record: Any, inside: bool) -> dict[str, bool]:
    """Returns the fields of a record that need checking, and whether each is itself untyped."""
    return {
        name: inside and any(map(_is_untyped, _parts(hint)))
        for name, hint in _hints(record).items()
        if _has_untyped(hint, inside, set())
    }


def _has_untyped(kind: Any, inside: bool, seen: set[Any]) -> bool:
    for part in _parts(kind):
        if inside and _is_untyped(part):
            return True
        if not _is_record(part) or (part, inside) in seen:
            continue
        seen.add((part, inside))
        is_in_model = inside or _is_model(part)
        if getattr(part, "model_config", {}).get("extra") == "allow":
            return True
        if any(_has_untyped(hint, is_in_model, seen) for hint in _hints(part).values()):
            return True
    return False


def _parts(kind: Any) -> Iterator[Any]:
    """Yields a type and, recursively, its type arguments."""
    yield kind
    origin, args = typing.get_origin(kind), typing.get_args(kind)
    if origin is not Literal:
        for one in args[:1] if origin is typing.Annotated else args:
            yield from _parts(one)


def _is_untyped(kind: Any) -> bool:
    return isinstance(kind, TypeVar) or any(kind is one for one in _UNTYPED)


def _is_model(kind: Any) -> bool:
    return isinstance(getattr(kind, "model_fields", None), dict)


def _is_record(kind: Any) -> bool:
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or _is_model(kind))


def _hints(record: Any) -> dict[str, Any]:
    if _is_model(record):
        fields: dict[str, Any] = record.model_fields
        return {name: one.annotation for name, one in fields.items()}
    hints = typing.get_type_hints(record, include_extras=True)
    return {one.name: hints[one.name] for one in dataclasses.fields(record)}
