"""Finds what the JSON of a Pydantic model loses, and restores it.

Details are a tree, which journals store. A node has `value`, which replaces the decoded value, or
`unset`, the fields that a model was not given, and `parts`, the nodes of its fields or items.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from . import jsontext
from .errors import PayloadError, UnfitError

Details = dict[str, Any]
COMPARED_TYPES = (type(None), str, int, float, Decimal, date, timedelta)


def zone_of(value: object) -> str | None:
    """Returns the name of a datetime's time zone. JSON has only its offset."""
    zone = value.tzinfo if isinstance(value, datetime) else None
    return zone.key if isinstance(zone, ZoneInfo) else None


def find(
    value: Any, decoded: Any, split: Callable[[Any], Any], text: bytes, in_model: bool = False
) -> Details:
    """Returns the details that `decoded` lacks. `split` encodes a part with its types, and `text`
    is the JSON from which the whole value was decoded.
    """
    is_plain = value is None or type(value) in (str, int, float, bool)
    is_lost = not is_plain and (
        zone_of(value) != zone_of(decoded) or _has_lost_type(value, decoded, in_model)
    )
    if is_lost or (in_model and _has_changed(value, decoded)):
        try:
            plain, types = split(value)
        except (UnfitError, PayloadError):  # Only the enclosing model can encode this part.
            return {}
        # A serializer may hide a secret on purpose.
        return {"value": [plain, types]} if is_lost or jsontext.text(plain) in text else {}
    if is_plain:
        return {}
    details: Details = {}
    if is_model(value) and is_model(decoded):
        in_model = True
        if unset := decoded.model_fields_set - value.model_fields_set:
            details["unset"] = sorted(unset)
    in_model |= type(value) is type(decoded) and hasattr(value, "__post_init__")
    originals = parts_of(value)
    for key, part in parts_of(decoded).items():
        if key in originals and (found := find(originals[key], part, split, text, in_model)):
            details.setdefault("parts", {})[str(key)] = found
    return details


def restore(decoded: Any, details: Details, join: Callable[[Any, Any], Any]) -> Any:
    """Returns the value with its details. It changes `decoded`, and skips removed fields."""
    if "value" in details:
        return join(*details["value"])
    if is_model(decoded):
        decoded.model_fields_set.difference_update(details.get("unset", ()))
    nodes = details.get("parts", {})
    parts = parts_of(decoded)
    changed = {
        key: restore(parts[key], nodes[str(key)], join) for key in parts if str(key) in nodes
    }
    if isinstance(decoded, tuple):
        return tuple.__new__(type(decoded), (parts | changed).values())
    for key, part in changed.items():
        if isinstance(decoded, (list, deque, dict)):
            decoded[key] = part
        elif is_model(decoded) and key in (decoded.model_extra or ()):
            decoded.model_extra[key] = part
        else:
            object.__setattr__(decoded, key, part)
    return decoded


def is_model(value: object) -> bool:
    """Returns whether the value is a Pydantic model."""
    return hasattr(type(value), "model_fields_set")


def _has_lost_type(value: Any, decoded: Any, in_model: bool) -> bool:
    if isinstance(value, deque) and value.maxlen not in (None, getattr(decoded, "maxlen", None)):
        return True
    if type(value) is type(decoded):
        return in_model and isinstance(value, dict) and value.keys() != decoded.keys()
    if is_model(value):
        return True
    return in_model and (type(decoded) in (str, int, list, dict) or dataclasses.is_dataclass(value))


def _has_changed(value: Any, decoded: Any) -> bool:
    """Decoding runs validators and `__post_init__` again, which may convert a value twice."""
    if isinstance(value, (list, tuple, deque)) and type(value) is type(decoded):
        return len(value) != len(decoded)
    return isinstance(value, COMPARED_TYPES) and value != decoded


def parts_of(value: Any) -> dict[Any, Any]:
    """Returns the stored fields or the items of a value, by name or by position."""
    if isinstance(value, dict):
        return value
    if isinstance(value, (list, tuple, deque)):
        return dict(enumerate(value))
    if is_model(value):
        names = [name for name, field in type(value).model_fields.items() if not field.exclude]
        return {name: vars(value).get(name) for name in names} | (value.model_extra or {})
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return {}
