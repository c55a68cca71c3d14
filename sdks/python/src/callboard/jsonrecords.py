"""JSON converters for records: dataclasses and Pydantic models."""

import dataclasses
import enum
import functools
import re
import typing
from collections import deque
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any, Union

from . import jsontext
from .errors import PayloadError, UnfitError
from .generics import field_types
from .jsonconverters import (
    CONVERTERS_MAX,
    Converter,
    Resolver,
    expected,
    rejected,
    shown,
    type_mismatch,
)
from .jsontext import JsonNumber, in_order, member
from .jsontimes import format_duration, same_instant


def build(kind: Any, converter_for: Resolver) -> Converter | None:
    """Returns the converter for a record type, or None for other types."""
    record = typing.get_origin(kind) or kind
    if not isinstance(record, type):
        return None
    if dataclasses.is_dataclass(record):
        return _dataclass(converter_for, record, kind)
    # This method marks every type that Pydantic can validate: models, and types like SecretStr.
    if hasattr(kind, "__get_pydantic_core_schema__"):
        return _pydantic(kind)
    if hasattr(record, "model_validate"):
        return _model_like(record)
    return None


def _model_like(kind: Any) -> Converter:
    """Returns the converter for a non-Pydantic class with `model_validate` and `model_dump`."""

    def read(value: Any) -> Any:
        try:
            return kind.model_validate(value)
        except Exception as error:
            raise rejected(f"expected {kind.__name__}, got {shown(value)}", error) from error

    def write(value: Any) -> Any:
        if not isinstance(value, kind) or not hasattr(value, "model_dump"):
            raise type_mismatch(f"a {kind.__name__} with model_dump", value)
        return value.model_dump(mode="json")

    return Converter(read, write)


def _dataclass(converter_for: Resolver, kind: type[Any], declared: Any) -> Converter:
    """Returns the converter for a dataclass. `declared` includes any type arguments."""
    members: dict[str, Converter] = {}  # filled lazily, to support recursive types
    non_init = [one.name for one in dataclasses.fields(kind) if not one.init]

    def known() -> dict[str, Converter]:
        if not members:
            hints = field_types(declared)
            converters = {}
            for one in dataclasses.fields(kind):
                # Treat `name: str = None` as optional, despite its annotation.
                hint = Union[hints[one.name], None] if one.default is None else hints[one.name]
                converters[one.name] = converter_for(hint)
            members.update(converters)
        return members

    def read(value: Any) -> Any:
        if not isinstance(value, dict):
            raise expected(f"an object for {kind.__name__}", value)
        values = {}
        for name, one in (members or known()).items():
            if name in value:
                try:
                    values[name] = one.read(value[name])
                except PayloadError as error:
                    error.within(f".{name}")
                    raise
        rest = {name: values.pop(name) for name in non_init if name in values} if non_init else {}
        try:
            instance = kind(**values)
        except Exception as error:
            raise rejected(kind.__name__, error) from error
        for name, item in rest.items():
            object.__setattr__(instance, name, item)
        return instance

    def write(value: Any) -> dict[str, Any]:
        if type(value) is not kind:
            raise type_mismatch(f"a {kind.__name__}", value)
        written = {}
        for name, one in (members or known()).items():
            try:
                written[name] = one.write(getattr(value, name))
            except UnfitError as error:
                error.within(f".{name}")
                raise
            except AttributeError as error:
                raise UnfitError(f"{kind.__name__} has no value for its field {name}") from error
        _reject_undeclared(value, kind, members)
        return written

    return Converter(read, write)


def _reject_undeclared(value: Any, kind: type[Any], members: dict[str, Converter]) -> None:
    """Rejects attributes that are not declared fields, such as typos, which would be lost."""
    attributes = getattr(value, "__dict__", members)
    if len(attributes) <= len(members):
        return
    for name in _undeclared(value, members):
        raise _lost(kind, name)


def fields_to_send(value: Any) -> dict[str, Any]:
    """Returns the fields of a dataclass in a reply, an argument, a message or a log entry. Rejects
    any other attribute, unless the receiver's constructor would restore it.
    """
    kind: Any = type(value)
    fields = {name: getattr(value, name) for name in _dataclass_fields(kind)}
    for name in _undeclared(value, fields):
        try:
            restored = getattr(dataclasses.replace(value), name)
        except Exception:
            raise _lost(type(value), name) from None
        if difference(getattr(value, name), restored) is not None:
            raise _lost(type(value), name)
    return fields


@functools.lru_cache(CONVERTERS_MAX)
def _dataclass_fields(kind: Any) -> tuple[str, ...]:
    return tuple(one.name for one in dataclasses.fields(kind))


def _undeclared(value: Any, fields: dict[str, Any]) -> list[str]:
    return [
        name
        for name in getattr(value, "__dict__", ())
        if name not in fields and not name.startswith("_") and not hasattr(type(value), name)
    ]


def _lost(kind: type[Any], name: str) -> UnfitError:
    return UnfitError(
        f"{kind.__name__} has no field {name}, so its value would be lost; declare it, or "
        "start its name with _ if it does not need to be stored"
    ).within(f".{name}")


#: The placeholder that Pydantic writes for a secret.
_MASK = "**********"
_YEARS = re.compile(r"-?P\d+Y")


def _pydantic(kind: Any) -> Converter:
    """Returns the converter for a Pydantic type.

    Decoding validates, and accepts field names and aliases. Encoding uses field names, omits
    computed fields and includes secrets, so that the result can be decoded again.
    """
    from pydantic import TypeAdapter

    adapter: Any = TypeAdapter(kind)
    name = getattr(kind, "__name__", str(kind))

    def read(value: Any) -> Any:
        text = jsontext.text(_digits(value))
        try:
            return adapter.validate_json(text, by_alias=True, by_name=True)
        except ValueError as error:
            raise _invalid(name, error) from error

    def write(value: Any) -> Any:
        if not isinstance(value, kind):
            raise type_mismatch(f"a {name}", value)
        return model(value, adapter)

    return Converter(read, write)


def _invalid(name: str, error: ValueError) -> PayloadError:
    """Converts Pydantic's first validation error to a one-line error with its path."""
    errors: list[Any] = getattr(error, "errors", list)()
    if not errors:
        return PayloadError(f"{name}: {error}")
    problem = PayloadError(f"{errors[0]['msg']}, got {shown(errors[0].get('input'))}")
    for step in reversed(errors[0]["loc"]):
        problem.within(f"[{step}]" if isinstance(step, int) else member(step))
    return problem


def model(value: Any, adapter: Any = None) -> Any:
    """Encodes a Pydantic value so that it can be decoded again. Raises `UnfitError`."""
    if adapter is None:
        from pydantic import TypeAdapter

        adapter = TypeAdapter(type(value))
    options = {"by_alias": False, "round_trip": True, "warnings": False}

    def dump() -> Any:
        return adapter.dump_python(value, **options)

    try:
        dumped = adapter.dump_python(value, mode="json", **options)
        if masked(dumped):
            dumped = _unmask(dumped, _parts(value, dump))
        dumped = normalized(dumped, value, dump)
    except ValueError as error:
        raise unwritable(value, error) from error
    return dumped


def unwritable(value: Any, error: ValueError) -> UnfitError:
    """Converts the error of Pydantic's encoder, which has no path."""
    if not isinstance(error, UnicodeDecodeError) and "utf-8" not in str(error):
        return UnfitError(f"{type(value).__name__}: {error}")
    return UnfitError(
        f"{type(value).__name__}: {error}; bytes need "
        'ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")'
    ).within(next(_binary_paths(_opened(value), ""), ""))


def _binary_paths(value: Any, path: str) -> Iterator[str]:
    """Yields the paths of the bytes that are not UTF-8."""
    if isinstance(value, bytes) and value.decode(errors="replace").encode() != value:
        yield path
    elif isinstance(value, dict):
        for name, item in value.items():
            yield from _binary_paths(item, path + member(str(name)))
    elif isinstance(value, list):
        for at, item in enumerate(value):
            yield from _binary_paths(item, f"{path}[{at}]")


def normalized(plain: Any, value: Any, dump: Callable[[], Any]) -> Any:
    """Sorts the items of each set in Pydantic's JSON output, and rewrites durations with years.

    The order of a set differs between processes, but a retried call must have the same bytes in
    every process. Pydantic writes 365 days as a year, which the SDKs refuse because years differ in
    length. `dump` returns the Python-mode output, which shows the original types.
    """
    return _normalize(plain, _parts(value, dump)) if _may_change(plain) else plain


class _Unordered(list[Any]):
    """The items of a set."""


def _parts(value: Any, dump: Callable[[], Any]) -> Any:
    """Returns the content of a Pydantic value, with its sets and secrets unconverted."""
    try:
        return dump()
    except TypeError:  # Pydantic turns a set of records into a set of unhashable dicts
        return _opened(value)


def _opened(value: Any) -> Any:
    if getattr(value, "__pydantic_root_model__", False):
        return _opened(value.root)
    names = _field_names(value)
    if names is not None:
        return {name: _opened(getattr(value, name, None)) for name in names}
    if isinstance(value, dict):
        return {name: _opened(item) for name, item in value.items()}
    if isinstance(value, (set, frozenset)):
        return _Unordered(map(_opened, value))
    return list(map(_opened, value)) if isinstance(value, (list, tuple, deque)) else value


def _has_years(plain: Any) -> bool:
    return isinstance(plain, str) and _YEARS.match(plain) is not None


def _may_change(plain: Any) -> bool:
    if isinstance(plain, dict):
        return any(map(_may_change, plain.values()))
    if isinstance(plain, list):
        return len(plain) > 1 or any(map(_may_change, plain))
    return _has_years(plain)


def _normalize(plain: Any, value: Any) -> Any:
    if isinstance(value, timedelta) and _has_years(plain):
        return format_duration(value)
    if isinstance(plain, dict) and isinstance(value, dict):
        return {name: _normalize(item, inner) for name, item, inner in _pair_fields(plain, value)}
    groups = (list, tuple, set, frozenset, deque)
    if isinstance(plain, list) and isinstance(value, groups) and len(plain) == len(value):
        items = [_normalize(item, inner) for item, inner in zip(plain, value, strict=True)]
        return in_order(items) if isinstance(value, (set, frozenset, _Unordered)) else items
    return plain


def _pair_fields(plain: dict[str, Any], value: dict[Any, Any]) -> Iterator[tuple[str, Any, Any]]:
    """Yields each field's name, JSON value and original value. Fields are matched by name, or by
    position if the names differ.
    """
    places = list(value.values()) if len(plain) == len(value) else [None] * len(plain)
    for (name, item), inner in zip(plain.items(), places, strict=True):
        yield name, item, value.get(name, inner)


def masked(plain: Any) -> bool:
    """Returns whether Pydantic's output contains a masked secret."""
    if isinstance(plain, dict):
        return any(map(masked, plain.values()))
    if isinstance(plain, list):
        return any(map(masked, plain))
    return bool(plain == _MASK)


def _unmask(plain: Any, value: Any) -> Any:
    """Replaces the masks in Pydantic's output with the real secrets."""
    secret = getattr(value, "get_secret_value", None)
    if secret is not None:
        revealed = secret()
        return revealed.decode() if isinstance(revealed, bytes) else revealed
    if isinstance(plain, dict) and isinstance(value, dict):
        return {name: _unmask(item, inner) for name, item, inner in _pair_fields(plain, value)}
    if isinstance(plain, list) and isinstance(value, (list, tuple)):
        return [_unmask(item, inner) for item, inner in zip(plain, value, strict=True)]
    return plain


def _digits(value: Any) -> Any:
    """Converts each `JsonNumber` to a string, so that Pydantic keeps all of its digits."""
    if isinstance(value, JsonNumber):
        return str(value)
    if isinstance(value, dict):
        return {name: _digits(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_digits(item) for item in value]
    return value


def difference(before: Any, after: Any) -> str | None:
    """Compares a value with its decoded copy. Returns the path and a description of the first
    difference, or None.
    """
    try:
        if before is after or bool(before == after):
            return None
    except Exception:  # for example, `==` on numpy arrays does not return a bool
        return None
    if same_instant(before, after):
        return None
    names = _field_names(before) if type(before) is type(after) else None
    if names is not None:
        steps = [(f".{name}", getattr(before, name), getattr(after, name)) for name in names]
    elif isinstance(before, dict) and isinstance(after, dict) and before.keys() == after.keys():
        steps = [(member(name), item, after[name]) for name, item in before.items()]
    elif isinstance(before, (list, tuple)) and isinstance(after, (list, tuple)):
        if len(before) != len(after):
            return f": {shown(before)} would be read back as {shown(after)}"
        steps = [(f"[{at}]", *pair) for at, pair in enumerate(zip(before, after, strict=True))]
    elif type(before) is type(after) and not _defines_eq(type(before)):
        return None  # compared by identity, so a copy is never equal
    else:
        cure = ""
        if isinstance(before, enum.Enum) and before.value == after:
            cure = "; with use_enum_values a Pydantic model also needs validate_default=True"
        return f": {shown(before)} would be read back as {shown(after)}{cure}"
    for step, one, other in steps:
        mismatch = difference(one, other)
        if mismatch is not None:
            return step + mismatch
    return None


def _defines_eq(kind: type[Any]) -> bool:
    return any("__eq__" in one.__dict__ for one in kind.__mro__ if one is not object)


def _field_names(value: Any) -> list[str] | None:
    """Returns the field names of a record, or None for other values."""
    if dataclasses.is_dataclass(value):
        return [one.name for one in dataclasses.fields(value)]
    fields = getattr(type(value), "model_fields", None)
    if isinstance(fields, dict):
        return [*fields, *(getattr(value, "model_extra", None) or ())]
    return None
