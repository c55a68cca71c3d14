"""Codecs that convert between values and payloads, as protobuf or as JSON."""

import functools
from typing import Any, Generic, Protocol, TypeVar

from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.message import DecodeError, Message

from . import jsontext, jsonvalue, unionchecks
from .errors import PayloadError, UnfitError
from .protocol.callboard.type.v1.type_pb2 import Payload

T = TypeVar("T")
M = TypeVar("M", bound=Message)

PROTOBUF = "application/protobuf"
JSON = "application/json"


def media_type(content_type: str) -> str:
    """Returns a content type without its parameters, such as the state version."""
    return content_type.partition(";")[0].strip() if ";" in content_type else content_type


class Codec(Protocol[T]):
    """Encodes and decodes values of one type. A codec has no per-call state and may be shared."""

    @property
    def content_type(self) -> str:
        """The media type of encoded values."""

    @property
    def type_url(self) -> str:
        """Full name of the protobuf message; empty for JSON."""

    @property
    def file(self) -> Any:
        """The descriptor of the file that declares the message; None for JSON."""

    def encode(self, value: T) -> bytes:
        """Encodes a value. Raises TypeError if it is not a `T`."""

    def decode(self, payload: Payload) -> T:
        """Decodes a payload. Raises `PayloadError` if it does not contain a `T`."""

    def missing(self) -> T:
        """Returns the value to use for a missing argument or reply."""


class ProtoCodec(Generic[M]):
    """The codec for one protobuf message type. It also decodes ProtoJSON, for callers that do not
    have the proto.
    """

    content_type = PROTOBUF

    def __init__(self, message_type: type[M]) -> None:
        self.message_type = message_type
        self.type_url: str = message_type.DESCRIPTOR.full_name
        self.file: Any = message_type.DESCRIPTOR.file

    def encode(self, value: M) -> bytes:
        if not isinstance(value, self.message_type):
            raise TypeError(f"expected {self.type_url}, got {type(value).__name__}")
        # Serialize deterministically, so that an unchanged state with maps keeps the same bytes.
        return value.SerializeToString(deterministic=True)

    def decode(self, payload: Payload) -> M:
        kind = media_type(payload.content_type)
        if kind == PROTOBUF:
            if payload.type_url not in ("", self.type_url):
                raise PayloadError(f"expected {self.type_url}, got {payload.type_url}")
            message = self.message_type()
            try:
                message.ParseFromString(payload.data)
            except DecodeError as error:
                raise PayloadError(f"not a {self.type_url}: {error}") from error
            return message
        if kind == JSON:
            try:
                return json_format.Parse(payload.data.decode(), self.message_type())
            except (json_format.ParseError, UnicodeDecodeError) as error:
                raise PayloadError(f"not a {self.type_url} in JSON: {error}") from error
        raise PayloadError(f"expected {self.type_url}, got content type {kind!r}")

    def missing(self) -> M:
        return self.message_type()


class JsonCodec(Generic[T]):
    """The codec for JSON. It decodes to `value_type`: a dataclass, a typed container or a Pydantic
    model. If `value_type` is None, it returns plain JSON values.
    """

    content_type = JSON
    type_url = ""
    file: Any = None

    def __init__(self, value_type: Any = None) -> None:
        self.value_type = value_type
        self._converter = jsonvalue.converter_for(value_type)
        self._read = self._converter.read

    def encode(self, value: T) -> bytes:
        return self._with_checked_unions(value, jsonvalue.dumps(value, secrets=True))

    def _with_checked_unions(self, value: T, data: bytes) -> bytes:
        if self._records_in_unions:
            try:
                back = self._read(jsonvalue.loads(data))
            except Exception:  # Let the receiver reject the value with the usual error.
                return data
            unionchecks.check(value, back, self._records_in_unions)
        return data

    @functools.cached_property
    def _records_in_unions(self) -> frozenset[type[Any]]:
        try:
            return unionchecks.records_in_unions(self.value_type)
        except Exception:  # for example an annotation that only the host can resolve
            return frozenset()

    def encode_exactly(self, value: T) -> bytes:
        """Encodes a value.

        If the result would not decode to an equal value, raises `UnfitError` (a TypeError) with the
        path of the offending part.
        """
        return jsontext.text(self._converter.write(value))

    def decode(self, payload: Payload) -> T:
        if payload.content_type != JSON and media_type(payload.content_type) != JSON:
            raise PayloadError(f"expected JSON, got content type {payload.content_type!r}")
        value: T = self._read(jsonvalue.loads(payload.data))
        return value

    def decode_text(self, data: bytes) -> T:
        """Decodes JSON text. Raises `PayloadError` if it does not contain a `T`."""
        value: T = self._read(jsontext.loads(data))
        return value

    def missing(self) -> T:
        value: T = self._read(None)
        return value


class ReplyCodec(JsonCodec[T]):
    """The JSON codec for an action's reply, based on its return annotation."""

    def encode(self, value: T) -> bytes:
        data = jsonvalue.dumps_reply(value, self.value_type)
        return self._with_checked_unions(value, data) if self._records_in_unions else data


class ExactCodec(JsonCodec[T]):
    """The JSON codec for a step's result, which must decode to an equal value."""

    def encode(self, value: T) -> bytes:
        try:
            return self.encode_exactly(value)
        except UnfitError as error:
            raise TypeError(f"{error} (a step declares its type with returns=)") from error


def fill_payload(payload: Payload, codec: Codec[T], value: T) -> None:
    """Encodes a value into an existing `payload` message."""
    payload.data = codec.encode(value)
    payload.content_type = codec.content_type
    payload.type_url = codec.type_url


def any_payload(value: Any) -> Payload:
    """Encodes a message as protobuf, None as an empty payload, and any other value as JSON."""
    if value is None:
        return Payload()
    if isinstance(value, Message):
        name = value.DESCRIPTOR.full_name
        return Payload(content_type=PROTOBUF, type_url=name, data=value.SerializeToString())
    return Payload(content_type=JSON, data=jsonvalue.dumps(value))


def message_payload(message: Any) -> Payload:
    """Encodes a channel message: a protobuf message as protobuf, any other value as JSON."""
    if message is None:
        return Payload(content_type=JSON, data=jsonvalue.dumps(None))
    return any_payload(message)


def struct_value(message: Message) -> Any:
    """Converts a `google.protobuf.Value` to a JSON value, turning whole doubles back into ints."""
    return _whole(json_format.MessageToDict(message))


def _whole(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _whole(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_whole(item) for item in value]
    if isinstance(value, float) and value.is_integer() and abs(value) <= 2**53:
        return int(value)
    return value


def any_value(payload: Payload | None) -> Any:
    """Decodes a payload of unknown type; the inverse of `any_payload`.

    Returns a JSON value, a protobuf message whose type is imported in this process, or None for an
    empty payload. Returns any other content as bytes.
    """
    if payload is None or not payload.content_type:
        return None
    kind = media_type(payload.content_type)
    if kind == JSON:
        return jsonvalue.loads(payload.data)
    if kind != PROTOBUF:
        return payload.data
    try:
        descriptor = descriptor_pool.Default().FindMessageTypeByName(payload.type_url)
    except KeyError:
        return payload.data
    return message_factory.GetMessageClass(descriptor).FromString(payload.data)
