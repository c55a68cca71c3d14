"""Remembers the states that a host has just written, so that it need not decode them again."""

import dataclasses
import enum
import types
import typing
from typing import Any

from .generics import field_types
from .jsonconverters import SCALARS, is_registered

#: The most states that a host remembers per actor type, and their total encoded size.
CACHED_STATES_MAX = 4096
CACHED_BYTES_MAX = 1024 * 1024

_CONTAINERS = (list, dict, set, frozenset, tuple, typing.Union)


class StateCache:
    """The decoded copies from the round-trip checks of one actor type, with their encodings.

    No action has seen such a copy. It is used at most once, and only if the node sends exactly the
    bytes that it was decoded from.
    """

    def __init__(self) -> None:
        self._states: dict[str, tuple[Any, bytes]] = {}
        self._bytes = 0

    def take(self, key: str) -> tuple[Any, bytes] | None:
        """Removes and returns the entry of an actor."""
        entry = self._states.pop(key, None)
        if entry is not None:
            self._bytes -= len(entry[1])
        return entry

    def put(self, key: str, entry: tuple[Any, bytes]) -> None:
        """Adds an entry. A full cache is emptied, which costs each actor only one more decoding."""
        size = len(entry[1])
        if size > CACHED_BYTES_MAX or key in self._states:
            return
        if len(self._states) >= CACHED_STATES_MAX or self._bytes + size > CACHED_BYTES_MAX:
            self._states.clear()
            self._bytes = 0
        self._states[key] = entry
        self._bytes += size


def is_cacheable(kind: Any, enclosing: tuple[Any, ...] = ()) -> bool:
    """Returns whether decoding this type runs no application code. A validator or a `__post_init__`
    may depend on more than the stored bytes, such as the time, so it must run for each turn.
    """
    origin = typing.get_origin(kind)
    if origin is typing.Literal or kind in (Any, type(None), ..., *enclosing):
        return True
    if origin in _CONTAINERS:
        return all(is_cacheable(one, enclosing) for one in typing.get_args(kind))
    if origin is not None or not isinstance(kind, type) or is_registered(kind):
        return False
    if kind in SCALARS or kind in _CONTAINERS or issubclass(kind, enum.Enum):
        return True
    return _is_plain_dataclass(kind) and all(
        is_cacheable(one, (*enclosing, kind)) for one in field_types(kind).values()
    )


def _is_plain_dataclass(kind: Any) -> bool:
    constructor = getattr(kind.__init__, "__code__", None)
    if constructor is None or constructor.co_filename != "<string>":  # not generated
        return False
    if type(kind) is not type or not dataclasses.is_dataclass(kind):
        return False
    members = {name: one for base in kind.__mro__[-2::-1] for name, one in vars(base).items()}
    if members["__dataclass_params__"].frozen:
        members.pop("__setattr__", None)
    defaults = (members.get(one.name) for one in dataclasses.fields(kind))
    return members.keys().isdisjoint(("__new__", "__post_init__", "__setattr__")) and all(
        isinstance(one, types.MemberDescriptorType) or not hasattr(one, "__set__")
        for one in defaults
    )
