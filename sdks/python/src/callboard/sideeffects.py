"""The side effects of a turn: tells, broadcasts, timers, log entries, pipes and forwards."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .codec import fill_payload, message_payload
from .errors import CallError, Code
from .ids import ActorId
from .protocol.callboard.host.v1.host_pb2 import Effect, Workflow
from .telemetry import TurnSpan, trace_of
from .times import millis, to_millis

if TYPE_CHECKING:
    from .ref import Call

Req_contra = TypeVar("Req_contra", contravariant=True)
Rep_co = TypeVar("Rep_co", covariant=True)

#: The maximum total of effects, broadcasts and timer changes per turn.
TURN_OUTPUTS_MAX = 1024
#: The limits for the log entries that one turn appends.
LOG_TURN_ENTRIES_MAX = 1024
LOG_TURN_BYTES_MAX = 1024 * 1024
LOG_ENTRY_BYTES_MAX = 256 * 1024


class Next(Generic[Rep_co]):
    """A return value with which an action delegates its reply to another actor."""

    __slots__ = ("call",)

    def __init__(self, call: Call[Rep_co]) -> None:
        #: The call to make. For a forward, this call's argument is ignored.
        self.call = call.describe()


class Forward(Next[Rep_co], Generic[Req_contra, Rep_co]):
    """The result of `ctx.forward`: another actor gets this turn's argument and replies to the
    caller.
    """

    __slots__ = ()


class Pipe(Next[Rep_co]):
    """The result of `ctx.pipe`: another actor gets a new argument and replies to the caller."""

    __slots__ = ()


class SideEffects:
    """Collects the side effects of one turn, in order."""

    __slots__ = ("_log_bytes", "_metadata", "_payload_bytes_max", "_span", "workflow")

    def __init__(
        self, payload_bytes_max: int, metadata: Mapping[str, str], span: TurnSpan | None
    ) -> None:
        self._payload_bytes_max = payload_bytes_max
        self._metadata = metadata
        self._span = span
        self._log_bytes = 0
        self.workflow = Workflow()

    def tell(self, call: Call[Any], delay: timedelta | float | None, at: datetime | None) -> None:
        """Adds a call that is made once the turn is committed."""
        effect = self._effect(call, delay, at)
        fill_target(effect.target, call.target)
        self.workflow.effects.append(effect)

    def set_timer(
        self, name: str, call: Call[Any], delay: timedelta | float | None, at: datetime | None
    ) -> None:
        """Sets or replaces a named timer."""
        self.workflow.timers.add(name=name, call=self._effect(call, delay, at))

    def cancel_timer(self, name: str) -> None:
        """Cancels a named timer."""
        self._check("timer", 0)
        self.workflow.timers.add(name=name)

    def _effect(
        self, call: Call[Any], delay: timedelta | float | None, at: datetime | None
    ) -> Effect:
        options = call.describe().options
        for name in ("timeout", "idempotency_key", "on_reply_metadata"):
            if name in options:
                raise ValueError(
                    f"a one-way call cannot have the option {name}, because it has no reply"
                )
        effect = Effect(action=call.action.name)
        if delay is not None or at is not None:
            effect.delay_ms, effect.due_at_ms = later(delay, at)
        if metadata := {**self._trace(), **(options.get("metadata") or {})}:
            effect.metadata.update(metadata)
        payload = effect.payload
        if call.argument is not None:
            fill_payload(payload, call.action.argument, call.argument)
        self._check("argument", len(payload.data))
        return effect

    def broadcast(self, channel: str, message: object, metadata: Mapping[str, str] | None) -> None:
        """Adds a message to publish to a channel."""
        payload = message_payload(message)
        self._check("message", len(payload.data))
        self.workflow.broadcasts.add(
            channel=channel, payload=payload, metadata={**self._trace(), **(metadata or {})}
        )

    def append_log(self, value: object) -> None:
        """Adds an entry to the actor's log."""
        entry = message_payload(value)
        size = len(entry.data)
        total = self._log_bytes + size
        if size > LOG_ENTRY_BYTES_MAX:
            raise too_large("PAYLOAD_TOO_LARGE", "log entry", size, LOG_ENTRY_BYTES_MAX)
        if total > LOG_TURN_BYTES_MAX:
            raise too_large("PAYLOAD_TOO_LARGE", "turn's log data", total, LOG_TURN_BYTES_MAX)
        if len(self.workflow.log) == LOG_TURN_ENTRIES_MAX:
            raise _too_many(LOG_TURN_ENTRIES_MAX, "log entries", "PAYLOAD_TOO_LARGE")
        self._log_bytes = total
        self.workflow.log.append(entry)

    def filled(self, following: Next[Any] | None) -> Workflow:
        """Returns the side effects as protobuf, with the pipe or forward if there is one."""
        if following is not None:
            kind = self.workflow.pipe if isinstance(following, Pipe) else self.workflow.forward
            fill_target(kind.target, following.call.target)
            kind.action = following.call.action.name
        return self.workflow

    def _trace(self) -> dict[str, str]:
        """Returns the trace context that the turn's side effects inherit."""
        return (self._span and self._span.entries()) or trace_of(self._metadata)

    def _check(self, what: str, size: int) -> None:
        limit = self._payload_bytes_max
        if limit and size > limit:
            raise too_large("PAYLOAD_TOO_LARGE", what, size, limit)
        flow = self.workflow
        if len(flow.effects) + len(flow.broadcasts) + len(flow.timers) == TURN_OUTPUTS_MAX:
            raise _too_many(TURN_OUTPUTS_MAX, "tells, broadcasts and timer changes in total")


def _too_many(limit: int, what: str, reason: str = "INVALID_ARGUMENT") -> CallError:
    return CallError(
        Code.INVALID_ARGUMENT,
        reason,
        f"a turn can have at most {limit} {what}; a retry cannot help, so split the work over "
        "several turns",
        metadata={"limit": str(limit)},
    )


def later(delay: timedelta | float | None, at: datetime | None) -> tuple[int, int]:
    """Converts a delay and a due time to milliseconds. Zero means unset."""
    if delay is not None and at is not None:
        raise ValueError("give either delay or at, not both")
    return (0 if delay is None else millis(delay)), to_millis(at)


def fill_target(message: Any, target: ActorId) -> None:
    """Writes an actor's id into a protobuf message."""
    message.system, message.type, message.key = target.system, target.type, target.key


#: The advice for each size error, by reason.
REMEDIES = {
    "STATE_TOO_LARGE": "remove old data, split it over several actors, or store it elsewhere",
    "PAYLOAD_TOO_LARGE": "send it in parts, or store it elsewhere and send a reference",
    "METADATA_TOO_LARGE": "put large values into the reply",
}

#: The largest argument or message that fits, with its headers, into a 4 MiB gRPC message.
PAYLOAD_BYTES_MAX = 4 * 1024 * 1024 - 64 * 1024


def check_size(what: str, size: int) -> None:
    """Rejects a payload that no node accepts. Sending it would close the connection and disturb
    other calls.
    """
    if size > PAYLOAD_BYTES_MAX:
        raise too_large("PAYLOAD_TOO_LARGE", what, size, PAYLOAD_BYTES_MAX)


def too_large(reason: str, what: str, size: int, limit: int) -> CallError:
    """Returns the error for a value that exceeds a limit of the node."""
    return CallError(
        Code.FAILED_PRECONDITION if reason == "STATE_TOO_LARGE" else Code.INVALID_ARGUMENT,
        reason,
        f"the {what} has {size} bytes, the limit is {limit}; a retry cannot help: "
        + REMEDIES[reason],
        metadata={"limit": str(limit), "size": str(size)},
    )
