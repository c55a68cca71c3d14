"""Encodes and decodes stored states, with versioning, migrations and round-trip checks."""

import contextlib
import re
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

from . import containerchecks, jsonrecords, jsontext, readonlychecks, typeddicts, untypedfields
from .codec import JSON, PROTOBUF, Codec, JsonCodec, any_payload, media_type
from .errors import PayloadError, UnfitError
from .protocol.callboard.type.v1.type_pb2 import Payload
from .protocompat import SchemaCheck
from .statecache import is_cacheable
from .unknownfields import UnknownFields

S = TypeVar("S")

#: Converts a state from an earlier version to the current one.
Migrate = Callable[[Any, int], Any]
#: Like `Migrate`, but takes the raw stored bytes.
MigrateBytes = Callable[[bytes, int], Any]

_VERSION = re.compile(r";\s*version=(\d+)")


def state_version(stored: Payload) -> int:
    """Returns the version in a stored state's content type, or 0 if it has none."""
    match = _VERSION.search(stored.content_type)
    return int(match[1]) if match else 0


class StateError(PayloadError):
    """A stored state cannot be read by this version of its actor type."""


class StateCodec(Generic[S]):
    """Wraps a type's state codec with versioning, migration and round-trip checks."""

    def __init__(
        self,
        codec: Codec[S],
        version: int,
        migrate: Migrate | None,
        migrate_bytes: MigrateBytes | None = None,
    ) -> None:
        self.codec = codec
        self._version = version
        self._migrate = migrate
        self._migrate_bytes = migrate_bytes
        #: The content type of stored states, including the version.
        self.content_type = codec.content_type + (f"; version={version}" if version else "")
        self._encode: Callable[[S], bytes] = getattr(codec, "encode_exactly", codec.encode)
        #: Untyped JSON and protobuf always survive a round trip. Other states must be verified.
        kind = getattr(codec, "value_type", codec)
        self._needs_round_trip = kind not in (None, Any, dict) and codec.content_type != PROTOBUF
        #: Whether the state type has untyped Pydantic fields. Computed lazily.
        self._untyped: bool | None = None
        concrete: Any = codec
        self._is_json = type(concrete) is JsonCodec  # a subclass may override `decode`
        #: True for untyped JSON, which has no unknown fields and no defaults.
        self.is_plain = self._is_json and not self._needs_round_trip
        #: Whether a decoded state may be kept for a later run. Set by the first round trip.
        self.cacheable = False
        #: Decodes the bytes that `encode` returned.
        self.parse: Callable[[bytes], S] = (
            concrete.decode_text
            if self._is_json
            else lambda data: codec.decode(self.unversioned(data))
        )

    def current(self, payload: Payload) -> Payload:
        """Migrates a stored state to the current version. Raises `StateError`."""
        if not self._version and payload.content_type in (JSON, PROTOBUF):
            return payload
        version = state_version(payload)
        if version > self._version:
            raise StateError(
                f"the state has version {version}, but this host's state_version is "
                f"{self._version or 'not set'}; run a host of the newer version"
            )
        content = media_type(payload.content_type)
        if version < self._version:
            # If both migrations are defined, a JSON state goes to `migrate`. Such a state dates
            # from before the type switched to protobuf.
            if self._migrate_bytes is not None and (content != JSON or self._migrate is None):
                return self._from_bytes(self._migrate_bytes, payload, version)
            self._require_compatible(payload, f"it has version {version}")
            if self._migrate is not None:
                return self._migrated(self._migrate, content, payload, version)
        now = payload
        if content != payload.content_type:
            now = Payload(content_type=content, type_url=payload.type_url, data=payload.data)
        if version < self._version and content == JSON:
            self._require_no_unknown_fields(now, version)
        return now

    def _require_no_unknown_fields(self, payload: Payload, version: int) -> None:
        """Rejects an old state that has fields which the current version does not declare.

        These fields were removed or renamed. If the state were accepted, the next turn would store
        it under the current version, and a `migrate` that is added later would never run on it.
        """
        value = self.read(payload)
        try:
            unknown = UnknownFields.of(value, payload.data, self.encode(value))
        except UnfitError:
            return
        if unknown is not None and unknown.names():
            old = f"version {version}" if version else "no version"
            names = ", ".join(unknown.names())
            raise StateError(
                f"it has {old} and contains {names}, which version {self._version} does not "
                "declare; write migrate(state, from_version)"
            )

    def _migrated(self, migrate: Migrate, content: str, payload: Payload, version: int) -> Payload:
        def run() -> Any:
            old: Any = payload.data
            if content == JSON:
                old = jsontext.loads(payload.data)
            elif self.codec.content_type == PROTOBUF and payload.type_url == self.codec.type_url:
                old = self.codec.decode(Payload(content_type=content, data=payload.data))
            return migrate(old, version)

        return self._result_of(run, f"migrate failed at version {version}")

    def _from_bytes(self, migrate: MigrateBytes, payload: Payload, version: int) -> Payload:
        failure = f"migrate_bytes failed at version {version}"
        new = self._result_of(lambda: migrate(payload.data, version), failure)
        self._require_compatible(
            new, f"migrate_bytes returned a state of version {version} unconverted"
        )
        return new

    def _result_of(self, migration: Callable[[], Any], failure: str) -> Payload:
        codec = self.codec
        try:
            new = migration()
            if isinstance(new, bytes):
                return Payload(content_type=codec.content_type, type_url=codec.type_url, data=new)
            if isinstance(new, Message) or new is not None:
                return any_payload(new)
            raise TypeError("it returned None; return the new state")
        except Exception as error:
            raise StateError(f"{failure}: {type(error).__name__}: {error}") from error

    def _schema_check(self, payload: Payload) -> SchemaCheck | None:
        """Compares a payload with the state's protobuf schema. Returns None for other payloads."""
        message_type = getattr(self.codec, "message_type", None)
        if message_type is None or media_type(payload.content_type) != PROTOBUF:
            return None
        parsed = payload.type_url in ("", self.codec.type_url)
        return SchemaCheck(message_type.DESCRIPTOR, payload.data) if parsed else None

    def _require_compatible(self, payload: Payload, what: str) -> None:
        fit = self._schema_check(payload)
        if fit is not None and fit.problem is not None:
            raise StateError(
                f"{what}, and the current {self.codec.type_url} would misread it: {fit.problem}; "
                "increase state_version and define migrate_bytes(data, from_version), which must "
                "parse the bytes with the old message type and return the new message"
            )

    def check(self, current: Payload) -> None:
        """Raises `StateError` if a migrated state has data that this version would misread or
        ignore. This check is used by `callboard types check`. Ordinary turns are more lenient: they
        keep unknown fields, which a newer host may have added.
        """
        self._require_compatible(current, "it was written with another schema")
        fit = self._schema_check(current)
        names = set(fit.unknown if fit is not None else self._unknown_in_json(current))
        if names:
            cure = "drop it in the migration" if fit is None else "reserve its number"
            raise StateError(
                f"it has fields that this code does not read: {', '.join(sorted(names))}; for a "
                "renamed field, increase state_version and write a migration; "
                f"for a removed field, {cure}"
            )

    def _unknown_in_json(self, current: Payload) -> list[str]:
        if current.content_type != JSON or self.codec.content_type != JSON:
            return []
        kind = getattr(self.codec, "value_type", None)
        names = list(typeddicts.undeclared(kind, jsontext.loads(current.data)))
        value = self.read(current)
        try:
            unknown = UnknownFields.of(value, current.data, self.encode(value))
        except UnfitError:
            return names
        return names if unknown is None else [*names, *unknown.names()]

    def read(self, payload: Payload) -> S:
        """Decodes a state that is already migrated. Raises `StateError`."""
        try:
            return self.codec.decode(payload)
        except Exception as error:
            raise StateError(str(error) or type(error).__name__) from error

    def decode(self, payload: Payload) -> S:
        """Migrates and decodes a stored state. Raises `StateError`."""
        return self.read(self.current(payload))

    def encode(self, value: S) -> bytes:
        """Encodes a state. Raises `UnfitError` or the codec's own error."""
        try:
            return self._encode(value)
        except UnfitError as error:
            error.within("state")
            raise
        except RecursionError as error:
            raise jsontext.recursion_error().within("state") from error

    def round_trip(self, value: S, data: bytes) -> S | None:
        """Decodes `data` and raises `UnfitError` unless it equals `value`. Returns the decoded
        copy, or None if this type needs no check.
        """
        if not self._needs_round_trip:
            return None
        codec = self.codec
        try:
            back = self.parse(data)
        except Exception as error:
            path = getattr(error, "path", "")
            text = str(error.args[0] if path else error)
            refused = UnfitError(f"{text}; the state would be unreadable if stored").within(path)
            raise refused.within("state") from error
        mismatch = jsonrecords.difference(value, back)
        if mismatch is None:
            if self._untyped is None:  # forward references are resolvable only at this point
                kind = getattr(codec, "value_type", None)
                self._untyped = untypedfields.holds(kind)
                with contextlib.suppress(Exception):  # an annotation that cannot be resolved
                    self.cacheable = self._is_json and is_cacheable(kind)
            try:
                if self._untyped:
                    untypedfields.check(value, back)
                containerchecks.check(value, back)
            except UnfitError as error:
                error.within("state")
                raise
            return back
        path, _, how = mismatch.partition(": ")
        raise UnfitError(how).within(f"state{path}")

    def written(self, value: S, stored: Payload) -> str | None:
        """Returns the path of the first difference between a value and the stored
        state, or None.
        """
        try:
            new = self.encode(value)
            if new == stored.data:
                return None
            before = self.read(stored)
            old = self.encode(before)
        except Exception:
            return None  # not encodable; an older SDK version may have stored it
        return readonlychecks.written(before, value, old, new, self.codec.content_type == JSON)

    def is_reformatted(self, value: S, data: bytes, stored: bytes) -> bool:
        """Returns whether an untyped state, encoded as `data`, differs from `stored` only in its
        formatting, as it may if another SDK stored it.
        """
        try:
            before = jsontext.loads(stored)
            # `==` rules out most changes cheaply, but it ignores key order, and 1 == 1.0 == True.
            return bool(before == value) and self.encode(before) == data
        except Exception:
            return False

    def unversioned(self, data: bytes) -> Payload:
        """Wraps an encoded state in a payload for the codec."""
        codec = self.codec
        return Payload(content_type=codec.content_type, type_url=codec.type_url, data=data)

    def payload(self, data: bytes) -> Payload:
        """Wraps an encoded state in a payload with the current version."""
        return Payload(content_type=self.content_type, type_url=self.codec.type_url, data=data)
