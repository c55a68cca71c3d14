"""Describes the immutable values that the body of a step captures, which a replay compares."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import functools
import hashlib
from datetime import date, timedelta
from decimal import Decimal
from types import CellType, FunctionType
from typing import Any
from uuid import UUID

#: These limits bound the work for each step.
_ITEMS_MAX = 32
_DEPTH_MAX = 3
_SCALARS = (str, bytes, int, float, Decimal, UUID, date, timedelta)


def describe(body: object) -> str:
    """Returns the value for `StepOperation.captured`, which is empty without such values."""
    variables = _variables(body)
    values = [_text(value, _DEPTH_MAX) for value in variables.values()]
    # A deploy that adds a variable or a field must not count as a change of the values.
    shape = [(name, _field_names(value)) for name, value in variables.items()]
    return f"{_digest(shape)}:{_digest(values)}" if any(values) else ""


def is_own_function(body: Any) -> bool:
    """The adapters of this package capture generated ids, and restore what their steps change."""
    return isinstance(body, FunctionType) and not str(body.__module__).startswith(f"{__package__}.")


def cells_of(body: Any) -> dict[str, CellType]:
    """Returns the variables that a function of the application captures, by name."""
    if not is_own_function(body):
        return {}
    return dict(zip(body.__code__.co_freevars, body.__closure__ or (), strict=True))


def _variables(body: Any) -> dict[Any, object]:
    if isinstance(body, functools.partial):
        return {**dict(enumerate(body.args)), **body.keywords}
    if not is_own_function(body):
        return {}
    variables: dict[Any, object] = dict(enumerate(body.__defaults__ or ()))
    for name, cell in cells_of(body).items():
        with contextlib.suppress(ValueError):  # The function assigns the variable later.
            variables[name] = cell.cell_contents
    return variables


def _text(value: Any, depth: int) -> str:
    """Returns an empty text for a mutable value, which other runs may share."""
    if isinstance(value, enum.Enum):
        return str(value.name)
    if isinstance(value, int):  # A huge number has no decimal text.
        return hex(value)
    if isinstance(value, _SCALARS):
        return f"={value!s}"
    if dataclasses.is_dataclass(type(value)) and value.__dataclass_params__.frozen:
        value = tuple(getattr(value, field.name, None) for field in dataclasses.fields(value))
    if depth == 0 or not isinstance(value, tuple):
        return ""
    return ",".join(_text(item, depth - 1) for item in value[:_ITEMS_MAX])


def _field_names(value: object) -> list[str]:
    kind = type(value)
    return [*getattr(kind, "__dataclass_fields__", ()), *getattr(kind, "_fields", ())]


def _digest(parts: list[Any]) -> str:
    return hashlib.blake2b(ascii(parts).encode(), digest_size=8).hexdigest()
