"""Notices a deploy that gives a stored value another meaning.

JSON has only the number of an enum's member, and only the order of a named tuple's fields. A result
therefore also keeps hashes of those names, in a parameter of its content type.
"""

import enum
import itertools
import operator
import zlib
from collections.abc import Iterable, Iterator
from typing import Any

from .captured import field_names

_PARAMETER = "; names="
#: These limits bound the work for each result, and the size of the parameter.
_VALUES_MAX = 256
_NAMES_MAX = 32


def describe(value: object) -> str:
    """Returns the parameter for a content type, or an empty text."""
    names = itertools.islice(_names(value).items(), _NAMES_MAX)
    pairs = ".".join(f"{_hash(path)}-{_hash(name)}" for path, name in names)
    return _PARAMETER + pairs if pairs else ""


def list_names(value: object) -> str:
    """Returns the names that JSON leaves out, or an empty text."""
    return ", ".join(itertools.islice(_names(value).values(), _NAMES_MAX))


def find_changed(content_type: str, decoded: object) -> str | None:
    """Returns a member or a field whose place had another name when the value was stored."""
    pairs = content_type.partition(_PARAMETER)[2]
    if not pairs:
        return None
    stored = dict(pair.partition("-")[::2] for pair in pairs.split("."))
    for path, name in _names(decoded).items():
        if stored.get(_hash(path)) not in (None, _hash(name)):
            return name
    return None


def _names(root: object) -> dict[str, str]:
    names: dict[str, str] = {}
    values: list[tuple[str, Any]] = [("", root)]
    for path, value in values:
        if isinstance(value, enum.Enum) and not isinstance(value.value, str):
            names[path] = str(value.name)
        elif isinstance(value, tuple):
            fields = enumerate(getattr(value, "_fields", ()))
            names.update((f"{path}#{index}", field) for index, field in fields)
        parts = itertools.islice(_parts(value), _VALUES_MAX - len(values))
        values += ((f"{path}/{key}", part) for key, part in parts)
    return names


def _parts(value: Any) -> Iterable[tuple[object, object]]:
    if isinstance(value, (list, tuple)):
        return enumerate(value)
    if isinstance(value, dict):
        return itertools.chain(value.items(), _members(value))
    if isinstance(value, (set, frozenset)):
        return sorted(_members(value), key=operator.itemgetter(0))
    return ((field, getattr(value, field, None)) for field in field_names(value))


def _members(keys: Iterable[object]) -> Iterator[tuple[str, object]]:
    """A key or an item of a set has no place other than its value."""
    first = itertools.islice(keys, _VALUES_MAX)
    return ((f"={key.value!r}", key) for key in first if isinstance(key, enum.Enum))


def _hash(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"
