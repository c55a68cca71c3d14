"""Preserves the fields of a stored state that this version of the code does not declare.

While old and new hosts run side by side, a turn on an old host must not delete fields that a new
host added. Unknown fields therefore stay with their object, even if it moves within the state. If a
turn replaces the object with a modified copy, as `dataclasses.replace` does, the copy inherits the
unknown fields. If it is unclear which object was copied, the fields are dropped.

The nanoseconds of stored times follow their objects in the same way.
"""

from collections import deque
from collections.abc import Iterator, Mapping, Set
from typing import Any

from . import jsontext, storeddigits
from .objectmatching import Place, Record, match_records


class UnknownFields:
    """The unknown fields of one state."""

    def __init__(self, records: list[Record], digits: storeddigits.Spellings) -> None:
        #: All objects in the state, including those without unknown fields.
        self._records = records
        #: The truncated times outside any object, in a state that is a time or a list.
        self._digits = digits

    @staticmethod
    def of(value: Any, stored: bytes, seen: bytes) -> UnknownFields | None:
        """Finds the fields that are in `stored` but not in `seen`, and the truncated times.
        Returns None if there are none. `value` is the decoded state, and `seen` is its encoding by
        this version.
        """
        plain, raw = jsontext.loads(seen), jsontext.loads(stored)
        records = list(_records(value, plain, raw, None, ()))
        digits = storeddigits.find(plain, raw)
        for one in reversed(records):  # innermost first
            one.carries = one.carries or bool(one.unknown or one.digits)
            if one.parent is not None:
                one.parent.carries |= one.carries
        has_unknown = digits or any(one.carries for one in records)
        return UnknownFields(records, digits) if has_unknown else None

    def names(self) -> list[str]:
        """The names of the unknown fields, sorted."""
        return sorted({name for one in self._records for name in one.unknown})

    def added(self, value: Any, data: bytes) -> bytes:
        """Adds the unknown fields to the encoded state after a turn."""
        document = jsontext.loads(data)
        now = list(_records(value, document, None, None, ()))
        owners = {id(one.owner): one for one in self._records if one.owner is not None}
        #: Maps the id of each new record to the old record of the same object.
        origins = {id(one): owners[id(one.owner)] for one in now if id(one.owner) in owners}
        matched_ids = {*origins, *map(id, origins.values())}
        before = _by_place(self._records)
        for (parent, place), records in _by_place(now).items():  # outermost first
            if parent != id(None) and parent not in origins:
                continue
            earlier = before.get((id(origins.get(parent)), place), [])
            if any(one.carries and id(one) not in matched_ids for one in earlier):
                for origin, one in match_records(earlier, records, matched_ids):
                    origins[id(one)] = origin
        for one in now:
            if id(one) in origins:
                for name, item in origins[id(one)].unknown.items():
                    one.known.setdefault(name, item)
                for name, digits in origins[id(one)].digits.items():
                    if name in one.known:
                        one.known[name] = storeddigits.restore(one.known[name], digits)
        return jsontext.text(storeddigits.restore(document, self._digits))


def _by_place(records: list[Record]) -> dict[tuple[int, Place], list[Record]]:
    places: dict[tuple[int, Place], list[Record]] = {}
    for one in records:
        places.setdefault((id(one.parent), one.place), []).append(one)
    return places


def _records(
    value: Any, plain: Any, raw: Any, parent: Record | None, place: Place
) -> Iterator[Record]:
    """Yields the objects in a value, outermost first. `plain` is the value's encoding, and `raw` is
    the stored JSON that it was decoded from, if known.
    """
    if getattr(value, "__pydantic_root_model__", False):
        value = value.root
    if isinstance(plain, dict):
        stored = raw if isinstance(raw, dict) else {}
        record = Record(value, parent, place, plain, _extra_fields(value, plain, stored))
        for name in plain.keys() & stored.keys():
            if digits := storeddigits.find(plain[name], stored[name]):
                record.digits[name] = digits
        yield record
        owners: Any = value.values() if isinstance(value, Mapping) else None
        # An object with fields becomes the parent of its values. A mapping only extends `place`.
        if owners is None:
            parent = record
            place = ()
            owners = [getattr(value, name, None) for name in plain]
        for (name, item), owner in zip(list(plain.items()), owners, strict=False):
            yield from _records(owner, item, stored.get(name), parent, (*place, name))
    elif isinstance(plain, list) and isinstance(value, (list, tuple, deque, Set)):
        unordered = isinstance(value, Set)
        items = _match_set_items(plain, raw) if unordered else raw
        if not isinstance(items, list) or len(items) != len(plain):
            items = [None] * len(plain)
        for item, owner, stored in zip(plain, value, items, strict=False):
            # A set is encoded in sorted order, so its items cannot be matched by position.
            owner = None if unordered else owner
            yield from _records(owner, item, stored, parent, (*place, None))


def _extra_fields(value: Any, plain: dict[str, Any], stored: dict[str, Any]) -> dict[str, Any]:
    """Returns the fields of a stored object that this version's encoding lacks."""
    names = stored.keys() - plain.keys()
    if names and isinstance(value, Mapping):
        # A mapping can lose keys: Pydantic drops the unknown fields of a TypedDict in a model. But
        # a key can also seem lost because it is now formatted differently. To rule that out,
        # require every encoded key to be in the stored object.
        return {name: stored[name] for name in names} if plain.keys() <= stored.keys() else {}
    names -= aliases_of(type(value)) if names else set()
    return {name: item for name, item in stored.items() if name in names}


def _match_set_items(plain: list[Any], raw: Any) -> list[Any]:
    """Returns, for each item of a set, the stored item with the same known fields."""
    names = next((list(one) for one in plain if isinstance(one, dict)), [])
    stored: dict[bytes, Any] = {}
    for one in raw if names and isinstance(raw, list) else ():
        if isinstance(one, dict):
            key = jsontext.text([one.get(name) for name in names])
            stored[key] = None if key in stored else one  # duplicates are ambiguous
    return [
        stored.get(jsontext.text([one.get(name) for name in names]))
        if isinstance(one, dict)
        else None
        for one in plain
    ]


def aliases_of(kind: type[Any]) -> set[str]:
    """Returns the field aliases of a Pydantic model."""
    names: set[str] = set()
    fields = getattr(kind, "model_fields", None)
    for field in fields.values() if isinstance(fields, dict) else ():
        alias = getattr(field, "validation_alias", None)
        choices = getattr(alias, "choices", None) or [alias, getattr(field, "alias", None)]
        names |= {one for one in choices if isinstance(one, str)}
    return names
