"""Puts the items of a decoded value back into the order of its JSON.

Decoding runs validators and `__post_init__` again. Code such as `list(set(items))` then gives
another order in each process.
"""

import functools
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from typing import Any

from . import jsontext
from .valuedetails import PLAIN_TYPES, parts_of, runs_code, with_parts


def restore(decoded: Any, stored: bytes, encode: Callable[[Any], bytes]) -> Any:
    """Returns the value in the order of `stored`, which `encode` has written. It changes
    `decoded`.
    """
    if not _has_code(decoded):
        return decoded
    try:
        current = encode(decoded)
    except Exception:  # A serializer can raise anything.
        return decoded
    if current == stored:
        return decoded
    now, before = jsontext.loads(current), jsontext.loads(stored)
    # A deploy may have added or removed a field of the items.
    identify = functools.partial(_identify, set(_names(now)) & set(_names(before)))
    return _reorder(decoded, now, before, identify)


def _has_code(value: Any) -> bool:
    if type(value) in PLAIN_TYPES:
        return False
    return runs_code(value.__class__) or any(map(_has_code, parts_of(value).values()))


def _reorder(value: Any, now: Any, before: Any, identify: Callable[[Any], bytes]) -> Any:
    """`now` is the JSON of the value, and `before` is the stored JSON."""
    if type(now) is not type(before) or not isinstance(now, (list, dict)):
        return value
    if getattr(value, "__pydantic_root_model__", False):
        return with_parts(value, {"root": _reorder(value.root, now, before, identify)})
    parts = parts_of(value)
    pairs: dict[Any, tuple[Any, Any]] = {}
    if isinstance(now, list):
        if isinstance(value, (list, tuple, deque)) and len(value) == len(now) == len(before):
            order = _match([*map(identify, now)], [*map(identify, before)])
            parts = {new: parts[old] for new, old in enumerate(order)}
            pairs = {new: (now[old], before[new]) for new, old in enumerate(order)}
    elif not isinstance(value, dict):
        pairs = {
            name: (now[name], before[name]) for name in parts if name in now and name in before
        }
    elif len(value) == len(now) and now.keys() == before.keys():
        keys = dict(zip(now, value, strict=True))
        pairs = {keys[name]: (now[name], before[name]) for name in before}
        for key in pairs:
            value[key] = value.pop(key)
    changed = {key: _reorder(parts[key], *pair, identify) for key, pair in pairs.items()}
    return with_parts(value, changed) if changed else value


def _match(now: list[bytes], before: list[bytes]) -> list[int]:
    """Returns the current position of each stored item. If the items differ, none moves."""
    if sorted(now) != sorted(before):
        return list(range(len(now)))
    positions: dict[bytes, list[int]] = defaultdict(list)
    for position in reversed(range(len(now))):
        positions[now[position]].append(position)
    return [positions[item].pop() for item in before]


def _identify(names: set[str], plain: Any) -> bytes:
    """Returns a text that ignores the order within an item, and the fields outside `names`."""
    if isinstance(plain, dict):
        fields = (jsontext.text(it) + _identify(names, plain[it]) for it in plain if it in names)
        return b"{%b}" % b",".join(sorted(fields))
    if isinstance(plain, list):
        return b"[%b]" % b",".join(sorted(_identify(names, item) for item in plain))
    return jsontext.text(plain)


def _names(plain: Any) -> Iterator[str]:
    if isinstance(plain, dict):
        yield from plain
    for part in parts_of(plain).values():
        if type(part) not in PLAIN_TYPES:
            yield from _names(part)
