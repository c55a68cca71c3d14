"""Converters between Python types and JSON, which preserve each value on a round trip.

`jsonvalue.converter_for` selects the converter for a type. sdks/JSON.md specifies the encodings.
"""

import base64
import binascii
import dataclasses
import enum
import functools
import math
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, TypeVar
from uuid import UUID

from . import jsontext
from .errors import PayloadError, UnfitError
from .jsontext import JsonNumber
from .jsontimes import format_datetime, format_duration, parse_datetime, parse_duration, parse_time

T = TypeVar("T")

#: The size of the converter cache.
CONVERTERS_MAX = 4096

#: The exceptions with which application code conventionally rejects a value. Parsers raise
#: LookupError and AttributeError for an unknown name or a value of the wrong shape.
_INVALID = (ValueError, TypeError, AssertionError, ArithmeticError, LookupError, AttributeError)


@dataclasses.dataclass(frozen=True)
class Converter:
    """Converts values of one type to and from plain JSON values."""

    #: Decodes a plain JSON value. Raises `PayloadError` if it does not match the type.
    read: Callable[[Any], Any]
    #: Encodes to a plain JSON value. Raises `UnfitError` if the value would not survive a round
    #: trip.
    write: Callable[[Any], Any]
    #: The equivalents of `read` and `write` for object keys, which are strings. Both are None if
    #: the type cannot be a key.
    read_key: Callable[[str], Any] | None = None
    write_key: Callable[[Any], str] | None = None


#: A function that returns the converter for a type. The converters of containers and records use it
#: for their items and fields.
Resolver = Callable[[Any], Converter]


def shown(value: Any) -> str:
    """Returns a shortened repr of a value, for error messages."""
    text = repr(value)
    return text if len(text) <= 60 else text[:57] + "..."


def lazy(make: Callable[[], Converter]) -> Converter:
    """Returns a converter that is built on first use, for recursive types."""
    resolve = functools.lru_cache(1)(make)
    return Converter(lambda value: resolve().read(value), lambda value: resolve().write(value))


def expected(wanted: str, value: Any) -> PayloadError:
    """Returns the error for a JSON value that does not match the expected type."""
    return PayloadError(f"expected {wanted}, got {shown(value)}")


def rejected(text: str, error: Exception) -> PayloadError:
    """Returns the error for an exception that application code, such as a constructor, raised
    during decoding.
    """
    problem = PayloadError(f"{text}: {error}")
    if isinstance(error, PayloadError):
        problem._unexpected = error._unexpected
        problem._redacted_text = f"{text}: {error._redacted()}"
    elif not isinstance(error, _INVALID):
        problem._unexpected = error
        problem._redacted_text = f"{text}: {type(error).__name__} was raised"
    return problem


def type_mismatch(wanted: str, value: Any) -> UnfitError:
    """Returns the error for a Python value that does not match its declared type."""
    return UnfitError(f"expected {wanted}, got {shown(value)} ({type(value).__name__})")


def _checked(value: Any) -> Any:
    jsontext.check(value)
    return value


def text_key(key: Any) -> str:
    """Checks and returns a key of a mapping that declares no key type."""
    if not isinstance(key, str) or isinstance(key, enum.Enum):
        raise type_mismatch("text", key)
    return key


ANY = Converter(lambda value: value, _checked, str, text_key)


def _read_whole(value: Any) -> int:
    if type(value) is int:
        return value
    fits = isinstance(value, float) and value.is_integer()
    if isinstance(value, JsonNumber) and value.adjusted() < 400:  # 1e999999999 would take too long
        fits = value == value.to_integral_value()
    if not fits:
        raise expected("a whole number", value)
    return int(value)


def _write_whole(value: Any) -> int:
    if type(value) is int or (isinstance(value, int) and not isinstance(value, (bool, enum.Enum))):
        return value
    raise type_mismatch("a whole number", value)


def _read_real(value: Any) -> float:
    if type(value) is float:
        return value
    if isinstance(value, bool) or not isinstance(value, (int, JsonNumber)):
        raise expected("a number", value)
    try:
        return float(value)
    except OverflowError:
        raise expected("a number in the range of a float", value) from None


def _write_real(value: Any) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise type_mismatch("a number", value)
    try:
        real = float(value)
    except OverflowError:
        real = math.inf
    if not math.isfinite(real):
        raise UnfitError(f"JSON cannot represent {shown(value)}; use None, or omit the value")
    if real != value:
        raise UnfitError(f"a float cannot represent {value} exactly; declare it as int or Decimal")
    return real


def _read_decimal(value: Any) -> Decimal:
    if not isinstance(value, (str, int, float, Decimal)) or isinstance(value, bool):
        raise expected("a decimal number", value)
    try:
        number = Decimal(value if not isinstance(value, float) else repr(value))
    except ArithmeticError:
        raise expected("a decimal number", value) from None
    if not number.is_finite():
        raise expected("a decimal number", value)
    return number


def _write_decimal(value: Any) -> str:
    if not isinstance(value, Decimal):
        raise type_mismatch("a Decimal", value)
    if not value.is_finite():
        raise UnfitError(f"JSON cannot represent {value}; use None, or omit the value")
    return str(value)


def _exact(kind: type[Any], wanted: str) -> Converter:
    """Returns the converter for a type that JSON supports natively."""

    def read(value: Any) -> Any:
        if not isinstance(value, kind):
            raise expected(wanted, value)
        return value

    def write(value: Any) -> Any:
        if type(value) is kind:
            return value
        if not isinstance(value, kind) or isinstance(value, enum.Enum):
            raise type_mismatch(wanted, value)
        return value

    return Converter(read, write)


def _as_text(
    kind: type[T], to: Callable[[T], str], of: Callable[[Any], T], wanted: str, but: Any = ()
) -> Converter:
    """Returns the converter for a type that is encoded as a string, both as a value and
    as a key.
    """

    def read(value: Any) -> T:
        try:
            return of(value)
        except (ValueError, TypeError, AttributeError, ArithmeticError) as error:
            raise PayloadError(f"expected {wanted}, got {shown(value)}: {error}") from error

    def write(value: Any) -> str:
        if not isinstance(value, kind) or isinstance(value, but):
            raise type_mismatch(f"{wanted} ({kind.__name__})", value)
        return to(value)

    return Converter(read, write, read, write)


def _bytes(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise ValueError(str(error)) from error


def _base64(value: bytes | bytearray) -> str:
    return base64.b64encode(value).decode()


def _number_key(read: Callable[[Any], Any], write: Callable[[Any], Any]) -> Converter:
    def read_key(text: str) -> Any:
        return read(jsontext.loads(text.encode()))

    return Converter(read, write, read_key, lambda value: jsontext.text(write(value)).decode())


_BOOL = _exact(bool, "true or false")
_STR = _exact(str, "text")
NOTHING = _exact(type(None), "null")

SCALARS: dict[Any, Converter] = {
    bool: _number_key(_BOOL.read, _BOOL.write),
    str: Converter(_STR.read, _STR.write, _STR.read, _STR.write),
    int: _number_key(_read_whole, _write_whole),
    float: _number_key(_read_real, _write_real),
    Decimal: Converter(_read_decimal, _write_decimal, _read_decimal, _write_decimal),
    datetime: _as_text(datetime, format_datetime, parse_datetime, "a date and time"),
    date: _as_text(date, date.isoformat, date.fromisoformat, "a date", datetime),
    time: _as_text(time, time.isoformat, parse_time, "a time"),
    timedelta: _as_text(timedelta, format_duration, parse_duration, "a duration"),
    UUID: _as_text(UUID, str, UUID, "a UUID"),
    bytes: _as_text(bytes, _base64, _bytes, "base64 text"),
    bytearray: _as_text(bytearray, _base64, lambda text: bytearray(_bytes(text)), "base64 text"),
}

REGISTERED: dict[Any, Converter] = {}


def is_registered(kind: Any) -> bool:
    """Returns whether the type was registered with `json_type`."""
    return kind in REGISTERED


def registered(value: object) -> Converter | None:
    """Returns the converter that was registered with `json_type` for the value's type, if any."""
    return REGISTERED.get(type(value)) if REGISTERED else None


def derived(kind: type[Any], base: type[Any]) -> Converter:
    """Returns the converter for a subclass of str, int or float."""
    inner = SCALARS[base]

    def read(value: Any) -> Any:
        try:
            return kind(inner.read(value))
        except ValueError as error:
            raise expected(kind.__name__, value) from error

    def write(value: Any) -> Any:
        if not isinstance(value, kind):
            raise type_mismatch(kind.__name__, value)
        return base(value)

    return Converter(read, write)


def unsupported(kind: type[Any]) -> Converter:
    """Returns the fallback converter for an unsupported type. It decodes by calling the type, and
    cannot encode.
    """

    def read(value: Any) -> Any:
        try:
            return kind(value)
        except PayloadError:
            raise
        except Exception as error:
            raise rejected(f"expected {kind.__name__}, got {shown(value)}", error) from error

    def write(value: Any) -> Any:
        raise UnfitError(
            f"{kind.__name__} cannot be encoded as JSON; make it a dataclass, or register it with "
            "json_type"
        )

    return Converter(read, write)
