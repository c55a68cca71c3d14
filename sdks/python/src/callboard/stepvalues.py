"""Encodes the results, checkpoints and arguments of steps."""

import contextlib
import hashlib
import operator
from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Any

from google.protobuf.message import Message

from . import itemorder, jsontext, typedvalues, valuedetails
from .actor import default_codec
from .codec import (
    JSON,
    PROTOBUF,
    Codec,
    ExactCodec,
    JsonCodec,
    any_payload,
    fill_payload,
    media_type,
)
from .errors import PayloadError
from .protocol.callboard.type.v1.type_pb2 import Payload
from .sortedsets import with_stable_order
from .unstablefields import find_ignored, find_renamed, find_undeclared

#: Larger arguments are sent as a hash.
ARGUMENT_BYTES_MAX = 4096
#: Limits the notices about one value.
IGNORED_FIELDS_MAX = 32
#: A value that its declared type cannot restore is stored as `{"$pythonTypes": ..., "value": ...}`.
#: The first field has a description of `typedvalues`, or an object with `valuedetails`.
_TYPES = "$pythonTypes"
#: With this content type, a host of 0.2.0 blocks the run instead of misreading the wrapper.
_WRAPPER_TYPE = "application/x.callboard+json"
#: The content type of JSON that only a declared type can restore, such as the value of an enum.
_DECLARED_TYPE = f"{JSON}; python-type=declared"


class StepCodec:
    """The encoding of a value whose declared type is `kind`, or None."""

    def __init__(self, kind: Any = None) -> None:
        self._is_declared = kind not in (None, Any, object)
        self._codec = default_codec(kind, ExactCodec)

    def encode(self, value: object, *, details: bool = True) -> Payload:
        """Raises TypeError or ValueError if the value could not be decoded again."""
        if value is None:
            # An empty payload would decode to an empty message. `missing` rejects other types.
            return Payload() if self._codec.missing() is None else _json(None)
        if isinstance(value, Message) and self._codec.content_type == JSON:
            return any_payload(value)
        try:
            payload = Payload()
            fill_payload(payload, self._codec, value)
            if not _has_types(value) and (self._is_declared or not _has_ordered_dict(value)):
                return self._with_details(value, payload) if details else payload
            plain, types = typedvalues.split(value)
        except TypeError, NameError:  # the latter for an annotation that cannot be resolved
            plain, types = typedvalues.split(value)
            if self._is_declared and (types is None or self._codec.content_type != JSON):
                raise
        payload = _wrap(types, plain)
        self.decode(payload)
        return payload

    def decode(self, payload: Payload) -> Any:
        """Raises `PayloadError`."""
        codec = self._codec
        if not payload.content_type:
            return codec.missing()
        if media_type(payload.content_type) == PROTOBUF:
            if codec.content_type == JSON:
                return typedvalues.read_message(payload)
            typedvalues.check_field_types(message := codec.decode(payload))
            return message
        if codec.content_type == PROTOBUF and payload.data == b"null":
            return None
        stored: Any = jsontext.loads(payload.data) if _TYPES.encode() in payload.data else None
        has_details = _has_types(stored) and isinstance(stored[_TYPES], dict)
        needs_type = has_details or payload.content_type.startswith(_DECLARED_TYPE)
        if needs_type and not self._is_declared:
            raise PayloadError(
                "the result was stored for a declared type, which the step no longer has; give "
                "its function a return annotation, or pass `returns=`"
            )
        if not _has_types(stored):
            value = self._decode_declared(payload)
            return with_stable_order(value) if self._is_declared else value
        if isinstance(details := stored[_TYPES], dict):
            value = self._decode_declared(_json(stored["value"]))
            return with_stable_order(valuedetails.restore(value, details, typedvalues.join))
        try:
            return typedvalues.join(stored["value"], stored[_TYPES])
        except PayloadError:
            # A type such as `dict` would accept the JSON, and return other values than before.
            plain = _json(stored["value"])
            if not self._is_declared or _is_plain(value := self._decode_declared(plain)):
                raise
            return with_stable_order(value)

    def renamed_fields(
        self, payload: Payload, decoded: object, *, counts_removed: bool = False
    ) -> list[str]:
        """Names the fields of a stored value that a deploy has probably renamed."""
        return list(dict.fromkeys(find_renamed(*self._compare(payload, decoded), counts_removed)))

    def ignored_fields(self, payload: Payload, decoded: object) -> list[str]:
        """Names the fields of a stored value that its type has not read."""
        stored, current = self._compare(payload, decoded)
        return [] if stored is None else list(find_ignored(stored, current, decoded))

    def _compare(self, payload: Payload, decoded: object) -> tuple[object, object]:
        """Returns the stored JSON and that of the decoded value, if their fields may differ."""
        has_types = self._is_declared or media_type(payload.content_type) == _WRAPPER_TYPE
        if not has_types or b"{" not in payload.data:
            return None, None
        try:
            current = self.encode(decoded, details=False)
        except Exception:  # The serializer of a type that is only received can raise anything.
            return None, None
        formats = {media_type(it.content_type) for it in (payload, current)}
        if current.data == payload.data or not formats <= {JSON, _WRAPPER_TYPE}:
            return None, None
        return _unwrap(payload), _unwrap(current)

    def _decode_declared(self, payload: Payload) -> Any:
        value = self._codec.decode(payload)
        if not self._is_declared:
            return value
        return itemorder.restore(value, payload.data, self._codec.encode)

    def _with_details(self, value: object, payload: Payload) -> Payload:
        if not self._is_declared or payload.content_type != JSON:
            return payload
        try:
            decoded = self._decode_declared(payload)
        except PayloadError:  # Corrected code can read the result without repeating the step.
            return payload
        details = valuedetails.find(value, decoded, typedvalues.split, payload.data)
        if details:
            return _wrap(details, jsontext.loads(payload.data))
        if not _is_plain(decoded):
            payload.content_type = _DECLARED_TYPE
        return payload


def describe_ignored(codec: Codec[Any], payload: Payload, value: object, subject: str) -> list[str]:
    """Describes the fields of an input or a signal that its type ignores. The node compares
    these messages between executions, so they name only the subject and the field.
    """
    # A plain container keeps every field, and need not be encoded again.
    if not isinstance(codec, JsonCodec) or codec.value_type in (None, dict, list, dict[str, Any]):
        return []
    fields = StepCodec(codec.value_type).ignored_fields(payload, value)
    undeclared = find_undeclared(codec.value_type, value, counts_removed=True)
    return describe_fields(subject, [*fields, *undeclared])


def describe_fields(subject: str, fields: Iterable[str]) -> list[str]:
    """Returns a message for each field that a deploy may have renamed."""
    return [
        f"{subject} has the field {field!r}, which its type no longer reads; if you have renamed "
        "or removed the field, keep the old one until its runs have finished, or give a Pydantic "
        "field an alias"
        for field in list(dict.fromkeys(fields))[:IGNORED_FIELDS_MAX]
    ]


def fingerprint(name: str, arguments: tuple[object, ...]) -> Payload:
    """Encodes a step's arguments in the same way in every process."""
    try:
        payload = _json(typedvalues.split(arguments, sort=True)[0])
    except TypeError as error:
        advice = "to pass a client or a service, use a lambda"
        raise TypeError(f"step {name!r} cannot take the argument {error}; {advice}") from error
    if len(payload.data) > ARGUMENT_BYTES_MAX:
        return _json(hashlib.sha256(payload.data).hexdigest())
    return payload


def check_copy(
    name: str, given: tuple[object, ...], used: tuple[object, ...], warn: Callable[[str, str], None]
) -> None:
    """Warns if an attempt has changed its copy of the step's arguments."""
    # The error means that the step has added a value that is not data.
    with contextlib.suppress(TypeError, ValueError, RecursionError):
        if all(map(operator.is_, given, used, strict=True)):
            return
        if fingerprint(name, given) == fingerprint(name, used):
            return
    warn(
        "ARGUMENTS_CHANGED",
        f"the step {name!r} has changed its copy of an argument, which the function does not see; "
        "return the value from the step",
    )


def _json(plain: object) -> Payload:
    return Payload(content_type=JSON, data=jsontext.text(plain))


def _wrap(types: object, plain: object) -> Payload:
    return Payload(content_type=_WRAPPER_TYPE, data=jsontext.text({_TYPES: types, "value": plain}))


def _unwrap(payload: Payload) -> object:
    stored: Any = jsontext.loads(payload.data)
    return stored["value"] if _has_types(stored) else stored


def _is_plain(value: object) -> bool:
    try:
        return typedvalues.split(value)[1] is None
    except TypeError:
        return False


def _has_ordered_dict(value: object) -> bool:
    """Plain JSON accepts an `OrderedDict`, but would restore it as a `dict`."""
    if isinstance(value, dict):
        return isinstance(value, OrderedDict) or any(map(_has_ordered_dict, value.values()))
    return isinstance(value, list) and any(map(_has_ordered_dict, value))


def _has_types(value: object) -> bool:
    return isinstance(value, dict) and value.keys() == {_TYPES, "value"}
