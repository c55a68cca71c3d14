"""Describes an error for the journal: its classes, text, fields and causes."""

import base64
import contextlib
import inspect
import re
from collections.abc import Mapping
from typing import Any

from . import errorchanges, jsontext, loadedclasses, positionnames, typedvalues
from .errors import ActorError, CallError, Code

ERROR_CLASS_BYTES_MAX = 16 * 1024
#: How deeply causes and groups can nest.
DEPTH_MAX = 5
STANDARD_FIELDS = frozenset({"args", *vars(CallError(Code.UNKNOWN, ""))})
#: Coroutines give the last two a meaning of their own.
_SKIPPED = (Exception, CallError, ActorError, StopIteration, StopAsyncIteration)
#: Matches the names of fields and keys that usually hold credentials.
_CREDENTIAL = re.compile(
    r"(authorization|cookies?|credentials?|password|secret|token|(api|access|private|secret).?key"
    r"|dsn|connection.?string)$|^_?auth$",
    re.IGNORECASE,
)
#: The objects in these fields describe the request, with its URL and its headers.
_REQUEST_FIELDS = ("config", "options", "request", "request_info")

#: Has the classes in `python`, the `fields`, and the names of the `missing` fields. A nested
#: `CallError` also has its protobuf form in `wire`. `declared` belongs to `errorchanges`, and
#: `names` to `positionnames`.
Stored = dict[str, Any]


def is_own(kind: type[Any]) -> bool:
    """Returns whether a restored error can have this class, in addition to the standard ones."""
    return issubclass(kind, Exception) and kind not in _SKIPPED


def store(error: BaseException, *, depth: int = 0) -> Stored:
    """Describes the error. It omits the largest fields until the description fits."""
    if "_callboard_stored" in vars(error):
        return dict(vars(error)["_callboard_stored"])
    values = _values(error)
    # Programs wrap an exception in an ActorError to keep its secrets inside the host.
    if not isinstance(error, CallError) and isinstance(error.__cause__, Exception):
        values["__cause__"] = error.__cause__
    fields = {}
    sizes = {}
    for name, value in values.items():
        if _is_credential(name, value):
            continue
        with contextlib.suppress(Exception):
            field = _store_field(value, depth + 1)
            sizes[name] = len(jsontext.text(field))
            fields[name] = field
    kinds = [kind for kind in type(error).__mro__ if is_own(kind)]
    stored: Stored = {"python": [loadedclasses.name_of(kind) for kind in kinds], "fields": fields}
    if declared := errorchanges.describe_classes(kinds):
        stored["declared"] = declared
    if names := positionnames.describe({name: values[name] for name in fields}):
        stored["names"] = names
    while True:
        stored["missing"] = sorted(values.keys() - fields)
        if not fields or len(jsontext.text(stored)) <= ERROR_CLASS_BYTES_MAX:
            return stored
        del fields[max(fields, key=sizes.__getitem__)]


def _values(error: Any) -> dict[str, Any]:
    slots = [name for name, _ in inspect.getmembers(type(error), inspect.ismemberdescriptor)]
    is_standard = isinstance(error, CallError)
    values = {}
    for name in ("args", "reason", *slots, *vars(error)):
        if not name.startswith("__") and not (is_standard and name in STANDARD_FIELDS):
            with contextlib.suppress(Exception):
                values[name] = getattr(error, name)
    if "__notes__" in vars(error):
        values["__notes__"] = error.__notes__
    with contextlib.suppress(Exception):
        if not is_standard:
            values["__text__"] = str(error)
        # Pydantic's ValidationError keeps its content outside Python's attributes.
        if hasattr(type(error), "from_exception_data"):
            # The input can be a whole request, with its passwords.
            lines = jsontext.loads(error.json(include_url=False, include_input=False).encode())
            values |= {"title": error.title, "__lines__": lines}
    return values


def _is_credential(name: object, value: object) -> bool:
    if value is None or isinstance(value, (int, float)):
        return False
    is_request = name in _REQUEST_FIELDS and not isinstance(value, (str, list))
    return is_request or _CREDENTIAL.search(str(name)) is not None


def _without_credentials(value: Any) -> Any:
    """Removes entries such as the header `Authorization`, at any depth of mappings and lists."""
    if isinstance(value, Mapping):
        entries = ((key, item) for key, item in value.items() if not _is_credential(key, item))
        return {key: _without_credentials(item) for key, item in entries}
    return type(value)(map(_without_credentials, value)) if type(value) in (list, tuple) else value


def _store_field(value: Any, depth: int) -> Any:
    if isinstance(value, Exception):
        return {"error": _store_nested(value, depth)}
    if (
        isinstance(value, (list, tuple))
        and value
        and all(isinstance(it, Exception) for it in value)
    ):
        return {"errors": [_store_nested(one, depth) for one in value]}
    try:
        return list(typedvalues.split(_without_credentials(value)))
    except TypeError:
        # The texts of a client or of a request may be credentials, so only numbers are kept.
        names = [name for name in dir(value) if not name.startswith("_")]
        public = {name: inspect.getattr_static(value, name, None) for name in names}
        if numbers := {name: one for name, one in public.items() if isinstance(one, (int, float))}:
            return {"numbers": list(typedvalues.split(numbers))}
        raise


def _store_nested(error: Exception, depth: int) -> Stored:
    if depth > DEPTH_MAX:
        raise ValueError("the errors are nested too deeply")
    stored = store(error, depth=depth)
    if isinstance(error, CallError):
        stored["wire"] = base64.b64encode(error.to_proto().SerializeToString()).decode()
    return stored
