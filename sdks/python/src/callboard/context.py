"""The context that an action receives: state, caller, metadata, time, and calls to other actors."""

import logging
import types
from collections.abc import Awaitable, Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Generic, TypeVar, Unpack

from . import logs
from .actorlog import LogOptions, LogPage, read_log
from .definition import ActionDef
from .ids import ActorId, FencingToken
from .queries import ActorType, Query, QueryOptions, Value
from .queryrows import Page
from .ref import Call, CallOptions, JsonRef, json_action, read_reply
from .sideeffects import Forward, Pipe
from .streams import StreamType, stream_name
from .timers import TIMER_ENTRY, check_timer

if TYPE_CHECKING:
    from .callids import CallIds
    from .protocol.callboard.host.v1.host_pb2 import Turn, TurnRun
    from .protocol.callboard.type.v1 import type_pb2
    from .runningturn import RunningTurn
    from .statecell import StateCell
    from .streamwriter import StreamWriter

LOG = logs.logger("callboard.host")

#: The metadata entry for the principal that made the original call. Only nodes set it.
PRINCIPAL_ENTRY = "callboard-principal"
#: The principal of an unauthenticated caller, on a node that admits such callers.
_ANONYMOUS = "anonymous"

S = TypeVar("S")
T = TypeVar("T")
Req = TypeVar("Req")
Rep = TypeVar("Rep")


def actor_id(message: type_pb2.ActorId) -> ActorId:
    """Converts a protobuf actor id, filling in the default key and system."""
    return ActorId(message.type, message.key or message.type, message.system or "default")


class ReadContext(Generic[S]):
    """The context of a read-only action. Changes to the state are discarded."""

    __slots__ = ("_cell", "_copy", "_log", "_run", "_running", "_turn")

    def __init__(self, running: RunningTurn, run: TurnRun, turn: Turn, cell: StateCell[S]) -> None:
        self._running = running
        self._run = run
        self._turn = turn
        self._cell = cell
        self._copy: tuple[S] | None = None
        self._log: logging.LoggerAdapter[logging.Logger] | None = None

    @property
    def state(self) -> S:
        """The actor's state. After the turn has ended, this is a copy."""
        return self._cell.get() if not self._running.ended else self._state_after_turn()

    def _state_after_turn(self) -> S:
        """Returns a copy of the state for a task that outlives its turn, because the next turn may
        already be using the original.
        """
        if self._copy is None:
            self._copy = (self._cell.copy(),)
            LOG.warning(
                "%s: ctx.state was used after the turn of %s had ended, so it is a copy, and "
                "changes to it are lost; await the task in the action, or have it call an action",
                self.self,
                self.action,
            )
        return self._copy[0]

    @property
    def self(self) -> ActorId:
        """The id of the actor that runs this action."""
        return actor_id(self._run.actor)

    @property
    def caller(self) -> ActorId | None:
        """The actor that made the call, or None for a call from a client."""
        return actor_id(self._turn.caller) if self._turn.HasField("caller") else None

    @property
    def principal(self) -> str | None:
        """The authenticated identity that made the original call, such as `key:web`, `cert:CN` or
        `jwt:alice`. Calls between actors pass the identity on. The value is None if the identity is
        unknown.
        """
        name = self._turn.metadata.get(PRINCIPAL_ENTRY)
        return name if name and name != _ANONYMOUS else None

    @property
    def action(self) -> str:
        """The action's name on the wire."""
        return self._turn.action

    @property
    def metadata(self) -> Mapping[str, str]:
        """The caller's metadata."""
        metadata = dict(self._turn.metadata)
        metadata.pop(PRINCIPAL_ENTRY, None)
        return types.MappingProxyType(metadata)

    @property
    def timer(self) -> str | None:
        """The name of the named timer that made this call; None for other calls."""
        # Check the caller, because any client can forge the metadata entry. A real timer call comes
        # from the actor itself.
        return self._turn.metadata.get(TIMER_ENTRY) if self.caller == self.self else None

    @property
    def tags(self) -> Mapping[str, str]:
        """The actor's tags."""
        return types.MappingProxyType(self._running.tags)

    @property
    def request_id(self) -> str:
        """The id of the logical call, which stays the same when the turn is rerun. In a saga step,
        it is the same for all attempts of the step.
        """
        names = self._running.names
        return self._turn.request_id if names is None else names.key

    @property
    def idempotency_key(self) -> str:
        """An idempotency key for external systems. It is the same for every retry of this call,
        including retries by a saga step that calls this actor.
        """
        return self._running.key

    @property
    def attempt(self) -> int:
        """The number of times that this call has been dispatched to a host, starting at 1."""
        return self._turn.attempt

    @property
    def fence(self) -> FencingToken:
        """A fencing token that increases with each commit of this actor. External systems can use
        it to reject stale writers.
        """
        return FencingToken(self._run.epoch, self._turn.revision)

    @property
    def created_at(self) -> datetime:
        """When the logical call was first made, by the caller's clock, in UTC."""
        return datetime.fromtimestamp(self._turn.created_at_ms / 1000, UTC)

    @property
    def deadline(self) -> datetime:
        """The time at which the turn times out, in UTC."""
        return self.now() + timedelta(seconds=self.remaining())

    def remaining(self) -> float:
        """Returns the number of seconds until the turn times out."""
        return self._running.remaining()

    def now(self) -> datetime:
        """Returns the current time in UTC. Prefer it to `datetime.now()`, because the test kit
        and the node's test clock control it.
        """
        seconds = self._running.now() + self._run.clock_offset_ms / 1000
        return datetime.fromtimestamp(seconds, UTC)

    @property
    def cancelled(self) -> bool:
        """True once the turn was cancelled or has timed out.

        A plain `def` action can poll this property and stop early. The action's return value is
        then ignored. An async action gets `CancelledError` instead.
        """
        self._running.cancel_seen = self._running.cancelling
        return self._running.cancel_seen

    def heartbeat(self) -> None:
        """Restarts the turn's timeout. You can call this as often as you like: the host sends at
        most one heartbeat per second to the node.
        """
        self._running.heartbeat()

    def set_reply_metadata(self, name: str, value: str) -> None:
        """Attaches a metadata entry to the reply or error.

        Over HTTP the entry is a header, or a trailer if its name begins with `trailer-`. The limit
        is 64 entries and 8 KiB in total.
        """
        self._running.attach(name, value)

    @property
    def log(self) -> logging.LoggerAdapter[logging.Logger]:
        """A logger whose records carry `actor`, `action` and `request_id`."""
        if self._log is None:
            actor = self.self
            facts = {"actor": str(actor), "action": self.action, "request_id": self.request_id}
            facts = {name: logs.escaped(text) for name, text in facts.items()}
            self._log = logs.FieldsAdapter(logs.logger(f"callboard.actor.{actor.type}"), facts)
        return self._log

    def actor_id(self, actor_type: str, key: str) -> ActorId:
        """Returns the id of an actor in this actor's system."""
        return ActorId(actor_type, key, self._run.actor.system or "default")

    async def invoke(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> Rep:
        """Calls another actor within this turn. Used by references. Raises `CallError`.

        The node deduplicates these calls by their position in the turn, so an action must make them
        in the same order each time it runs.
        """
        if "idempotency_key" in options:
            raise ValueError(
                "a call inside a turn cannot have an idempotency key: its position in the turn "
                "identifies it"
            )
        if "on_reply_metadata" in options:
            raise ValueError(
                "a call inside a turn gets no reply metadata; remove on_reply_metadata"
            )
        payload = await self._running.call(target, action, argument, options)
        return read_reply(action, payload)

    def call(
        self,
        target: ActorId,
        action: str,
        argument: Any = None,
        **options: Unpack[CallOptions],
    ) -> Call[Any]:
        """Calls an action of another actor by name, with a JSON argument. Raises `CallError`."""
        return Call(self, target, json_action(action), argument, options)

    def ref(self, actor_type: str, key: str = "") -> JsonRef:
        """Returns an untyped reference to an actor in this actor's system."""
        return JsonRef(self, actor_type, key)

    async def query(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> Page[Value]:
        """Runs a declared query, like `Client.query`. It sees only committed states."""
        return await Query.declared(actor_type, name, parameters, row, options).page(self)

    async def read_log(
        self,
        actor: ActorId | None = None,
        *,
        entry: type[Value] | None = None,
        **options: Unpack[LogOptions],
    ) -> LogPage[Value]:
        """Reads one page of this actor's log, or of another actor's. The page does not include
        the entries that this turn has appended.
        """
        return await read_log(self, actor or self.self, entry, options)

    def wait(self, awaitable: Awaitable[T]) -> T:
        """Blocks until a call to another actor completes. Use it in plain `def` actions, which run
        in a thread and cannot await.
        """
        return self._running.wait(awaitable)

    if not TYPE_CHECKING:  # Hidden from type checkers, so that they report calls as errors.

        def set_timer(self, name, call=None, **_):
            if isinstance(call, Call):
                call.close()
            raise TypeError(f"action {self.action} is read-only and cannot change timer {name!r}")

        cancel_timer = set_timer

        def append_log(self, value):
            raise TypeError(f"action {self.action} is read-only and cannot append to the log")

        def write_stream(self, *_, **__):
            raise TypeError(f"action {self.action} is read-only and cannot write to a stream")


class Context(ReadContext[S]):
    """The context of an action that may change the state, by mutating or replacing `state`.

    Changes are committed when the action returns, and discarded when it raises.
    """

    __slots__ = ()

    @property
    def state(self) -> S:
        """The actor's state, which you can mutate or assign. After the turn, this is a copy."""
        return self._cell.get() if not self._running.ended else self._state_after_turn()

    @state.setter
    def state(self, value: S) -> None:
        self._running.check_open()
        self._cell.set(value)

    @property
    def tags(self) -> dict[str, str]:
        """The actor's tags; changes are committed with the state."""
        return self._running.tags

    def tell(
        self,
        call: Call[Any],
        *,
        delay: timedelta | float | None = None,
        at: datetime | None = None,
    ) -> None:
        """Sends a one-way call after this turn commits. If the turn fails, the call is not sent.

        Example: `ctx.tell(AuditRef(ctx, "main").overflow(request))`.
        To run the call later, pass `delay` (a timedelta or seconds) or `at`.
        """
        self._running.side_effects().tell(call, delay, at)

    def set_timer(
        self,
        name: str,
        call: Call[Any],
        *,
        delay: timedelta | float | None = None,
        at: datetime | None = None,
    ) -> None:
        """Sets a named timer, which calls this actor once:
        `ctx.set_timer("close", LotRef(ctx, ctx.self.key).close(request), at=end)`.

        The timer replaces any timer of the same name, and is committed with the turn. Raises
        ValueError if the call is to another actor or the type is not durable.
        """
        check_timer(self._running.definition, self.self, name, call.describe())
        self._running.side_effects().set_timer(name, call, delay, at)

    def cancel_timer(self, name: str) -> None:
        """Cancels a named timer when this turn commits, even if the timer is already due. Does
        nothing if the timer does not exist.
        """
        check_timer(self._running.definition, self.self, name, None)
        self._running.side_effects().cancel_timer(name)

    def broadcast(
        self, channel: str, message: object = None, *, metadata: Mapping[str, str] | None = None
    ) -> None:
        """Publishes a protobuf message or JSON value to a channel after this turn commits."""
        self._running.side_effects().broadcast(channel, message, metadata)

    def append_log(self, value: object) -> None:
        """Appends a protobuf message or JSON value to this actor's log, in this turn's commit.
        Raises ValueError if the type is not durable.
        """
        if not self._running.definition.durable:
            raise ValueError(f"actor type {self.self.type} is not durable, so it has no log")
        self._running.side_effects().append_log(value)

    def write_stream(
        self, stream_type: StreamType | str, key: str, *, end: bool = True
    ) -> StreamWriter:
        """Returns a writer to a resumable stream. A repeated turn replaces the values of its
        earlier attempt. Unless `end` is false, the stream ends when this turn commits.
        """
        stream = self.ref(stream_name(stream_type), key)
        if end:
            self.tell(stream.call("end"))
        return self._running.write_stream(stream.actor_id, self.request_id)

    def pipe(self, call: Call[Rep]) -> Pipe[Rep]:
        """Delegates the reply to another actor, with a new argument.

        The action must return this method's result:
        `return ctx.pipe(OtherRef(ctx, "x").add(request))`. The call is made after this turn
        commits, and its reply goes to the original caller.
        """
        return Pipe(call)

    def forward(self, target: Callable[[Req], Call[Rep]]) -> Forward[Req, Rep]:
        """Delegates the reply to another actor, with this turn's own argument.

        The action must return this method's result: `return ctx.forward(OtherRef(ctx, "x").add)`.
        The call is made after this turn commits, and its reply goes to the original caller.
        """
        # The call only identifies the target; its argument is never sent.
        placeholder: Any = None
        return Forward(target(placeholder))

    def checkpoint(self) -> None:
        """Saves a SNAPSHOT actor's state with this turn, not after the snapshot interval."""
        self._running.side_effects().workflow.checkpoint = True

    def deactivate(self) -> None:
        """Deactivates the actor once this turn has committed and no calls are waiting."""
        self._running.side_effects().workflow.deactivate = True

    def delete(self) -> None:
        """Deletes the actor's state, tags, log and history when this turn commits. The reply and
        the turn's side effects are still delivered.
        """
        self._running.side_effects().workflow.delete = True

    def _begin_step(self, names: CallIds) -> dict[str, str]:
        """Starts a saga step, whose calls take their ids from `names`. Returns the current tags for
        `_undo_step`.
        """
        self._running.names = names
        return dict(self._running.tags)

    def _end_step(self) -> None:
        self._running.names = None

    def _undo_step(self, tags: dict[str, str]) -> None:
        """Discards the turn's changes to state and tags, and its side effects."""
        self._running.names = None
        self._running.tags = tags
        self._running.outputs = None
        self._cell.discard()

    def _check_state(self) -> None:
        """Raises TypeError if the state cannot be encoded."""
        self._cell.changed()
