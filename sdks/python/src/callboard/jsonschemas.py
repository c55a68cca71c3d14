"""Derives JSON Schemas (2020-12) from type annotations. A host registers them for OpenAPI.

The schemas must match the SDK's own JSON encoding, so no library can generate them. A type whose
encoding is unknown gets the schema `{}`.
"""

import dataclasses
import enum
import json
import re
import typing
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Literal, Union
from uuid import UUID

from .codec import Codec, JsonCodec, ReplyCodec
from .generics import aliased, is_alias
from .jsonconverters import is_registered
from .jsonvalue import plain

Schema = dict[str, Any]
#: Where a type is used. The schema depends on this, because a host decodes arguments and states
#: leniently, but always encodes replies in the same form.
Use = Literal["argument", "reply", "state"]

#: The size limit for the schemas of one type. It is lower than the node's limit of 1 MiB per type,
#: because all types of a host must fit into one message.
TYPE_BYTES_MAX = 256 * 1024

#: The input schema of an action without an argument.
NO_ARGUMENT = '{"type":"null"}'

_TEXT = {"type": "string"}
_SCALARS: dict[Any, Schema] = {
    type(None): {"type": "null"},
    bool: {"type": "boolean"},
    int: {"type": "integer"},
    float: {"type": "number"},
    str: _TEXT,
    # Use the same formats as Pydantic. They are inexact for naive values, which are written without
    # the UTC offset that these formats require.
    datetime: {**_TEXT, "format": "date-time"},
    time: {**_TEXT, "format": "time"},
    date: {**_TEXT, "format": "date"},
    UUID: {**_TEXT, "format": "uuid"},
    bytes: {**_TEXT, "contentEncoding": "base64"},
    bytearray: {**_TEXT, "contentEncoding": "base64"},
}
_WRAPPERS = ("Required", "NotRequired", "ReadOnly", "Final")
_DEFS = "#/$defs/"


class JsonSchemas:
    """Derives the schemas of one actor type, until their total size reaches the limit."""

    def __init__(self) -> None:
        self._bytes_left = TYPE_BYTES_MAX

    def of(self, codec: Codec[Any], use: Use, *, is_optional: bool = False) -> str:
        """Returns the schema as JSON text, or an empty string if the codec has no usable type.

        With `is_optional`, the schema admits null, which the node passes for an omitted argument.
        """
        # The encoding of a custom codec is unknown, even if it subclasses a built-in one.
        kind = getattr(codec, "value_type", None)
        if type(codec) not in (JsonCodec, ReplyCodec) or (kind is type(None) and use != "argument"):
            return ""
        try:
            if is_optional and kind is not None:
                kind = Union[kind, None]
            schema = _Document(use).whole(kind)
            text = json.dumps(schema, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
            size = len(text.encode())
        except Exception:  # Schemas are only documentation, so they must not stop a host.
            return ""
        if not schema or size > self._bytes_left:
            return ""
        self._bytes_left -= size
        return text


class _Document:
    """One self-contained schema. Records are in `$defs`, because they may contain themselves."""

    def __init__(self, use: Use) -> None:
        self._use = use
        self._is_reply = use == "reply"
        self._defs: dict[str, Schema] = {}
        self._names: dict[Any, str] = {}

    def whole(self, kind: Any) -> Schema:
        root = self._of(kind)
        reference = root.get("$ref", "")
        if reference and json.dumps(reference) not in json.dumps(self._defs):
            root = self._defs.pop(reference.removeprefix(_DEFS))
        return {**root, "$defs": self._defs} if self._defs else root

    def _of(self, kind: Any) -> Schema:
        origin, args = typing.get_origin(kind), typing.get_args(kind)
        if origin is typing.Annotated or getattr(origin, "_name", None) in _WRAPPERS:
            return self._of(args[0])
        if origin is Union:
            options = [self._of(one) for one in args]
            return {"anyOf": options} if all(options) else {}
        if origin is Literal:
            return {"enum": [plain(one) for one in args]}
        if hasattr(kind, "__supertype__"):  # NewType
            return {} if is_registered(kind) else self._of(kind.__supertype__)
        if is_alias(kind):
            return self._named(kind, lambda: self._of(aliased(kind)))
        cls = origin or kind
        if not isinstance(cls, type) or is_registered(cls):
            return {}
        if cls in _SCALARS:
            return _SCALARS[cls]
        if cls in (Decimal, timedelta):
            schema = _TEXT if self._is_reply else {"type": ["string", "number"]}
            return {**schema, "format": "duration"} if cls is timedelta else schema
        return self._of_class(cls, args)

    def _of_class(self, cls: Any, args: tuple[Any, ...]) -> Schema:
        if dataclasses.is_dataclass(cls):
            return self._named(cls, lambda: self._dataclass(cls))
        if hasattr(cls, "__get_pydantic_core_schema__"):
            return self._named(cls, lambda: self._pydantic(cls))
        if hasattr(cls, "model_validate"):
            return {}
        if hasattr(cls, "__total__"):
            return self._named(cls, lambda: self._typed_dict(cls))
        if issubclass(cls, enum.Enum):
            # Flags and `_missing_` accept values that are not members.
            is_open = any("_missing_" in vars(one) for one in cls.__mro__ if one is not enum.Enum)
            return {} if is_open else {"enum": [plain(one.value) for one in cls]}
        if issubclass(cls, tuple) and hasattr(cls, "_fields"):
            return self._named(cls, lambda: self._named_tuple(cls))
        if cls is tuple and args and args[-1] is not Ellipsis:
            return self._tuple(args, len(args))
        if issubclass(cls, Mapping):
            value = int if cls is Counter and args else args[1] if len(args) == 2 else Any
            return {"type": "object", "additionalProperties": self._of(value)}
        if issubclass(cls, (list, tuple, deque, Set)) or cls in (Sequence, Collection, Iterable):
            return {"type": "array", "items": self._of(args[0] if args else Any)}
        return next((_SCALARS[base] for base in (str, int, float) if issubclass(cls, base)), {})

    def _named(self, kind: Any, build: Callable[[], Schema]) -> Schema:
        if kind not in self._names:
            name = re.sub(r"\W", "_", kind.__name__, flags=re.ASCII)
            while name in self._defs:
                name += "_"
            self._names[kind] = name
            self._defs[name] = {}
            try:
                self._defs[name] = build()
            except Exception:  # for example an annotation that cannot be resolved
                self._defs[name] = {}
        return {"$ref": _DEFS + self._names[kind]}

    def _dataclass(self, cls: Any) -> Schema:
        hints = typing.get_type_hints(cls, include_extras=True)
        fields = dataclasses.fields(cls)
        types = {
            one.name: Union[hints[one.name], None] if one.default is None else hints[one.name]
            for one in fields
        }
        required = [one.name for one in fields if self._is_reply or _has_no_default(one)]
        return self._object(types, required)

    def _typed_dict(self, cls: Any) -> Schema:
        hints = typing.get_type_hints(cls, include_extras=True)
        # Keys are required only in replies, because decoding accepts missing keys. Check the
        # annotation too, because `__required_keys__` misses a NotRequired that is inside a string
        # annotation.
        required = [
            name
            for name, hint in hints.items()
            if self._is_reply and name in cls.__required_keys__ and "NotRequired[" not in repr(hint)
        ]
        return self._object(hints, required)

    def _object(self, types: Mapping[str, Any], required: list[str]) -> Schema:
        properties = {name: self._of(kind) for name, kind in types.items()}
        schema = {"type": "object", "properties": properties}
        return {**schema, "required": required} if required else schema

    def _named_tuple(self, cls: Any) -> Schema:
        hints = typing.get_type_hints(cls, include_extras=True)
        types = [hints.get(name, Any) for name in cls._fields]
        return self._tuple(types, len(types) - (0 if self._is_reply else len(cls._field_defaults)))

    def _tuple(self, types: Sequence[Any], least: int) -> Schema:
        items = {"prefixItems": [self._of(one) for one in types]} if types else {}
        return {"type": "array", **items, "minItems": least, "maxItems": len(types)}

    def _pydantic(self, cls: Any) -> Schema:
        from .pydanticschemas import model_schema  # Pydantic is optional

        # The prefix avoids name collisions with the definitions of other models.
        prefix = f"{self._names[cls]}."
        schema = model_schema(cls, self._use, _DEFS + prefix + "{model}")
        self._defs.update({prefix + name: one for name, one in schema.pop("$defs", {}).items()})
        return schema


def _has_no_default(field: dataclasses.Field[Any]) -> bool:
    missing = dataclasses.MISSING
    return field.init and field.default is missing and field.default_factory is missing
