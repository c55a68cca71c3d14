"""Carries the class and the fields of an error through the journal."""

import base64
import contextlib
import functools
import sys
from collections.abc import Callable
from types import FrameType, SimpleNamespace
from typing import Any

from . import (
    errorchanges,
    errorfields,
    errorhandlers,
    jsontext,
    loadedclasses,
    positionnames,
    typedvalues,
)
from .errorfields import ERROR_CLASS_BYTES_MAX, STANDARD_FIELDS, Stored
from .errors import ActorError, CallError, Code
from .protocol.callboard.type.v1 import type_pb2

_COMBINED_CLASSES_MAX = 256
#: `error.own_code` is the exception's own `code` in any handler.
_OWN_PREFIX = "own_"


class _Combined:
    """Marks a class that is both an ordinary exception and an operation's error. Its text and the
    fields of `CallError` are the operation's, except in a handler for the exception's class.
    """

    _plain: CallError
    _callboard_stored: Stored
    #: True if every reader gets the exception's own fields, as for a cause.
    _callboard_is_own = False
    _callboard_warn: Callable[[str, str], None] | None = None

    def __str__(self) -> str:
        is_own = _shows_own_fields(self, sys._getframe(1))
        return str(vars(self).get("__text__", self._plain) if is_own else self._plain)

    def __reduce__(self) -> tuple[Any, ...]:
        is_own = _shows_own_fields(self, sys._getframe(1))
        return _restore, (self._plain, self._callboard_stored, is_own)

    def __getattribute__(self, name: str) -> Any:
        if name not in STANDARD_FIELDS or _shows_own_fields(self, reader := sys._getframe(1)):
            return super().__getattribute__(name)
        _warn_if_ambiguous(self, name, reader)
        return getattr(self._plain, name)

    def __setattr__(self, name: str, value: object) -> None:
        if name in STANDARD_FIELDS and not _shows_own_fields(self, sys._getframe(1)):
            setattr(self._plain, name, value)
        else:
            object.__setattr__(self, name, value)

    def __getattr__(self, name: str) -> Any:
        if name in STANDARD_FIELDS:
            return getattr(self._plain, name)
        if name.removeprefix(_OWN_PREFIX) in STANDARD_FIELDS:
            return object.__getattribute__(self, name.removeprefix(_OWN_PREFIX))
        if name in vars(self).get("_callboard_stored", {}).get("missing", ()):
            error = _not_stored(name)
            # `getattr` with a default and `hasattr` hide the error.
            if self._callboard_warn is not None and not errorhandlers.is_of_sdk(sys._getframe(1)):
                self._callboard_warn("FIELD_NOT_STORED", str(error))
            raise error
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


def restore(
    plain: CallError, description: str, warn: Callable[[str, str], None], is_foreign: bool = False
) -> CallError:
    """Returns the error as an instance of the most specific of its classes that is loaded.
    `is_foreign` is true if another application may have raised it.
    """
    # A child in another language has another format.
    with contextlib.suppress(ValueError, LookupError, TypeError):
        stored: Any = jsontext.loads(description.encode())
        if is_foreign:
            errorchanges.forget_classes(stored)
        elif change := errorchanges.find_change(stored) or _find_renumbered(plain, stored):
            warn("ERROR_NOT_RESTORED", change)
        error = _restore(plain, stored, is_own=False)
        if isinstance(error, _Combined):
            error._callboard_warn = warn
        return error
    return plain


def plain_error(error: Exception) -> Exception:
    """Returns an operation's error without the class of the step's ordinary exception."""
    return error._plain if isinstance(error, _Combined) else error


def _shows_own_fields(error: Any, reader: FrameType) -> bool:
    if errorhandlers.is_of_sdk(reader):
        return False
    if error._callboard_is_own or reader.f_locals.get("self") is error:
        return True
    kinds = [kind for kind in type(error).__mro__[1:] if errorfields.is_own(kind)]
    return errorhandlers.names_class(error, reader, kinds)


def _warn_if_ambiguous(error: Any, name: str, reader: FrameType) -> None:
    """The operation's message contains the exception's, so only the other fields can mislead."""
    if name in ("args", "message") or name not in error._callboard_stored["fields"]:
        return
    if error._callboard_warn is None or errorhandlers.is_of_sdk(reader):
        return
    if not errorhandlers.names_class(error, reader, (CallError, ActorError, Code)):
        error._callboard_warn(
            "AMBIGUOUS_FIELD",
            f"the function reads {name!r} of a step's {type(error).__name__}, and gets the value "
            f"of the operation; catch that class or read {_OWN_PREFIX}{name} for the exception's "
            "own value, or else catch CallError",
        )


def _not_stored(name: str) -> AttributeError:
    return AttributeError(
        f"{name!r} was not stored with the step's error, because it is too large, is not data or "
        "may be a credential; "
        "catch the error inside the step, and return or raise the values that you need"
    )


def _restore(plain: CallError, stored: Stored, is_own: bool = True) -> CallError:
    error = _restore_class(plain, stored)
    if isinstance(error, _Combined):
        error._callboard_is_own = is_own
    return error


def _restore_class(plain: CallError, stored: Stored) -> CallError:
    if "wire" in stored:
        plain = CallError.from_proto(
            type_pb2.CallError.FromString(base64.b64decode(stored["wire"]))
        )
    kinds = (loadedclasses.find(name, Exception) for name in stored["python"])
    values = _restore_fields(plain, stored)
    for kind in kinds:
        if kind is not None and errorfields.is_own(kind):
            with contextlib.suppress(Exception):
                return _create(kind, plain, values, stored)
    return _create(type(plain), plain, values, stored)


def _find_renumbered(plain: CallError, stored: Stored) -> str | None:
    names = stored.get("names")
    if names and (name := positionnames.find_changed(names, _restore_fields(plain, stored))):
        return (
            f"a stored error now has {name!r} where it had another name; do not renumber an enum "
            "or reorder a named tuple while runs are unfinished"
        )
    return None


def _restore_fields(plain: CallError, stored: Stored) -> dict[str, Any]:
    values = {}
    for name, field in stored["fields"].items():
        with contextlib.suppress(ValueError):
            values[name] = _restore_field(plain, field)
    return values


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
        fields |= {"_plain": plain, "_callboard_stored": stored}
    error: CallError = _allocate(kind, values)
    for name, value in fields.items():
        with contextlib.suppress(AttributeError, TypeError):
            object.__setattr__(error, name, value)
    return error


def _allocate(kind: Any, values: dict[str, Any]) -> Any:
    """The constructor's parameters are unknown, so it does not run."""
    if issubclass(kind, BaseExceptionGroup):
        return BaseExceptionGroup.__new__(kind, values["message"], values["exceptions"])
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
    names = {"__qualname__": f"{base.__name__}.{kind.__name__}"}
    if hasattr(kind, "from_exception_data"):
        # That method calls the class with Pydantic's arguments, which `CallError` would reject.
        names["__init__"] = kind.__init__
    bases = (kind,) if issubclass(kind, base) else (kind, base)
    return type(kind.__name__, (_Combined, *bases), names)
