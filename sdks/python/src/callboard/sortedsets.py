"""Gives the sets that a workflow function receives the same order in every process."""

import dataclasses
import enum
from collections import deque
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from numbers import Number
from typing import Any, TypeVar
from uuid import UUID

_JSON_SCALARS = frozenset({str, int, float, bool, type(None)})
_COMBINING_METHODS = (
    *("copy", "union", "intersection", "difference", "symmetric_difference"),
    *(f"__{side}{name}__" for name in ("or", "and", "sub", "xor") for side in ("", "r")),
)

_S = TypeVar("_S", bound=type)


def _keeps_order(kind: _S) -> _S:
    """Makes the copies and combinations of a set instances of its class."""

    def wrap(name: str) -> Callable[..., Any]:
        def method(self: Any, *others: Any) -> Any:
            result = getattr(kind.__mro__[1], name)(self, *others)
            return result if result is NotImplemented else kind(result)

        return method

    for name in _COMBINING_METHODS:
        setattr(kind, name, wrap(name))
    return kind


@_keeps_order
class _SortedSet(set[Any]):
    #: The next items to pop, last first. Sorting them for each pop would take quadratic time.
    _to_pop: list[Any] | None = None

    def pop(self) -> Any:
        while self:
            self._to_pop = self._to_pop or list(self)[::-1]
            if (item := self._to_pop.pop()) in self:
                self.remove(item)
                return item
        return super().pop()

    def __iter__(self) -> Iterator[Any]:
        return iter(sorted(super().__iter__(), key=repr))

    def __repr__(self) -> str:
        return f"{{{', '.join(map(repr, self))}}}" if self else "set()"


@_keeps_order
class _SortedFrozenSet(frozenset[Any]):
    def __iter__(self) -> Iterator[Any]:
        return iter(sorted(super().__iter__(), key=repr))

    def __repr__(self) -> str:
        return f"frozenset({{{', '.join(map(repr, self))}}})"


def with_stable_order(decoded: Any) -> Any:
    """Replaces the sets at any depth of a value that was just decoded. It changes the value."""
    return _replace_sets(decoded, {})


def _replace_sets(value: Any, seen: dict[int, object]) -> Any:
    kind = type(value)
    if kind in _JSON_SCALARS or id(value) in seen:
        return value
    if kind in (set, frozenset):
        # Stored runs depend on the order that such a set already has.
        if all(map(_has_stable_hash, value)):
            return value
        items = [_replace_sets(item, seen) for item in value]
        return _SortedSet(items) if kind is set else _SortedFrozenSet(items)
    if kind is tuple or (isinstance(value, tuple) and hasattr(kind, "_fields")):
        return tuple.__new__(kind, [_replace_sets(item, seen) for item in value])
    if kind is frozendict:
        return frozendict({key: _replace_sets(item, seen) for key, item in value.items()})
    # A constructor may have linked a record to its parent.
    seen[id(value)] = value
    if isinstance(value, (list, deque, dict)):
        for key, item in list(value.items() if isinstance(value, dict) else enumerate(value)):
            if (replaced := _replace_sets(item, seen)) is not item:
                value[key] = replaced
        return value
    for name, item in _fields(value).items():
        if (replaced := _replace_sets(item, seen)) is not item:
            object.__setattr__(value, name, replaced)
    return value


def _fields(value: Any) -> dict[str, Any]:
    """Returns the fields of a dataclass or a Pydantic model, and none for other values."""
    if dataclasses.is_dataclass(type(value)) and not isinstance(value, enum.Enum):
        names = [field.name for field in dataclasses.fields(value)]
    else:
        names = getattr(type(value), "model_fields", [])
    return {name: getattr(value, name, None) for name in names}


def _has_stable_hash(value: Any) -> bool:
    if isinstance(value, (tuple, frozenset)):
        return all(map(_has_stable_hash, value))
    if isinstance(value, datetime):
        return value.tzinfo is not None
    kind: Any = type(value)
    if (fields := _fields(value)) and kind.__hash__ is not object.__hash__:
        return all(map(_has_stable_hash, fields.values()))
    return isinstance(value, (Number, UUID, timedelta))
