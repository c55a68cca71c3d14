"""Finds stored fields that a `TypedDict` does not declare.

Decoding keeps such fields in the dict, so they can only be found by comparing the dict with its
declared type.
"""

import dataclasses
import typing
from collections.abc import Iterator
from typing import Any, Union


def undeclared(kind: Any, stored: Any) -> Iterator[str]:
    """Yields the undeclared fields of TypedDicts at any depth of a JSON value of type `kind`."""
    if not isinstance(stored, (dict, list)):
        return
    origin = typing.get_origin(kind)
    args = [one for one in typing.get_args(kind) if one not in (type(None), Ellipsis)]
    if origin is Union:
        # Of the union's types, choose the one that leaves the fewest fields undeclared.
        yield from min((list(undeclared(one, stored)) for one in args), key=len)
    elif args and not isinstance(origin, type):  # NotRequired, and the like
        yield from undeclared(args[0], stored)
    elif args and len(args) == (2 if isinstance(stored, dict) else 1):  # dict[K, V], or list[T]
        for item in stored.values() if isinstance(stored, dict) else stored:
            yield from undeclared(args[-1], item)
    elif isinstance(stored, dict) and isinstance(kind, type):
        is_typed_dict = hasattr(kind, "__total__")
        if is_typed_dict or dataclasses.is_dataclass(kind):
            hints = typing.get_type_hints(kind)
            for name, item in stored.items():
                if name in hints:
                    yield from undeclared(hints[name], item)
                elif is_typed_dict:
                    yield name
