"""Parses and serializes JSON text without losing precision.

An integer of any length becomes an `int`. A number that a `float` cannot represent, such as a long
decimal from Java, becomes a `JsonNumber`, which is serialized with all of its digits.
"""

import dataclasses
import enum
import json
import math
from collections import OrderedDict
from collections.abc import Callable, Iterable
from datetime import date, time, timedelta
from decimal import Decimal, InvalidOperation
from types import MappingProxyType
from typing import Any
from uuid import UUID

from .errors import PayloadError, UnfitError


class JsonNumber(Decimal):
    """A JSON number that a `float` cannot represent exactly. Unlike other `Decimal` values, it is
    encoded as a number, and is allowed in untyped data.
    """

    __slots__ = ()


def loads(data: bytes) -> Any:
    """Parses JSON text. Raises `PayloadError` if it is invalid."""
    try:
        source = data.decode()
        try:
            value, end = _scan(source, 0)
            if end == len(source):
                return value
        except StopIteration:
            pass
        return _DECODER.decode(source)  # skips white space, or explains the error
    except (ValueError, RecursionError) as error:
        raise PayloadError(f"not JSON: {error}") from error


def text(plain: Any) -> bytes:
    """Serializes a plain JSON value compactly. Raises `UnfitError`."""
    try:
        try:
            return "".join(_chunks(plain, 0)).encode()
        except _Exact:
            return "".join(_written(plain)).encode()
    except UnicodeEncodeError as error:
        raise _surrogate_error(plain) from error
    except RecursionError as error:
        raise recursion_error() from error
    except ValueError as error:
        check(plain)  # raises with the path if the cause is NaN or infinity
        raise UnfitError(f"{error}; use a string instead") from error


def check(value: Any) -> None:
    """Raises `UnfitError` unless the value is plain JSON: only dicts with string keys, lists,
    strings, numbers, booleans and None.
    """
    kind = type(value)
    if kind in _SAFE:
        return
    if kind is float:
        if not math.isfinite(value):
            raise UnfitError(f"JSON cannot represent {value}; use None, or omit the value")
    elif kind in _OBJECTS:
        for name, item in value.items():
            if type(name) is not str and (not isinstance(name, str) or isinstance(name, enum.Enum)):
                raise UnfitError(
                    f"the key {name!r} is not a str but would be read back as one; use "
                    f"{_text_of(name)}, or declare the key type, as in "
                    f"dict[{type(name).__name__}, ...]"
                )
            if type(item) not in _SAFE:
                try:
                    check(item)
                except UnfitError as error:
                    error.within(member(name))
                    raise
    elif kind is list:
        for index, item in enumerate(value):
            if type(item) not in _SAFE:
                try:
                    check(item)
                except UnfitError as error:
                    error.within(f"[{index}]")
                    raise
    elif not isinstance(value, (str, int, float, JsonNumber)) or isinstance(value, enum.Enum):
        raise UnfitError(unfit(value))
    elif isinstance(value, float) and not math.isfinite(value):
        raise UnfitError(f"JSON cannot represent {value}; use None, or omit the value")


def in_order(items: list[Any]) -> list[Any]:
    """Sorts the items of a set into a deterministic order."""
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=text)


def has_long_numbers(value: Any) -> bool:
    """Returns whether a number would lose precision in `google.protobuf.Value`, the only JSON
    representation that older nodes support.
    """
    if isinstance(value, dict):
        return any(map(has_long_numbers, value.values()))
    if isinstance(value, (list, tuple)):
        return any(map(has_long_numbers, value))
    return isinstance(value, JsonNumber) or (isinstance(value, int) and abs(value) > 2**53)


def recursion_error() -> UnfitError:
    """Returns the error for a circular or too deeply nested value."""
    return UnfitError("it contains itself, or is nested too deeply")


def member(name: object) -> str:
    """Formats a field name or key as a path segment."""
    return f".{name}" if isinstance(name, str) and name.isidentifier() else f"[{name!r}]"


def unfit(value: object) -> str:
    """Explains why a value is not allowed in untyped data, and suggests a replacement."""
    kind = type(value)
    if hasattr(value, "__await__"):
        return f"{kind.__name__} was never awaited; add await before it"
    instead = next((text for base, text in _ALTERNATIVES if isinstance(value, base)), None)
    if dataclasses.is_dataclass(kind):
        instead = "dataclasses.asdict(...)"
    elif hasattr(kind, "model_dump"):
        instead = 'model_dump(mode="json")'
    if instead is not None:
        return (
            f"a {kind.__name__} in untyped data would be read back as another type; use "
            f"{instead}, or declare the type of the value, as in dict[str, {kind.__name__}]"
        )
    return (
        f"{kind.__name__} cannot be encoded as JSON; store its parts, or register it with json_type"
    )


_SAFE = frozenset({str, int, bool, type(None)})

#: Mapping types that compare equal to the decoded dict. `ctx.metadata` is a MappingProxyType.
_OBJECTS = frozenset({dict, OrderedDict, MappingProxyType})

#: Suggested replacements for types that JSON does not support.
_ALTERNATIVES: tuple[tuple[Any, str], ...] = (
    (enum.Enum, "its .value"),
    (tuple, "list(...)"),
    (set, "sorted(...)"),
    (frozenset, "sorted(...)"),
    (dict, "dict(...)"),
    (list, "list(...)"),
    (bytes, "base64 text"),
    (Decimal, "str(...) or JsonNumber(...)"),
    (UUID, "str(...)"),
    ((date, time), "isoformat()"),
    (timedelta, "total_seconds()"),
)


def _text_of(name: object) -> str:
    return repr(str(name)) if isinstance(name, (int, float)) else "text"


def _real(digits: str) -> Any:
    value = float(digits)
    if repr(value) == digits:
        return value
    try:
        exact = JsonNumber(digits)
    except InvalidOperation as error:
        raise ValueError(f"{digits[:40]} is out of range") from error
    return value if exact == Decimal(repr(value)) else exact


def _constant(name: str) -> Any:
    raise ValueError(f"JSON cannot represent {name}")


def _surrogate_error(plain: Any) -> UnfitError:
    """Returns an error with the path of the string that contains a lone surrogate."""
    steps: list[tuple[str, Any]] = []
    if isinstance(plain, (dict, MappingProxyType)):
        steps = [(member(name), item) for name, item in plain.items()]
    elif isinstance(plain, list):
        steps = [(f"[{at}]", item) for at, item in enumerate(plain)]
    for step, item in steps:
        try:
            _ENCODER.encode(item).encode()
        except UnicodeEncodeError:
            return _surrogate_error(item).within(step)
        except _Exact:
            continue
    return UnfitError("a string contains half of a surrogate pair, which JSON in UTF-8 cannot hold")


class _Exact(Exception):
    """Signals that the value contains a `JsonNumber`, which `json` cannot serialize."""


def _encode_default(value: Any) -> Any:
    if isinstance(value, JsonNumber):
        raise _Exact
    if isinstance(value, MappingProxyType):
        return dict(value)
    raise UnfitError(unfit(value))


# Create the encoder and decoder once. When given options, `json.dumps` and `json.loads` would
# create a new encoder or decoder on each call.
_ENCODER = json.JSONEncoder(
    default=_encode_default, separators=(",", ":"), ensure_ascii=False, allow_nan=False
)
_DECODER = json.JSONDecoder(parse_float=_real, parse_constant=_constant)
_scan: Callable[[str, int], tuple[Any, int]] = vars(_DECODER)["scan_once"]


def _reusable_encoder() -> Callable[[Any, int], Iterable[str]]:
    """Returns the C encoder that `_ENCODER.encode` would build on every call, which doubles the
    cost of a small value. It tracks no visited containers, so threads can share it, and a circular
    value raises RecursionError.
    """
    module: Any = json.encoder
    try:
        encoder: Callable[[Any, int], Iterable[str]] = module.c_make_encoder(
            markers=None,
            default=_encode_default,
            encoder=module.encode_basestring,
            indent=None,
            key_separator=":",
            item_separator=",",
            sort_keys=False,
            skipkeys=False,
            allow_nan=False,
        )
    except AttributeError, TypeError:  # it is not a public interface
        return lambda plain, _: (_ENCODER.encode(plain),)
    return encoder


_chunks = _reusable_encoder()


def _written(plain: Any) -> Iterable[str]:
    """Serializes like `json`, but keeps all digits of each `JsonNumber`."""
    if isinstance(plain, JsonNumber):
        yield str(plain)
    elif isinstance(plain, (dict, MappingProxyType)):
        opening = "{"
        for name, item in plain.items():
            yield f"{opening}{_ENCODER.encode(name)}:"
            yield from _written(item)
            opening = ","
        yield "}" if plain else "{}"
    elif isinstance(plain, list):
        opening = "["
        for item in plain:
            yield opening
            yield from _written(item)
            opening = ","
        yield "]" if plain else "[]"
    else:
        yield _ENCODER.encode(plain)
