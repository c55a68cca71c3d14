"""Carries the class and the fields of an error through the journal."""

from __future__ import annotations

import contextlib
import functools
import inspect
from typing import Any

from . import jsontext, loadedclasses, typedvalues
from .errors import ActorError, CallError, Code

ERROR_CLASS_BYTES_MAX = 16 * 1024
_COMBINED_CLASSES_MAX = 256
_STANDARD_FIELDS = {"args", *vars(CallError(Code.UNKNOWN, ""))}
#: Coroutines give the last two a meaning of their own.
_SKIPPED = (Exception, CallError, ActorError, StopIteration, StopAsyncIteration)


class _Combined:
    """Marks a class that is both an ordinary exception and an operation's error."""

    _plain: CallError
    _description: str

    def __str__(self) -> str:
        return str(self._plain)

    def __reduce__(self) -> tuple[Any, ...]:
        return restore, (self._plain, self._description)


def describe(error: BaseException) -> str:
    """Returns the error's `error_class`. It omits fields that are too large or are not data."""
    if isinstance(error, _Combined):
        return error._description
    classes = [loadedclasses.name_of(kind) for kind in type(error).__mro__ if _is_own(kind)]
    if not classes:
        return ""
    slots = [name for name, _ in inspect.getmembers(type(error), inspect.ismemberdescriptor)]
    fields = {}
    sizes = {}
    for name in ("args", *slots, *vars(error)):
        if name.startswith("__") or (isinstance(error, CallError) and name in _STANDARD_FIELDS):
            continue
        with contextlib.suppress(Exception):
            field = list(typedvalues.split(getattr(error, name)))
            sizes[name] = len(jsontext.text(field))
            fields[name] = field
    while len(text := jsontext.text({"python": classes, "fields": fields})) > ERROR_CLASS_BYTES_MAX:
        if not fields:
            return ""
        del fields[max(fields, key=sizes.__getitem__)]
    return text.decode()


def restore(plain: CallError, description: str) -> CallError:
    """Returns the error as an instance of the most specific of its classes that is loaded."""
    # A child in another language has another format.
    with contextlib.suppress(ValueError, LookupError, TypeError):
        stored = jsontext.loads(description.encode())
        for name in stored["python"]:
            kind = loadedclasses.find(name, Exception)
            if kind is not None and _is_own(kind):
                with contextlib.suppress(Exception):
                    return _create(kind, plain, stored["fields"], description)
    return plain


def plain_error(error: Exception) -> Exception:
    """Returns an operation's error without the class of the step's ordinary exception."""
    return error._plain if isinstance(error, _Combined) else error


def _is_own(kind: type[Any]) -> bool:
    return issubclass(kind, Exception) and kind not in _SKIPPED


def _create(kind: Any, plain: CallError, fields: dict[str, Any], description: str) -> CallError:
    base: Any = type(plain)
    values = {}
    for name, (value, types) in fields.items():
        with contextlib.suppress(ValueError):
            values[name] = typedvalues.join(value, types)
    merged = {"args": plain.args, **values, **vars(plain)}
    if not issubclass(kind, base):
        # The cause keeps the exception's own `code` or `reason`, which the operation's hide.
        merged |= {"_plain": plain, "_description": description, "__cause__": _new(kind, values)}
        kind = _combine(kind, base)
    error: CallError = _new(kind, merged)
    return error


def _new(kind: Any, fields: dict[str, Any]) -> Any:
    """The constructor's parameters are unknown, so it does not run."""
    error = (OSError if issubclass(kind, OSError) else kind).__new__(kind)
    for name, value in fields.items():
        with contextlib.suppress(AttributeError, TypeError):
            object.__setattr__(error, name, value)
    return error


@functools.lru_cache(_COMBINED_CLASSES_MAX)
def _combine(kind: Any, base: Any) -> Any:
    # These attributes hide properties of the same names, which may be read-only.
    names: dict[str, Any] = dict.fromkeys(_STANDARD_FIELDS - {"args"})
    names["__qualname__"] = f"{base.__name__}.{kind.__name__}"
    return type(kind.__name__, (_Combined, kind, base), names)
