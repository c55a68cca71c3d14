"""Finds what the JSON of a Pydantic model loses, and restores it.

Details are a tree, which journals store. A node has `value`, which replaces the decoded value, or
`unset`, the fields that a model was not given, and `parts`, the nodes of its fields or items.
"""

import dataclasses
import functools
from collections import deque
from collections.abc import Callable
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from . import jsontext
from .errors import PayloadError, UnfitError

Details = dict[str, Any]
COMPARED_TYPES = (type(None), str, int, float, Decimal, date, timedelta)
PLAIN_TYPES = (type(None), str, int, float, bool)
_SEQUENCES = (list, tuple, deque)
_CLASSES_CACHED_MAX = 1_024


def zone_of(value: object) -> str | None:
    """Returns the name of a datetime's time zone. JSON has only its offset."""
    zone = value.tzinfo if isinstance(value, datetime) else None
    return zone.key if isinstance(zone, ZoneInfo) else None


def offset_name_of(value: object) -> str | None:
    """Returns a name such as "CET", which `astimezone()` gives to a fixed offset."""
    if not isinstance(value, datetime) or not isinstance(zone := value.tzinfo, timezone):
        return None
    name = zone.tzname(None)
    return None if name == timezone(zone.utcoffset(None)).tzname(None) else name


def find(
    value: Any,
    decoded: Any,
    split: Callable[[Any], Any],
    text: bytes,
    in_model: bool = False,
    in_code: bool = False,
) -> Details:
    """Returns the details that `decoded` lacks. `split` encodes a part with its types, and `text`
    is the JSON from which the whole value was decoded. `in_code` is true inside a class for which
    `runs_code` is true.
    """
    is_plain = value is None or type(value) in (str, int, float, bool)
    is_lost = not is_plain and (
        zone_of(value) != zone_of(decoded)
        or offset_name_of(value) != offset_name_of(decoded)
        or _has_lost_type(value, decoded, in_model)
    )
    if is_lost or (in_model and _has_changed(value, decoded)):
        try:
            plain, types = split(value)
        except UnfitError, PayloadError:  # Only the enclosing model can encode this part.
            return {}
        # A serializer may hide a secret on purpose.
        return {"value": [plain, types]} if is_lost or jsontext.text(plain) in text else {}
    if is_plain:
        return {}
    # `itemorder` cannot place changed items, so their positions may differ in another process.
    may_move = in_code and isinstance(value, _SEQUENCES) and len(value) > 1
    if may_move and _has_changed_part(value, decoded) and (whole := _whole(value, split, text)):
        return whole
    details: Details = {}
    if is_model(value) and is_model(decoded):
        in_model = True
        if unset := decoded.model_fields_set - value.model_fields_set:
            details["unset"] = sorted(unset)
    in_code |= type(value) is type(decoded) and runs_code(value.__class__)
    in_model |= in_code
    originals = parts_of(value)
    for key, part in parts_of(decoded).items():
        if key not in originals:
            continue
        if found := find(originals[key], part, split, text, in_model, in_code):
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
    return with_parts(decoded, changed)


def with_parts(decoded: Any, changed: dict[Any, Any]) -> Any:
    """Replaces fields or items. It changes `decoded`, unless that is a tuple."""
    if isinstance(decoded, tuple):
        return tuple.__new__(type(decoded), (parts_of(decoded) | changed).values())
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


@functools.lru_cache(_CLASSES_CACHED_MAX)
def runs_code(kind: Any) -> bool:
    """Returns whether decoding runs the class's own code, such as a validator."""
    schema = getattr(kind, "__pydantic_core_schema__", {})
    is_deferred = not isinstance(schema, dict)  # Pydantic has not built it yet.
    return hasattr(kind, "__post_init__") or is_deferred or _has_hook(schema, kind)


def _has_hook(schema: Any, owner: type) -> bool:
    if isinstance(schema, (list, tuple)):
        return any(_has_hook(part, owner) for part in schema)
    if not isinstance(schema, dict):
        return False
    if schema.get("type") == "model" and schema.get("cls") is not owner:
        return False
    if str(schema.get("type")).startswith("function-"):
        return True
    has_init = bool(schema.get("post_init") or schema.get("custom_init"))
    return has_init or any(_has_hook(part, owner) for part in schema.values())


def _whole(items: Any, split: Callable[[Any], Any], text: bytes) -> Details:
    try:
        plain, types = split(items)
    except UnfitError, PayloadError:
        return {}
    # A serializer may hide a secret on purpose, or only sort the items.
    is_shown = jsontext.text(plain) in text or all(jsontext.text(it) in text for it in plain)
    return {"value": [plain, types]} if is_shown else {}


def _has_changed_part(value: Any, decoded: Any) -> bool:
    originals = parts_of(value)
    pairs = ((originals[key], part) for key, part in parts_of(decoded).items() if key in originals)
    return any(_has_changed(*pair) or _has_changed_part(*pair) for pair in pairs)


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
    if isinstance(value, _SEQUENCES) and type(value) is type(decoded):
        return len(value) != len(decoded)
    return isinstance(value, COMPARED_TYPES) and value != decoded


def parts_of(value: Any) -> dict[Any, Any]:
    """Returns the stored fields or the items of a value, by name or by position."""
    if isinstance(value, dict):
        return value
    if isinstance(value, _SEQUENCES):
        return dict(enumerate(value))
    if is_model(value):
        names = [name for name, field in type(value).model_fields.items() if not field.exclude]
        return {name: vars(value).get(name) for name in names} | (value.model_extra or {})
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return {}
