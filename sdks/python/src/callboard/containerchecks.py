"""Finds containers that would behave differently after a JSON round trip.

A container can lose its class, a deque its `maxlen`, and a defaultdict its factory. `==` ignores
all three, so comparing the values does not detect these losses.
"""

import dataclasses
import functools
from collections import defaultdict, deque
from collections.abc import Iterable
from typing import Any

from .errors import UnfitError
from .jsonconverters import CONVERTERS_MAX
from .jsontext import member

_SCALARS = frozenset({str, int, float, bool, type(None)})
_CONTAINERS = (dict, list, tuple, deque, set)


def check(before: Any, after: Any) -> None:
    """Compares a value (`before`) with its decoded copy (`after`). Raises `UnfitError` with the
    path of the first container that would behave differently.
    """
    kind = type(before)
    if kind is list or kind is dict:
        if _SCALARS.issuperset(map(type, before.values() if kind is dict else before)):
            return
    elif isinstance(before, _CONTAINERS):
        loss = _loss(before, after)
        if loss is not None:
            raise UnfitError(loss)
    for name, one, other in parts(before, after):
        if type(one) in _SCALARS:
            continue
        try:
            check(one, other)
        except UnfitError as error:
            error.within(f"[{name}]" if isinstance(name, int) else member(name))
            raise


def _loss(before: Any, after: Any) -> str | None:
    kind = type(before)
    if kind is not type(after) and kind not in _CONTAINERS:
        base = type(after).__name__
        return (
            f"a {kind.__name__} would be read back as a {base}; declare the field with its own "
            f"type, or store {base}(value)"
        )
    if isinstance(before, deque) and before.maxlen not in (None, getattr(after, "maxlen", None)):
        return (
            f"a deque would be read back without its maxlen of {before.maxlen}; use an unbounded "
            "deque and call popleft() when it is too long, or restore the maxlen in a validator"
        )
    if isinstance(before, defaultdict) and not _same_default(before, after):
        return (
            "a defaultdict would be read back without its default_factory; use the declared "
            "value type as the factory, as in defaultdict[str, int], or use dict.setdefault"
        )
    return None


def _same_default(before: defaultdict[Any, Any], after: Any) -> bool:
    own, read = before.default_factory, getattr(after, "default_factory", None)
    if own is None or own is read:
        return True
    if read is None:
        return False
    # Lambdas cannot be compared, so compare their results.
    one, other = own(), read()
    return bool(one == other) and (not isinstance(one, _CONTAINERS) or _loss(one, other) is None)


def parts(before: Any, after: Any) -> Iterable[tuple[Any, Any, Any]]:
    """Returns the name or index, the original and the decoded copy of each child of a value."""
    if isinstance(before, dict) and isinstance(after, dict):
        if not _SCALARS.issuperset(map(type, before.values())):
            return ((name, one, after[name]) for name, one in before.items() if name in after)
    elif isinstance(before, (list, tuple, deque)) and isinstance(after, (list, tuple, deque)):
        if not _SCALARS.issuperset(map(type, before)):
            return zip(range(len(before)), before, after, strict=False)
    elif type(before) is type(after):
        kind: Any = type(before)
        return [
            (name, getattr(before, name, None), getattr(after, name, None))
            for name in _field_names(kind)
        ]
    return ()


@functools.lru_cache(CONVERTERS_MAX)
def _field_names(kind: type[Any]) -> Iterable[str]:
    if dataclasses.is_dataclass(kind):
        return [one.name for one in dataclasses.fields(kind)]
    fields = getattr(kind, "model_fields", None)
    return fields if isinstance(fields, dict) else ()
