"""Matches the objects in a new state with those in the old state, after a turn has replaced them
with new instances.

`unknownfields` uses the matches to copy unknown fields to the new objects. Only unambiguous matches
count. Attaching unknown fields to the wrong object would be worse than losing them.
"""

import dataclasses
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from . import jsontext
from .storeddigits import Spellings

#: The path from an object to a nested object. None represents any list index.
Place = tuple[Any, ...]

#: The names of fields that can identify an object in a list. A field is used only if every object
#: in the list has it, and no two objects have the same value.
_NAMES = ("id", "_id", "uuid", "key", "sku", "name")


@dataclass(eq=False)
class Record:
    """An object in a state."""

    #: The object itself, or None for an item of a set. The reference prevents reuse of its `id()`.
    owner: Any
    #: The enclosing object, ignoring any lists and maps in between.
    parent: Record | None
    place: Place
    #: The object as this version of the code encodes it.
    known: dict[str, Any]
    #: The stored fields that this version of the code does not declare.
    unknown: dict[str, Any] = field(default_factory=dict)
    #: The stored times that this host truncates, by field.
    digits: dict[str, Spellings] = field(default_factory=dict)
    #: True if the object has unknown fields or such times at any depth.
    carries: bool = False


#: An object before and after a turn.
_Pair = tuple[Record, Record]


def match_records(before: list[Record], after: list[Record], kept: set[int]) -> list[_Pair]:
    """Returns the unambiguous pairs of old and new objects.

    All objects have the same path. `kept` holds the ids of records that were already matched by
    object identity.
    """
    if None not in after[0].place:
        is_same = id(after[0]) not in kept and _is_same_object(before[0], after[0])
        return [(before[0], after[0])] if is_same else []
    unmatched = [one for one in before if id(one) not in kept]
    new = [one for one in after if id(one) not in kept]
    for name in _NAMES:
        if _have_unique_ids(before, name) and _have_unique_ids(after, name):
            by_id = {one.known[name]: one for one in unmatched}
            pairs = ((by_id.get(one.known[name]), one) for one in new)
            return [(was, now) for was, now in pairs if was is not None]
    pairs_equal = _equal(unmatched, new)
    matched_ids = {id(one) for pair in pairs_equal for one in pair}
    return pairs_equal + _match_similar(before, after, kept | matched_ids)


def _have_unique_ids(records: list[Record], name: str) -> bool:
    names = [one.known.get(name) for one in records]
    return all(type(one) in (str, int) for one in names) and len(set(names)) == len(names)


def _equal(gone: list[Record], new: list[Record]) -> list[_Pair]:
    """Pairs objects with equal content. If several objects are equal and their number has changed,
    none of them is paired, because it is unknown which one was added or removed.
    """
    groups: dict[bytes, tuple[list[Record], list[Record]]] = {}
    for side, records in enumerate((gone, new)):
        for one in records:
            groups.setdefault(jsontext.text(one.known), ([], []))[side].append(one)
    alike = (pair for pair in groups.values() if len(pair[0]) == len(pair[1]))
    return [pair for was, now in alike for pair in zip(was, now, strict=True)]


def _match_similar(before: list[Record], after: list[Record], kept: set[int]) -> list[_Pair]:
    """Pairs a new object with an old one if most of their field values are the same, and at least
    one of the shared values is unique in the list.
    """
    was, now = (
        Counter(entry for one in some for entry in _field_values(one)) for some in (before, after)
    )
    # A candidate is the old object that has a (field, value) entry that is unique in both lists.
    owners = {entry: one for one in before for entry in _field_values(one) if was[entry] == 1}
    pairs = []
    for index, one in enumerate(after):
        if id(one) in kept:
            continue
        usual = _defaults(one.owner)
        unique = [entry for entry in _field_values(one) if entry in owners and now[entry] == 1]
        unique = [entry for entry in unique if entry[0] not in usual]
        origins = {id(owners[entry]): owners[entry] for entry in unique}
        words = {id(owners[entry]) for entry in unique if isinstance(one.known[entry[0]], str)}
        if len(before) == len(after) and words == {id(before[index])}:
            # The object's unique strings all match the old object at the same index, so choose that
            # one. A number that matches a different old object is a coincidence.
            origins = {id(before[index]): before[index]}
        if len(origins) == 1:
            (origin,) = origins.values()
            if id(origin) not in kept and _mostly_unchanged(origin.known, one.known):
                pairs.append((origin, one))
    return pairs


def _field_values(record: Record) -> list[tuple[str, Any]]:
    return [
        (name, item if isinstance(item, (str, int, float)) else jsontext.text(item))
        for name, item in record.known.items()
        if _is_distinctive(item)
    ]


def _mostly_unchanged(before: dict[str, Any], now: dict[str, Any]) -> bool:
    """Returns whether more than half of the distinctive fields are unchanged. Exactly half is
    enough if the first field is unchanged, because that field usually identifies the object.

    A field is distinctive unless its value is empty, zero, None or a boolean.
    """
    distinctive = [name for name, item in before.items() if _is_distinctive(item)]
    unchanged = [name for name in distinctive if now.get(name) == before[name]]
    return 2 * len(unchanged) + (unchanged[:1] == list(before)[:1]) > len(distinctive)


def _is_same_object(before: Record, now: Record) -> bool:
    """Returns whether `now` is a modified version of `before`, which had the same path.

    This is always true for the root. A nested object must keep its id, if it has one. It must also
    keep at least one value that is not empty, zero, a boolean or the field's default.
    """
    was, known = before.known, now.known
    if not now.place or was == known:
        return True
    if was.get("id") and known.get("id") and was["id"] != known["id"]:
        return False
    usual = _defaults(now.owner)
    return any(
        _is_distinctive(item) and name not in usual and known.get(name) == item
        for name, item in was.items()
    )


def _is_distinctive(item: Any) -> bool:
    return bool(item) and item is not True


def _defaults(owner: Any) -> set[str]:
    """Returns the fields that have their default value."""
    if dataclasses.is_dataclass(owner):
        usual = {one.name: one.default for one in dataclasses.fields(owner)}
    else:
        fields = getattr(type(owner), "model_fields", None)
        usual = {name: one.default for name, one in dict(fields or {}).items()}
    scalars = {name: one for name, one in usual.items() if isinstance(one, (str, int, float))}
    return {name for name, value in scalars.items() if getattr(owner, name, None) == value}
