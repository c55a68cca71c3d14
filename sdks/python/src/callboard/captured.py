"""Describes the data that the body of a step captures, which a replay compares."""

import contextlib
import dataclasses
import enum
import functools
import hashlib
import itertools
from collections.abc import Callable, Iterable
from datetime import date, timedelta
from decimal import Decimal
from pathlib import PurePath
from types import CellType, FunctionType, MethodType
from typing import Any
from uuid import UUID

from .ownobjects import OwnObjects

#: These limits bound the work for each step.
_ITEMS_MAX = 32
_DEPTH_MAX = 5
_VALUES_MAX = 256
_SCALARS = (str, bytes, int, float, Decimal, UUID, date, timedelta, PurePath)


#: The names of the function's own cells, and the ids of the objects that outlive an execution.
Ownership = tuple[set[str], set[int]]


def describe(
    step: str, body: object, find_ownership: Callable[[], Ownership], own_objects: OwnObjects
) -> str:
    """Returns the value for `StepOperation.captured`, which is empty without such values."""
    try:
        return _describe(step, body, functools.cache(find_ownership), own_objects)
    except Exception:  # Reading an attribute can run the application's code.
        return ""


def _describe(
    step: str, body: object, ownership: Callable[[], Ownership], own_objects: OwnObjects
) -> str:
    variables = variables_of(body)
    cells = cells_of(body)
    receiver = _receiver(body)
    layouts: list[list[str]] = []

    def is_own(name: object, value: object) -> bool:
        own_cells, shared = ownership()
        return (name in own_cells or name not in cells) and id(value) not in shared

    def text(name: object) -> _Text:
        return _Text(functools.partial(is_own, name), own_objects, layouts)

    values = [text(name).of(value, _DEPTH_MAX) for name, value in variables.items()]
    if receiver_text := text(None).of_object(receiver, _DEPTH_MAX):
        values.append(receiver_text)
    # A deploy can shift numbered steps, so that a name gets another function.
    if any(map(str.isdigit, step)) and (function := getattr(body, "__name__", "")).isidentifier():
        values.append(function)
    # A deploy that adds a variable or a field must not count as a change of the values.
    shape = [(name, field_names(value)) for name, value in variables.items()]
    return f"{_digest([*shape, *layouts])}:{_digest(values)}" if any(values) else ""


def _receiver(body: object) -> object:
    """Returns the object of a bound method, or else the body, which may be a callable object."""
    if isinstance(body, functools.partial):
        return _receiver(body.func)
    return body.__self__ if isinstance(body, MethodType) else body


def is_own_function(body: Any) -> bool:
    """The adapters of this package capture generated ids, and restore what their steps change."""
    return isinstance(body, FunctionType) and not str(body.__module__).startswith(f"{__package__}.")


def cells_of(body: Any) -> dict[str, CellType]:
    """Returns the variables that a function of the application captures, by name."""
    if not is_own_function(body):
        return {}
    return dict(zip(body.__code__.co_freevars, body.__closure__ or (), strict=True))


def variables_of(body: Any) -> dict[Any, object]:
    """Returns the values that a function of the application captures, or that a partial holds."""
    if isinstance(body, functools.partial):
        return {**dict(enumerate(body.args)), **body.keywords}
    if not is_own_function(body):
        return {}
    variables: dict[Any, object] = dict(enumerate(body.__defaults__ or ()))
    for name, cell in cells_of(body).items():
        with contextlib.suppress(ValueError):  # The function assigns the variable later.
            variables[name] = cell.cell_contents
    return variables


class _Text:
    """Describes one variable. It leaves out the mutable objects that other runs may share."""

    def __init__(
        self, is_own: Callable[[object], bool], own_objects: OwnObjects, layouts: list[list[str]]
    ) -> None:
        self._is_own = is_own
        self._own_objects = own_objects
        #: Receives the attribute names of each described object, which belong to the shape.
        self._layouts = layouts
        self._values_left = _VALUES_MAX

    def of(self, value: Any, depth: int, is_in_object: bool = False) -> str:
        self._values_left -= 1
        if isinstance(value, enum.Enum):
            return str(value.name)
        if isinstance(value, int):  # A huge number has no decimal text.
            return hex(value)
        if isinstance(value, _SCALARS):
            return f"={value!s}"
        if depth <= 0 or self._values_left <= 0:
            return ""
        # An object often holds a service, which can also be a dataclass.
        is_container = isinstance(value, (tuple, list, dict))
        if not is_container and (is_in_object or not field_names(value)):
            return self.of_object(_receiver(value), depth)
        parts = _parts(value)
        if parts is None or not (_is_immutable(value) or self._is_own(value)):
            return ""
        return ",".join(self.of(part, depth - 1, is_in_object) for part in parts)

    def of_object(self, value: object, depth: int) -> str:
        """Describes an instance of the application's class, if the function has created it."""
        if not (data := self._own_objects.data_of(value)):
            return ""
        names = sorted(data)[:_ITEMS_MAX]
        self._layouts.append(names)
        return f"({','.join(self.of(data[name], depth - 1, True) for name in names)})"


def _parts(value: Any) -> list[object] | None:
    """Returns None for an object that is not data."""
    parts: Iterable[object]
    if isinstance(value, (tuple, list)):
        parts = value
    elif isinstance(value, dict):
        parts = itertools.chain.from_iterable(value.items())
    elif names := field_names(value):
        # Clients keep their connections and caches in private attributes.
        parts = (getattr(value, name, None) for name in names if not name.startswith("_"))
    else:
        return None
    try:
        return list(itertools.islice(parts, _ITEMS_MAX))
    except RuntimeError:  # The thread of a step has resized it.
        return None


def _is_immutable(value: Any) -> bool:
    is_record = dataclasses.is_dataclass(type(value))
    return bool(value.__dataclass_params__.frozen) if is_record else isinstance(value, tuple)


def field_names(value: object) -> list[str]:
    """Returns the fields of a dataclass, a Pydantic model or a named tuple."""
    kind = type(value)
    holders = ("__dataclass_fields__", "__pydantic_fields__")
    names = [name for holder in holders for name in getattr(kind, holder, ())]
    return [*names, *getattr(kind, "_fields", ())] if isinstance(value, tuple) else names


def _digest(parts: list[Any]) -> str:
    return hashlib.blake2b(ascii(parts).encode(), digest_size=8).hexdigest()
