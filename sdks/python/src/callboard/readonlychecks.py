"""Detects state changes by read-only actions, which are never stored."""

from typing import Any

from google.protobuf import json_format
from google.protobuf.message import Message

from . import jsontext
from .jsonrecords import difference
from .jsontext import in_order, member

#: Empty values, as JSON. A mere lookup can insert one: in a `defaultdict`, in a protobuf map, or
#: through `setdefault`. A new entry with such a value therefore does not count as a change.
_EMPTY: tuple[Any, ...] = (None, False, 0, "", "0", "PT0S", [], {})


def written(before: Any, after: Any, old: bytes, new: bytes, is_json: bool) -> str | None:
    """Returns the path of the first change, or None if the state was only read or sorted. `old` and
    `new` are the encodings of `before` and `after`.
    """
    if old == new:
        return None
    if is_json:
        return _written(jsontext.loads(old), jsontext.loads(new))
    if isinstance(before, Message) and isinstance(after, Message):
        return _written(*(json_format.MessageToDict(one, True) for one in (before, after)))
    mismatch = difference(before, after)  # a custom codec may not be deterministic
    return None if mismatch is None else mismatch.partition(": ")[0]


def _written(before: Any, after: Any) -> str | None:
    if before == after:
        return None
    if isinstance(before, dict) and isinstance(after, dict):
        for name in [*before, *(name for name in after if name not in before)]:
            if name not in after:
                return member(name)
            if name in before:
                path = _written(before[name], after[name])
            else:
                path = None if _is_empty(after[name]) else ""
            if path is not None:
                return member(name) + path
        return None
    if isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        if in_order(before) == in_order(after):
            return None  # only reordered, probably to build the reply
        for at, (one, other) in enumerate(zip(before, after, strict=True)):
            path = _written(one, other)
            if path is not None:
                return f"[{at}]{path}"
        return None
    return ""


def _is_empty(value: Any) -> bool:
    return value in _EMPTY or (isinstance(value, dict) and all(map(_is_empty, value.values())))
