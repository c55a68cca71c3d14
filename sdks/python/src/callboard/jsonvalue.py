"""Selects the JSON converter for a type, and encodes arguments, replies and messages.

A state is encoded according to its declared type. Arguments, replies and messages are encoded
according to their runtime type instead, because the sender may not know the type that the receiver
declares.
"""

import dataclasses
import enum
import functools
import typing
from collections import deque
from collections.abc import Callable, Mapping, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, TypeVar
from uuid import UUID

from . import jsoncontainers, jsonrecords, jsontext
from .errors import PayloadError, UnfitError
from .generics import aliased, is_alias
from .jsonconverters import (
    ANY,
    CONVERTERS_MAX,
    NOTHING,
    REGISTERED,
    SCALARS,
    Converter,
    derived,
    expected,
    lazy,
    registered,
    rejected,
    type_mismatch,
    unsupported,
)
from .jsontext import JsonNumber, in_order, loads, member, recursion_error, unfit

#: Scalar types that are encoded by their standard converter.
_BY_TYPE = (datetime, date, time, timedelta, UUID, bytes, bytearray, Decimal)


T = TypeVar("T")


def converter_for(kind: Any) -> Converter:
    """Returns the converter for a type."""
    try:
        return _cached_converter(kind)
    except TypeError:  # unhashable type expressions, such as Annotated with a list
        return _build(kind)


@functools.lru_cache(CONVERTERS_MAX)
def _cached_converter(kind: Any) -> Converter:
    return _build(kind)


def _build(kind: Any) -> Converter:

    if kind is None or kind is Any or kind is object or isinstance(kind, typing.TypeVar):
        return ANY
    if kind is type(None):
        return NOTHING
    predefined = REGISTERED.get(kind) or SCALARS.get(kind)
    if predefined is not None:
        return predefined
    if hasattr(kind, "__supertype__"):  # NewType
        return converter_for(kind.__supertype__)
    if is_alias(kind):  # It may contain itself.
        return lazy(lambda: converter_for(aliased(kind)))
    converter = jsonrecords.build(kind, converter_for) or jsoncontainers.build(kind, converter_for)
    if converter is not None:
        return converter
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return _enum(kind)
    for base in (str, int, float):
        if isinstance(kind, type) and issubclass(kind, base):
            return derived(kind, base)
    return ANY if not isinstance(kind, type) else unsupported(kind)


def json_type(kind: type[T], *, write: Callable[[T], Any], read: Callable[[Any], T]) -> None:
    """Registers a JSON encoding for your own type: `json_type(Money, write=str, read=Money.parse)`.

    `write` must return a plain JSON value, and `read` converts it back. The encoding applies
    wherever the type appears. A type that is written as a string can also be a dict key. Register
    the type before you define actors that use it.
    """

    def written(value: Any) -> Any:
        if not isinstance(value, kind):
            raise type_mismatch(kind.__name__, value)
        encoded = write(value)
        jsontext.check(encoded)
        return encoded

    def made(plain: Any) -> Any:
        try:
            return read(plain)
        except PayloadError:
            raise
        except Exception as error:
            raise rejected(f"not a {kind.__name__}", error) from error

    def key(value: Any) -> str:
        text = written(value)
        if not isinstance(text, str):
            raise UnfitError(f"{kind.__name__} is not written as a string, so it cannot be a key")
        return text

    REGISTERED[kind] = Converter(made, written, made, key)
    _cached_converter.cache_clear()


def _enum(kind: type[enum.Enum]) -> Converter:
    """Returns the converter for an enum, which encodes a member as its value. Combinations of flags
    are supported too.
    """

    by_text = {jsontext.text(plain(one.value)): one for one in kind}

    def read(value: Any) -> Any:
        member = by_text.get(jsontext.text(value))
        if member is not None:
            return member
        try:
            return kind(value)
        except ValueError as error:
            raise expected(f"one of {kind.__name__}", value) from error

    def write(value: Any) -> Any:
        if not isinstance(value, kind):
            raise type_mismatch(f"a {kind.__name__}", value)
        return plain(value.value)

    def read_key(text: str) -> Any:
        member = by_text.get(jsontext.text(text)) or by_text.get(text.encode())
        return member if member is not None else read(text)

    def write_key(value: Any) -> str:
        written = write(value)
        return written if isinstance(written, str) else jsontext.text(written).decode()

    return Converter(read, write, read_key, write_key)


def reader(kind: Any) -> Callable[[Any], Any]:
    """Returns a function that converts a parsed JSON value to `kind`, or raises `PayloadError`."""
    return converter_for(kind).read


def dumps(value: Any, *, secrets: bool = False) -> bytes:
    """Encodes an argument or message as compact JSON, based on its runtime type.

    Raises `UnfitError`, a TypeError, if JSON cannot represent the value. If `secrets` is true,
    Pydantic models include their secret values. They also omit their computed fields, which the
    receiver might reject.
    """
    try:
        if not _is_plain(value):
            value = plain(value, secrets)
    except RecursionError as error:
        raise recursion_error() from error
    return jsontext.text(value)


def dumps_reply(value: Any, kind: Any) -> bytes:
    """Encodes a reply as compact JSON. `kind` is the action's return annotation, or None. Raises
    `UnfitError` if callers would receive a different value.
    """
    try:
        return jsontext.text(_reply(value, kind))
    except RecursionError as error:
        raise recursion_error() from error


def _is_plain(value: Any) -> bool:
    """Returns whether a value is plain JSON already."""
    if (
        type(value) is not dict
        and hasattr(value, "__dataclass_fields__")
        and not isinstance(value, (str, int, float))
    ):
        return False  # saves building the error
    try:
        jsontext.check(value)
    except UnfitError:
        return False
    return True


def _reply(value: Any, kind: Any) -> Any:
    if _is_plain(value):
        return value
    if kind not in (None, Any):
        try:
            converter_for(kind).write(value)
            return plain(value)
        except UnfitError:
            pass  # does not match the annotation; try its parts individually
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        hints = typing.get_type_hints(type(value), include_extras=True)
        fields = jsonrecords.fields_to_send(value).items()
        return {name: _within(f".{name}", _reply, item, hints[name]) for name, item in fields}
    if registered(value) is not None or hasattr(value, "model_dump"):
        return plain(value)
    if isinstance(value, Mapping) and all(type(name) is str for name in value):
        return {name: _within(member(name), _reply, item, None) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_within(f"[{at}]", _reply, one, None) for at, one in enumerate(value)]
    jsontext.check(value)
    return value


def plain(value: Any, secrets: bool = False) -> Any:
    """Converts a value to plain JSON, based on its runtime type."""
    converter = registered(value)
    if converter is not None:
        return converter.write(value)
    if type(value) in (str, int, bool):
        return value
    if isinstance(value, enum.Enum):
        return plain(value.value, secrets)
    if isinstance(value, JsonNumber):
        return value
    if isinstance(value, _BY_TYPE):
        kind = next(one for one in _BY_TYPE if isinstance(value, one))
        return converter_for(kind).write(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return _members(jsonrecords.fields_to_send(value), secrets)
    if hasattr(value, "model_dump") or hasattr(value, "__get_pydantic_core_schema__"):
        return _model(value, secrets)
    if isinstance(value, Mapping):
        return _members(value, secrets)
    if isinstance(value, (list, tuple, deque)):
        return [_within(f"[{at}]", plain, one, secrets) for at, one in enumerate(value)]
    if isinstance(value, Set):
        return in_order([plain(one, secrets) for one in value])
    jsontext.check(value)
    return value


def _model(value: Any, secrets: bool) -> Any:
    if hasattr(value, "__get_pydantic_core_schema__") and secrets:
        return jsonrecords.model(value)
    dump = getattr(value, "model_dump", None)
    if dump is None:
        return jsonrecords.model(value)
    try:
        written = dump(mode="json")
    except ValueError as error:
        raise jsonrecords.unwritable(value, error) from error
    if jsonrecords.masked(written):
        raise UnfitError(
            f"{type(value).__name__} contains a secret, which Pydantic would mask; omit it, or use "
            "its get_secret_value()"
        )
    return jsonrecords.normalized(written, value, dump)


def _members(value: Mapping[Any, Any], secrets: bool) -> dict[str, Any]:
    written = {}
    for name, item in value.items():
        key = _key(name)
        try:
            written[key] = plain(item, secrets)
        except UnfitError as error:
            error.within(member(name))
            raise
    if len(written) != len(value):
        raise UnfitError("two of its keys convert to the same JSON string")
    return written


def _key(name: Any) -> str:
    if type(name) is str:
        return name
    converter: Converter = registered(name) or converter_for(type(name))
    if name is None or converter.write_key is None:
        raise UnfitError(f"{name!r} cannot be a key in JSON; use str keys, or a list of pairs")
    return converter.write_key(name)


def _within(step: str, do: Callable[[Any, Any], Any], value: Any, how: Any) -> Any:
    try:
        return do(value, how)
    except UnfitError as error:
        error.within(step)
        raise


__all__ = ["converter_for", "dumps", "dumps_reply", "loads", "plain", "reader", "unfit"]
