"""The SDK's exceptions.

Any failed call raises `CallError`. Its subclass `ActorError` is an error that the actor's own code
raised, to reject a call with a stable reason. Both have the fields of
`callboard.type.v1.CallError`.
"""

import enum
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any, TypeVar

from google.protobuf import any_pb2
from google.protobuf.message import Message

from .protocol.callboard.type.v1 import type_pb2

M = TypeVar("M", bound=Message)
P = TypeVar("P", bound="_PathError")


class Code(enum.IntEnum):
    """The gRPC status codes."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16

    @classmethod
    def of(cls, number: int) -> Code:
        """Returns the code with this number, or UNKNOWN if gRPC does not define it."""
        try:
            return cls(number)
        except ValueError:
            return cls.UNKNOWN


class Retry(enum.IntEnum):
    """Whether the same call may be sent again."""

    UNSPECIFIED = 0
    NEVER = 1
    SAFE = 2
    SAME_ID = 3


class CallError(Exception):
    """A call failed. `reason` is a stable, machine-readable identifier. `retry` indicates whether
    it is safe to send the call again.

    The client has already made all safe retries that fit within the call's deadline.
    """

    def __init__(
        self,
        code: Code | int,
        reason: str,
        message: str = "",
        *,
        metadata: Mapping[str, str] | None = None,
        details: Iterable[Message] = (),
        retry: Retry | int = Retry.NEVER,
        retry_after: float = 0.0,
    ) -> None:
        super().__init__(f"{reason}: {message}" if message else reason)
        self.code = Code.of(code)
        self.reason = reason
        self.message = message
        self.metadata: dict[str, str] = dict(metadata or {})
        #: Structured error details. In a received error they are `google.protobuf.Any` messages;
        #: read them with `detail`.
        self.details: tuple[Message, ...] = tuple(details)
        self.retry = Retry(retry) if retry in (0, 1, 2, 3) else Retry.NEVER
        #: The suggested delay before a retry, in seconds, or 0 for no suggestion.
        self.retry_after = retry_after
        #: The request id of the failed call. Empty if the call failed before it had an id.
        self.request_id = ""
        #: True if the action raised an unexpected exception, so its effects on external systems are
        #: unknown.
        self.crashed = False
        #: The reply metadata that the action had set before it failed.
        self.reply_metadata: dict[str, str] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, pickle would call the constructor with `args`, which holds only the message.
        # Process pools pickle errors, and a pool that fails to unpickle one stays broken.
        return _restored, (type(self), self.args), self.__dict__

    def detail(self, message_type: type[M]) -> M | None:
        """Returns the first detail of this type, or None."""
        for item in self.details:
            if isinstance(item, message_type):
                return item
            unpacked = message_type()
            if isinstance(item, any_pb2.Any) and item.Unpack(unpacked):
                return unpacked
        return None

    @property
    def from_actor(self) -> bool:
        """True if the actor's own code raised the error. Unless the error requests a retry, it is
        stored as the call's outcome.
        """
        return isinstance(self, ActorError)

    def to_proto(self) -> type_pb2.CallError:
        """Converts the error to protobuf."""
        error = type_pb2.CallError()
        self.fill(error)
        return error

    def fill(self, error: type_pb2.CallError) -> None:
        """Writes the error into an existing protobuf message."""
        error.code = int(self.code or Code.UNKNOWN)
        error.reason = self.reason
        # Exception messages may contain lone surrogates, which protobuf strings do not allow.
        error.message = self.message.encode("utf-8", "replace").decode()
        error.retry = int(self.retry)
        error.retry_after_ms = max(0, round(self.retry_after * 1000))
        error.from_actor = self.from_actor
        error.crashed = self.crashed
        for key, value in self.metadata.items():
            error.metadata[str(key)] = str(value)  # a number must not hide the error
        for item in self.details:
            if isinstance(item, any_pb2.Any):
                error.details.add().CopyFrom(item)
            else:
                error.details.add().Pack(item)

    @staticmethod
    def from_proto(error: type_pb2.CallError, request_id: str = "") -> CallError:
        """Converts a received error to an exception: `ActorError` if the actor's code raised it."""
        result = (ActorError if error.from_actor else CallError)(
            error.code,
            error.reason,
            error.message,
            # The order on the wire is random, and a workflow's replay must see the same one.
            metadata=dict(sorted(error.metadata.items())),
            details=error.details,
            retry=error.retry,
            retry_after=error.retry_after_ms / 1000,
        )
        result.request_id = request_id
        result.crashed = error.crashed
        result.reply_metadata = dict(error.reply_metadata)
        return result


class ActorError(CallError):
    """An application error. Raise it in an action to discard the turn and report why to the caller.

    The state stays unchanged. The error is stored as the call's outcome, so a retry of the same
    call gets the same error. Use an UPPER_SNAKE_CASE reason that callers can match on.

    To mark the error as temporary, set `try_again` to True or to a delay. The caller's client then
    retries until its timeout. A one-way call is retried according to the action's retry policy.
    """

    def __init__(
        self,
        code: Code | int,
        reason: str,
        message: str = "",
        *,
        metadata: Mapping[str, str] | None = None,
        details: Iterable[Message] = (),
        retry: Retry | int = Retry.NEVER,
        retry_after: float = 0.0,
        try_again: bool | float | timedelta = False,
    ) -> None:
        if isinstance(try_again, timedelta):
            try_again = try_again.total_seconds()
        if try_again is not False:
            retry = Retry.SAFE
            retry_after = retry_after if try_again is True else try_again
        super().__init__(
            code,
            reason,
            message,
            metadata=metadata,
            details=details,
            retry=retry,
            retry_after=retry_after,
        )


def _restored(kind: type[CallError], args: tuple[Any, ...]) -> CallError:
    """Creates an error for unpickling, without calling its constructor."""
    return kind.__new__(kind, *args)


class _PathError(Exception):
    """An error that carries the path of the offending part of a value."""

    def __init__(self, text: str = "") -> None:
        super().__init__(text)
        #: The path from the outermost value, such as `.items[2].price`.
        self.path = ""

    def within(self: P, step: str) -> P:
        """Prepends `step` to the path and returns this error."""
        self.path = step + self.path
        return self

    def __str__(self) -> str:
        return self._with_path(super().__str__())

    def _with_path(self, text: str) -> str:
        return f"{self.path.lstrip('.')}: {text}" if self.path else text


class PayloadError(_PathError, ValueError):
    """A value cannot be decoded as the requested type."""

    #: An unexpected exception that application code raised during decoding. Its text may contain
    #: addresses or secrets.
    _unexpected: Exception | None = None
    _redacted_text = ""

    def _redacted(self) -> str:
        """Returns the message without the text of an unexpected exception."""
        return str(self) if self._unexpected is None else self._with_path(self._redacted_text)


class UnfitError(_PathError, TypeError):
    """A value cannot be encoded without loss. The message gives its path and suggests a fix."""


class HostError(Exception):
    """The node rejected the host or its actor types, or the host's workers cannot start.
    Reconnecting cannot help. The message explains what to change.
    """
