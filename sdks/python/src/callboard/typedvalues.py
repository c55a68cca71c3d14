"""Splits a value into JSON and a description of its types, from which it can be rebuilt.

A description is None for plain JSON, the name of a class that has its own encoding, or
`[CLASS, PARTS]`. PARTS describes the fields by name, or the items by position. A single entry
applies to all items. A model with `valuedetails` has `[CLASS, None, DETAILS]`.
Journals store descriptions, so their form must not change.
"""

import base64
import dataclasses
import enum
import functools
import itertools
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Mapping
from datetime import datetime, timezone
from pathlib import PurePath
from typing import Any
from zoneinfo import ZoneInfo

from google.protobuf import unknown_fields
from google.protobuf.message import Message

from . import itemorder, jsonrecords, jsontext, jsonvalue, loadedclasses, valuedetails
from .codec import PROTOBUF, any_value
from .errors import CallError, PayloadError, UnfitError
from .jsonconverters import SCALARS, is_registered
from .loadedclasses import name_of
from .protocol.callboard.type.v1.type_pb2 import Payload
from .sortedsets import with_stable_order

_MESSAGE = "message "
_ZONE = "zone "
_NAMED_OFFSET = "offset "
_DEFAULTDICT = "defaultdict "
_BOUNDED_DEQUE = "deque "
_SEQUENCES = (list, tuple, set, frozenset, deque)
_MAPPINGS = (Counter, OrderedDict, dict, frozendict)
#: The factories that a defaultdict keeps. A journal must not be able to name any other code.
_FACTORIES = {kind.__name__: kind for kind in (*_SEQUENCES, *_MAPPINGS, *SCALARS)}


def split(value: Any, *, sort: bool = False) -> tuple[Any, Any]:
    """Returns the JSON value and the description. Raises `UnfitError`.

    With `sort`, the JSON is only for comparisons: mappings are sorted, and errors are summarised.
    """
    kind = type(value)
    if isinstance(value, Message):
        data = base64.b64encode(value.SerializeToString(deterministic=True))
        return data.decode(), _MESSAGE + value.DESCRIPTOR.full_name
    if sort and isinstance(value, Exception):
        return value.to_proto().message if isinstance(value, CallError) else kind.__name__, None
    if not is_registered(kind) and (zone := valuedetails.zone_of(value)):
        return SCALARS[datetime].write(value), _ZONE + zone
    if not is_registered(kind) and (name := valuedetails.offset_name_of(value)):
        return SCALARS[datetime].write(value), _NAMED_OFFSET + name
    if _has_own_encoding(kind):
        return _split_encoded(value, sort)
    if isinstance(value, PurePath):
        return str(value), name_of(kind)
    if kind is defaultdict and value.default_factory in _FACTORIES.values():
        plain, types = split(dict(value), sort=sort)
        return plain, [_DEFAULTDICT + value.default_factory.__name__, types]
    if kind is deque and value.maxlen is not None:
        plain, types = split(list(value), sort=sort)
        return plain, [f"{_BOUNDED_DEQUE}{value.maxlen}", types]
    if dataclasses.is_dataclass(kind):
        return _split_fields(kind, jsonrecords.fields_to_send(value), sort)
    if isinstance(value, Mapping):
        kind = kind if kind in _MAPPINGS else dict
        if all(type(key) is str for key in value):
            return _split_fields(kind, value, sort)
        return _split_items(kind, [list(pair) for pair in value.items()], sort, is_sorted=sort)
    if isinstance(value, _SEQUENCES):
        if not _is_named_tuple(kind):
            kind = next(one for one in _SEQUENCES if isinstance(value, one))
        return _split_items(kind, value, sort, is_sorted=kind in (set, frozenset))
    if not isinstance(value, jsontext.JsonNumber):
        for base in kind.__mro__:
            if base in SCALARS and _has_own_encoding(base):
                return SCALARS[base].write(value), name_of(base)
    jsontext.check(value)
    return value, None


def join(plain: Any, types: Any) -> Any:
    """The inverse of `split`. Raises `PayloadError`."""
    try:
        return with_stable_order(_join(plain, types, functools.cache(_find)))
    except PayloadError:
        raise
    except Exception as error:
        raise PayloadError(f"the stored value does not fit its class: {error}") from error


def read_message(payload: Payload) -> Message:
    """Decodes a message of any loaded type. Raises `PayloadError`."""
    message = any_value(payload)
    if not isinstance(message, Message):
        raise PayloadError(f"the message type {payload.type_url} is not loaded; import it")
    check_field_types(message)
    return message


def check_field_types(message: Message) -> None:
    """Rejects a field whose type has changed since it was stored. It would read as zero."""
    declared = message.DESCRIPTOR.fields_by_number
    unknowns: Any = unknown_fields.UnknownFieldSet(message)
    for unknown in unknowns:
        if unknown.field_number in declared:
            name = declared[unknown.field_number].full_name
            raise PayloadError(f"{name} was stored with another type; restore that type")
    for field, value in message.ListFields():
        if field.message_type is None:
            continue
        items = [value] if isinstance(value, Message) else value
        for item in items.values() if isinstance(items, Mapping) else items:
            if isinstance(item, Message):
                check_field_types(item)


def _has_own_encoding(kind: type[Any]) -> bool:
    if kind in SCALARS:
        return kind not in (str, int, float, bool)
    is_model = hasattr(kind, "__get_pydantic_core_schema__") or hasattr(kind, "model_validate")
    return is_model or is_registered(kind) or issubclass(kind, enum.Enum)


def _is_named_tuple(kind: type[Any]) -> bool:
    return issubclass(kind, tuple) and hasattr(kind, "_fields")


def _split_encoded(value: Any, sort: bool) -> tuple[Any, Any]:
    kind = type(value)
    plain = jsonvalue.converter_for(kind).write(value)
    if not sort and hasattr(kind, "model_fields"):
        decoded = _read(kind, plain)
        text = jsontext.text(plain)
        if type(decoded) is kind and (details := valuedetails.find(value, decoded, split, text)):
            return plain, [name_of(kind), None, details]
    return plain, name_of(kind)


def _split_part(path: str, value: Any, sort: bool) -> tuple[Any, Any]:
    try:
        return split(value, sort=sort)
    except UnfitError as error:
        error.within(path)
        raise


def _split_fields(kind: type[Any], fields: Mapping[str, Any], sort: bool) -> tuple[Any, Any]:
    plain, parts = {}, {}
    for name in sorted(fields) if sort else fields:
        plain[name], types = _split_part(jsontext.member(name), fields[name], sort)
        if types is not None:
            parts[name] = types
    return plain, None if kind is dict and not parts else [name_of(kind), parts]


def _split_items(kind: type[Any], items: Any, sort: bool, *, is_sorted: bool) -> tuple[Any, Any]:
    pairs = [_split_part(f"[{index}]", item, sort) for index, item in enumerate(items)]
    if is_sorted:
        pairs.sort(key=lambda pair: jsontext.text(pair[0]))
    parts = [types for _, types in pairs]
    if all(types == parts[0] for types in parts):
        parts = parts[:1]
    is_plain = kind is list and not any(parts)
    return [plain for plain, _ in pairs], None if is_plain else [name_of(kind), parts]


def _find(name: str) -> Any:
    if (kind := loadedclasses.find(name)) is None:
        raise PayloadError(f"the class {name} is not loaded; import it, or set the step's returns=")
    return kind


def _join(plain: Any, types: Any, find: Callable[[str], Any]) -> Any:
    if types is None:
        return plain
    name: Any
    parts: Any
    details: list[Any]
    name, parts, *details = [types, None] if isinstance(types, str) else types
    if details:
        return valuedetails.restore(_join(plain, name, find), details[0], join)
    if name.startswith(_ZONE):
        return SCALARS[datetime].read(plain).astimezone(ZoneInfo(name.removeprefix(_ZONE)))
    if name.startswith(_NAMED_OFFSET):
        moment = SCALARS[datetime].read(plain)
        return moment.replace(tzinfo=timezone(moment.utcoffset(), name.removeprefix(_NAMED_OFFSET)))
    if name.startswith(_DEFAULTDICT):
        return defaultdict(_FACTORIES[name.removeprefix(_DEFAULTDICT)], _join(plain, parts, find))
    if name.startswith(_BOUNDED_DEQUE):
        return deque(_join(plain, parts, find), int(name.removeprefix(_BOUNDED_DEQUE)))
    if name.startswith(_MESSAGE):
        name, data = name.removeprefix(_MESSAGE), base64.b64decode(plain)
        return read_message(Payload(content_type=PROTOBUF, type_url=name, data=data))
    kind = find(name)
    if _has_own_encoding(kind) or (parts is None and dataclasses.is_dataclass(kind)):
        return _read(kind, plain)
    if issubclass(kind, PurePath):
        return kind(plain)
    content: Any
    if isinstance(parts, dict):
        content = {key: _join(item, parts.get(key), find) for key, item in plain.items()}
    else:
        content = [_join(item, part, find) for item, part in zip(plain, itertools.cycle(parts))]
    if kind in _SEQUENCES:
        return kind(content)
    if kind in _MAPPINGS:
        return kind(dict(content))
    if _is_named_tuple(kind):
        return kind(*content)
    if not valuedetails.runs_code(kind):
        return _dataclass(kind, content)
    stored = jsontext.text(plain)  # `__post_init__` may reorder one of its lists in place.
    record = _dataclass(kind, content)
    return itemorder.restore(record, stored, lambda it: jsontext.text(split(it)[0]))


def _read(kind: Any, plain: Any) -> Any:
    converter = jsonvalue.converter_for(kind)
    value = converter.read(plain)
    if not isinstance(plain, (dict, list)):
        return value
    stored = jsontext.text(plain)
    return itemorder.restore(value, stored, lambda it: jsontext.text(converter.write(it)))


def _dataclass(kind: Any, stored: dict[str, Any]) -> Any:
    fields = [field for field in dataclasses.fields(kind) if field.name in stored]
    record = kind(**{field.name: stored[field.name] for field in fields if field.init})
    # The stored values have already passed through `__post_init__`.
    for field in fields:
        object.__setattr__(record, field.name, stored[field.name])
    return record
