"""The test kit's data types: actors, requests and recorded side effects."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal

from ..actor import BoundActor
from ..definition import Kind
from ..errors import CallError
from ..ids import ActorId
from ..protocol.callboard.host.v1.host_pb2 import TurnMessage, TurnResult
from ..protocol.callboard.type.v1.type_pb2 import Payload
from .memorylog import MemoryLog

#: A fault to inject into a call.
#:
#: - "before-commit": the first result is lost before it is stored, so the turn runs again.
#: - "after-commit": the result is stored but the reply is lost. The caller gets an error and may
#:   retry with the same idempotency key.
#: - "crashed-host": every attempt crashes its host, so the call fails with the stored error
#:   TURN_CRASHED_HOST.
Fault = Literal["before-commit", "after-commit", "crashed-host"]

IDLE_TIMEOUT = timedelta(seconds=60)


@dataclass(frozen=True)
class Effect:
    """A call or tell from an action to another actor."""

    target: ActorId
    action: str
    #: A protobuf message or a JSON value; None if there was none.
    argument: Any
    #: The actor that made the call.
    caller: ActorId
    #: The due time of a delayed tell.
    due: datetime | None = None
    metadata: Mapping[str, str] = field(default_factory=dict)
    #: The request id of an awaited call. It is the same for each attempt.
    request_id: str = field(default="", compare=False)


@dataclass(frozen=True)
class Broadcast:
    """A message that an action published to a channel."""

    channel: str
    #: A protobuf message or a JSON value.
    message: Any
    source: ActorId
    metadata: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class NextCall:
    """The pipe or forward with which a turn ended."""

    kind: Literal["pipe", "forward"]
    target: ActorId
    action: str
    #: The argument for the next actor.
    argument: Any


@dataclass(frozen=True)
class PendingTimer:
    """A named timer that is set."""

    name: str
    action: str
    #: A protobuf message or a JSON value; None if there is none.
    argument: Any
    due: datetime


@dataclass
class ActorRecord:
    """The simulated node's record of one actor."""

    bound: BoundActor
    state: Payload | None = None
    tags: dict[str, str] = field(default_factory=dict)
    revision: int = 0
    #: True from the actor's first commit until it is deleted.
    exists: bool = False
    active: bool = False
    activations: int = 0
    used: datetime | None = None
    outcomes: dict[str, tuple[bytes, TurnResult, datetime]] = field(default_factory=dict)
    #: The next due time of each interval timer, by action.
    timers: dict[str, datetime] = field(default_factory=dict)
    #: The named timers that are set. A timer's call is dropped if its entry here has been replaced
    #: or removed.
    named_timers: dict[str, PendingTimer] = field(default_factory=dict)
    log: MemoryLog = field(init=False)

    def __post_init__(self) -> None:
        self.log = MemoryLog(self.bound.definition)

    def has_timer(self, timer: PendingTimer) -> bool:
        """Returns False if the timer was replaced or cancelled, or its call has completed."""
        return self.named_timers.get(timer.name) is timer

    @property
    def idle_at(self) -> datetime | None:
        """The time at which the idle actor will be deactivated, or None."""
        definition = self.bound.definition
        stays = definition.kind == Kind.NAMED and definition.settings.timers
        if not self.active or self.used is None or stays:
            return None
        return self.used + (definition.settings.idle_timeout or IDLE_TIMEOUT)


@dataclass(frozen=True)
class Request:
    """A call to an actor, as the simulated node sees it."""

    target: ActorId
    action: str
    payload: Payload | None
    request_id: str
    #: The timeout of the call, or None for a one-way call.
    timeout: timedelta | Literal["default"] | None
    created_at: datetime
    metadata: Mapping[str, str] = field(default_factory=dict)
    caller: ActorId | None = None
    #: The principal that made the original call.
    principal: str | None = None
    chain: tuple[ActorId, ...] = ()
    attempt: int = 1
    fault: Fault | None = None
    #: The actors and actions that have piped or forwarded the call so far.
    hops: tuple[tuple[ActorId, str], ...] = ()
    #: True for an interval timer's turn, which does not reset the idle timeout.
    timer: bool = False
    #: The named timer that makes the call.
    named_timer: PendingTimer | None = None
    #: True for a one-way call.
    told: bool = False
    #: The callback for the messages of a streaming action.
    reader: Callable[[TurnMessage], None] | None = None


class CallFailedError(Exception):
    """The simulated node failed a call with an error that is not a stored outcome."""

    def __init__(self, error: CallError) -> None:
        super().__init__(str(error))
        self.error = error
