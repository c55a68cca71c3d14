"""Carries the class and the fields of an error through the journal."""

from __future__ import annotations

import base64
import contextlib
import functools
from types import SimpleNamespace
from typing import Any

from . import errorfields, jsontext, loadedclasses, typedvalues
from .errorfields import ERROR_CLASS_BYTES_MAX, GROUP, STANDARD_FIELDS, Stored
from .errors import CallError
from .protocol.callboard.type.v1 import type_pb2

_COMBINED_CLASSES_MAX = 256
#: A handler for any `CallError` decides by these fields, so they are always the operation's.
_OPERATION_FIELDS = ("reason", "crashed", "metadata")


class _Combined:
    """Marks a class that is both an ordinary exception and an operation's error."""

    _plain: CallError
    _callboard_stored: Stored

    def __str__(self) -> str:
        return str(vars(self).get("__text__", self._plain))

    def __reduce__(self) -> tuple[Any, ...]:
        return _restore, (self._plain, self._callboard_stored)

    def __getattr__(self, name: str) -> Any:
        if name in STANDARD_FIELDS:
            return getattr(self._plain, name)
        if name in vars(self).get("_callboard_stored", {}).get("missing", ()):
            raise _not_stored(name)
        parent: Any = super()
        with contextlib.suppress(Exception):
            return parent.__getattr__(name)
        return object.__getattribute__(self, name)

    def fill(self, error: type_pb2.CallError) -> None:
        """Writes the operation's error, because the exception's own `code` can be any value."""
        self._plain.fill(error)


class _PartialObject(SimpleNamespace):
    """The numbers of a field that is not data, such as the status code of a response."""

    def __getattr__(self, name: str) -> Any:
        raise _not_stored(name)


def describe(error: BaseException) -> str:
    """Returns the error's `error_class`."""
    stored = errorfields.store(error)
    text = jsontext.text(stored)
    return text.decode() if any(stored.values()) and len(text) <= ERROR_CLASS_BYTES_MAX else ""


def restore(plain: CallError, description: str) -> CallError:
    """Returns the error as an instance of the most specific of its classes that is loaded."""
    # A child in another language has another format.
    with contextlib.suppress(ValueError, LookupError, TypeError):
        return _restore(plain, jsontext.loads(description.encode()))
    return plain


def plain_error(error: Exception) -> Exception:
    """Returns an operation's error without the class of the step's ordinary exception."""
    return error._plain if isinstance(error, _Combined) else error


def _not_stored(name: str) -> AttributeError:
    return AttributeError(
        f"{name!r} was not stored with the step's error, because it is too large or is not data; "
        "catch the error inside the step, and return or raise the values that you need"
    )


def _restore(plain: CallError, stored: Stored) -> CallError:
    if "wire" in stored:
        plain = CallError.from_proto(
            type_pb2.CallError.FromString(base64.b64decode(stored["wire"]))
        )
    kinds = (loadedclasses.find(name, Exception) for name in stored["python"])
    values = {}
    for name, field in stored["fields"].items():
        with contextlib.suppress(ValueError):
            values[name] = _restore_field(plain, field)
    for kind in kinds:
        if kind is not None and errorfields.is_own(kind):
            with contextlib.suppress(Exception):
                return _create(kind, plain, values, stored)
    return _create(type(plain), plain, values, stored)


def _restore_field(plain: CallError, field: Any) -> Any:
    """A nested error is an operation's error too, so that the rest of `except*` fails the run."""
    if isinstance(field, list):
        return typedvalues.join(*field)
    if "numbers" in field:
        return _PartialObject(**typedvalues.join(*field["numbers"]))
    if "errors" in field:
        return [_restore(plain, one) for one in field["errors"]]
    return _restore(plain, field["error"])


def _create(kind: Any, plain: CallError, values: dict[str, Any], stored: Stored) -> CallError:
    base: Any = type(plain)
    fields = {"args": plain.args, **values}
    if issubclass(kind, CallError):
        fields = vars(plain) | fields
    if not issubclass(kind, base) or "__text__" in values or stored.get("missing"):
        kind = _combine(kind, base)
        fields |= {name: getattr(plain, name) for name in _OPERATION_FIELDS}
        fields |= {"_plain": plain, "_callboard_stored": stored, "own_reason": values.get("reason")}
    error: CallError = _allocate(kind, values)
    for name, value in fields.items():
        with contextlib.suppress(AttributeError, TypeError):
            object.__setattr__(error, name, value)
    return error


def _allocate(kind: Any, values: dict[str, Any]) -> Any:
    """The constructor's parameters are unknown, so it does not run."""
    if issubclass(kind, GROUP):
        return GROUP.__new__(kind, values["message"], values["exceptions"])
    if hasattr(kind, "from_exception_data"):
        return _validation_error(kind, values)
    return (OSError if issubclass(kind, OSError) else kind).__new__(kind)


def _validation_error(kind: Any, values: dict[str, Any]) -> Any:
    from pydantic_core import PydanticCustomError

    lines = [
        {
            "type": PydanticCustomError(line["type"], line["msg"], line.get("ctx")),
            "loc": tuple(line["loc"]),
            "input": "(not stored)",
        }
        for line in values["__lines__"]
    ]
    return kind.from_exception_data(values["title"], lines)


@functools.lru_cache(_COMBINED_CLASSES_MAX)
def _combine(kind: Any, base: Any) -> Any:
    # These attributes hide properties of the same names, which may be read-only.
    names: dict[str, Any] = dict.fromkeys(_OPERATION_FIELDS)
    names["__qualname__"] = f"{base.__name__}.{kind.__name__}"
    bases = (kind,) if issubclass(kind, base) else (kind, base)
    return type(kind.__name__, (_Combined, *bases), names)
