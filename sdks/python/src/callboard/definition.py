"""Definitions of actor types: name, settings and actions. Generated code and `JsonActor` create
them.
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Generic, TypeVar

from google.protobuf import descriptor_pb2
from google.protobuf.message import Message

from .codec import Codec, ProtoCodec
from .declarations import LogSettings, Source
from .jsonschemas import JsonSchemas
from .protocol.callboard.type.v1 import type_pb2
from .statecodec import Migrate, MigrateBytes, StateCodec
from .times import millis

S = TypeVar("S")
Req = TypeVar("Req")
Rep = TypeVar("Rep")
ReqM = TypeVar("ReqM", bound=Message)
RepM = TypeVar("RepM", bound=Message)


#: Shortest interval of a timer, in milliseconds.
TIMER_MILLIS_MIN = 10
#: The names of initialization actions. A node runs such an action, without an argument, at the
#: start of each activation.
INIT_ACTIONS = ("init", "Init", "setup", "Setup")


class Kind(enum.IntEnum):
    """How the actors of a type are addressed and activated."""

    #: The type has exactly one actor, whose key is the type name. The actor is activated as soon as
    #: a host registers the type.
    NAMED = 1
    #: One actor per key, activated by its first call.
    UNNAMED = 2
    #: An alias of UNNAMED. Nodes and `Kind.name` report this kind as UNNAMED.
    KEYED = 2
    #: A pool of interchangeable instances without state or key; see `Pooled`.
    POOLED = 3


class Durability(enum.IntEnum):
    """When an actor's state is saved."""

    #: The state is committed before the reply is sent.
    DURABLE = 1
    #: Replies are sent immediately, and the state is saved periodically.
    SNAPSHOT = 2
    #: The state is kept only in memory, and is lost when the actor is deactivated.
    VOLATILE = 3


class Deliver(enum.IntEnum):
    """Which actors of a type receive the messages of a channel."""

    #: Active actors receive each message at most once. This mode is the default, except for NAMED
    #: types.
    ACTIVE = 1
    #: Every actor with a stored state receives each message exactly once, from its first commit
    #: until it is deleted. The single actor of a NAMED type receives messages even without a stored
    #: state. This mode requires a durable type, and is the default for NAMED types.
    EVERY = 2


@dataclass(frozen=True, slots=True)
class Channel:
    """A subscription of an actor type to a channel."""

    name: str
    #: The wire name or method name of the action that receives each message as its argument. The
    #: metadata entry `callboard-channel` holds the channel's name.
    action: str = "receive"
    deliver: Deliver | None = None


@dataclass(frozen=True, slots=True)
class Timer:
    """An action that an actor runs at a fixed interval while it is in memory."""

    #: The action, which gets no argument. The metadata entry `callboard-timer` identifies the
    #: timer.
    action: str
    #: The interval, which must be at least 10 ms. Several missed ticks are merged into one call.
    every: timedelta


@dataclass(frozen=True, slots=True)
class Pooled:
    """Makes a type POOLED, and sets the number of instances in the whole cluster."""

    #: The number of instances that always stay in memory.
    min: int = 0
    #: The maximum number of concurrent instances. 0 selects the server's default (16).
    max: int = 0


@dataclass(frozen=True, slots=True)
class History:
    """How many past revisions of an actor are kept for reading and restoring."""

    #: The number of committed revisions to keep. Use 0 to limit the history by `age` only.
    revisions: int = 0
    #: How long to keep revisions. None means no age limit.
    age: timedelta | None = None


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry policy for one-way calls to an action.

    A call is retried if the action crashes or raises `ActorError(..., try_again=True)`. After the
    last attempt, the call becomes a dead letter. Fields that are 0 or None use the server's
    default.
    """

    #: The total number of attempts (default 10). 1 disables retries.
    attempts: int = 0
    #: The delay after the first attempt (default 1 s). It doubles after each further attempt.
    pause: timedelta | float | None = None
    #: The maximum delay (default 1 min).
    max_pause: timedelta | float | None = None
    #: The error reasons to retry. An `ActorError` with one of these reasons is retried even if it
    #: does not set `try_again`.
    reasons: Sequence[str] = ()

    def to_proto(self) -> type_pb2.RetryPolicy:
        """Converts the policy to protobuf."""
        return type_pb2.RetryPolicy(
            attempts_max=self.attempts,
            pause_ms=millis(self.pause or 0),
            pause_max_ms=millis(self.max_pause or 0),
            reasons=self.reasons,
        )


@dataclass(frozen=True, slots=True)
class Settings:
    """Settings of an actor type. Unset fields use the server's default."""

    kind: Kind = Kind.UNNAMED
    durability: Durability = Durability.DURABLE
    #: How long an actor may stay without a call before it is deactivated (default 60 s).
    idle_timeout: timedelta | None = None
    #: How often a SNAPSHOT actor is saved (default 10 s).
    snapshot_interval: timedelta | None = None
    #: How long one turn may take (default 30 s).
    turn_timeout: timedelta | None = None
    #: How many calls may wait for one actor (default 1,000).
    mailbox_limit: int = 0
    #: The number of shards (default 64, or 1 for NAMED). It is fixed when the type is first
    #: registered.
    shards: int = 0
    #: If true, each turn waits until the previous turn has committed. By default a turn may start
    #: earlier, and only its reply and side effects wait for that commit.
    speculation_off: bool = False
    #: Interval timers. `@timer` on a method adds one.
    timers: tuple[Timer, ...] = ()
    #: The channels that the actors subscribe to.
    channels: Sequence[Channel | str] = ()
    #: The size of the pool. Setting this field makes the type POOLED.
    pooled: Pooled | None = None
    #: How many past revisions are kept. None disables history.
    history: History | None = None
    #: How long the outcomes of calls are kept for deduplication (default and minimum 10 min,
    #: maximum 7 days).
    outcomes: timedelta | None = None
    #: The version of the state's schema. Increase it when stored states need `migrate`.
    state_version: int = 0
    #: The fields of each index, by name: `{"by_status": "status, ends_at timestamp"}`.
    indexes: Mapping[str, str] = field(default_factory=dict, hash=False)
    #: The text of each declared query, by name: `{"open": "SELECT * WHERE status = 'open'"}`.
    queries: Mapping[str, str] = field(default_factory=dict, hash=False)
    #: The types whose changes this type receives, which make it a projection.
    sources: Sequence[Source] = ()
    #: The settings of each actor's log. By default, entries are kept until the actor is deleted.
    log: LogSettings | None = None

    def __post_init__(self) -> None:
        declared: list[tuple[str, object]] = [*self.indexes.items(), *self.queries.items()]
        for name, text in declared:
            if not isinstance(text, str):
                raise TypeError(f'the index or query {name!r} must be one string, such as "a, b"')


@dataclass(frozen=True, slots=True)
class ActionDef(Generic[Req, Rep]):
    """An action: its wire name, its method, and the codecs of its argument and reply."""

    name: str
    method: str
    argument: Codec[Req]
    reply: Codec[Rep]
    read_only: bool = False
    speculation_off: bool = False
    #: False if the method takes only the context.
    takes_argument: bool = True
    #: The retry policy for one-way calls. None selects the server's default.
    retry: RetryPolicy | None = None
    #: The timeout of one turn. None selects the type's timeout.
    turn_timeout: timedelta | None = None
    #: True if the action replies with a stream of `Rep` messages.
    streaming: bool = False
    #: True if only actors, timers, schedules and channel subscriptions may call the action.
    internal: bool = False
    #: True for a query or log read, which any node serves without a host.
    query: bool = False


def proto_action(
    name: str,
    method: str,
    argument: type[ReqM],
    reply: type[RepM],
    *,
    read_only: bool = False,
    speculation_off: bool = False,
    streaming: bool = False,
) -> ActionDef[ReqM, RepM]:
    """Defines an action whose argument and reply are protobuf messages."""
    return ActionDef(
        name,
        method,
        ProtoCodec(argument),
        ProtoCodec(reply),
        read_only,
        speculation_off,
        streaming=streaming,
    )


@dataclass(frozen=True)
class ActorDef(Generic[S]):
    """An actor type as a host registers it."""

    name: str
    state: Codec[S]
    actions: tuple[ActionDef[Any, Any], ...]
    settings: Settings = field(default_factory=Settings)
    #: Full name of the proto service; empty for actors without protos.
    service: str = ""
    #: Converts a state from an earlier version to the current one.
    migrate: Migrate | None = None
    #: The descriptor of the service's file. It is listed separately because the messages may all be
    #: declared in other files.
    file: Any = None
    #: The proto's comments by fully qualified name, for reflection and OpenAPI.
    comments: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    #: Like `migrate`, but takes the raw stored bytes.
    migrate_bytes: MigrateBytes | None = None

    def __post_init__(self) -> None:
        seen: set[str] = set()
        for action in self.actions:
            if action.name in seen:
                raise ValueError(f"actor type {self.name}: two actions are named {action.name}")
            seen.add(action.name)
        self._check(seen)

    def _check(self, actions: set[str]) -> None:
        """Raises ValueError if the settings refer to an unknown action or conflict with
        each other.
        """
        settings = self.settings
        known = ", ".join(sorted(actions))
        for timer in settings.timers:
            if timer.action not in actions:
                raise ValueError(
                    f"actor type {self.name}: a timer refers to the unknown action "
                    f"{timer.action}; the actions are {known}"
                )
            if _millis(timer.every) < TIMER_MILLIS_MIN:
                raise ValueError(
                    f"actor type {self.name}: the timer of {timer.action} has an interval below "
                    f"{TIMER_MILLIS_MIN} ms"
                )
        for channel in self.channels:
            if channel.action not in actions:
                raise ValueError(
                    f"actor type {self.name}: channel {channel.name} refers to the unknown action "
                    f"{channel.action}; the actions are {known}"
                )
            if channel.deliver == Deliver.EVERY and not self.durable:
                raise ValueError(
                    f"actor type {self.name}: channel {channel.name} uses Deliver.EVERY, which "
                    "delivers to actors with a stored state; only durable types support it"
                )
        if self.kind == Kind.POOLED and settings.history is not None:
            raise ValueError(f"actor type {self.name}: a pool has no state, so it has no history")
        if settings.pooled is not None and settings.kind == Kind.NAMED:
            raise ValueError(
                f"actor type {self.name}: a NAMED type has exactly one actor and cannot be a pool"
            )

    @functools.cached_property
    def stored(self) -> StateCodec[S]:
        """The codec for stored states, including versioning and migration."""
        return StateCodec(self.state, self.settings.state_version, self.migrate, self.migrate_bytes)

    @property
    def service_descriptor(self) -> Any:
        """The descriptor of the proto service, or None."""
        services = {} if self.file is None else self.file.services_by_name
        return services.get(self.service.rpartition(".")[2])

    @property
    def durable(self) -> bool:
        """True if the state is committed before each reply is sent."""
        return self.kind != Kind.POOLED and self.settings.durability == Durability.DURABLE

    @property
    def kind(self) -> Kind:
        """The effective kind: POOLED if `settings.pooled` is set."""
        return Kind.POOLED if self.settings.pooled is not None else self.settings.kind

    @property
    def channels(self) -> list[Channel]:
        """The channels that the actors subscribe to."""
        return [Channel(one) if isinstance(one, str) else one for one in self.settings.channels]

    def to_proto(self) -> type_pb2.ActorTypeDefinition:
        """Converts the definition to protobuf."""
        settings = self.settings
        pooled = settings.pooled or Pooled()
        history = settings.history or History()
        schemas = JsonSchemas()
        return type_pb2.ActorTypeDefinition(
            name=self.name,
            kind=int(self.kind),
            durability=0 if self.kind == Kind.POOLED else int(settings.durability),
            actions=[_action_to_proto(action, schemas) for action in self.actions],
            state_json_schema="" if self.kind == Kind.POOLED else schemas.of(self.state, "state"),
            state_type=self.state.type_url,
            service=self.service,
            idle_timeout_ms=_millis(settings.idle_timeout),
            snapshot_interval_ms=_millis(settings.snapshot_interval),
            turn_timeout_ms=_millis(settings.turn_timeout),
            mailbox_limit=settings.mailbox_limit,
            shards=settings.shards,
            speculation_off=settings.speculation_off,
            timers=[
                type_pb2.TimerDefinition(action=timer.action, interval_ms=_millis(timer.every))
                for timer in settings.timers
            ],
            subscriptions=[
                type_pb2.ChannelSubscription(
                    channel=channel.name, action=channel.action, deliver=int(channel.deliver or 0)
                )
                for channel in self.channels
            ],
            pool_min=pooled.min,
            pool_max=pooled.max,
            history_revisions=history.revisions,
            history_age_ms=_millis(history.age),
            outcomes_ms=_millis(settings.outcomes),
            state_version=settings.state_version,
            comments=self.comments,
            indexes=[
                type_pb2.IndexDefinition(name=name, fields=fields)
                for name, fields in settings.indexes.items()
            ],
            queries=[
                type_pb2.QueryDefinition(name=name, sql=sql)
                for name, sql in settings.queries.items()
            ],
            sources=[source.to_proto() for source in settings.sources],
            log=None if settings.log is None else settings.log.to_proto(),
        )

    def files(self) -> list[Any]:
        """Returns the files that declare this type and its messages, without their dependencies."""
        codecs: list[Codec[Any]] = [self.state]
        for action in self.actions:
            codecs += (action.argument, action.reply)
        files = [*(codec.file for codec in codecs), self.file]
        return [file for file in files if file is not None]


def _action_to_proto(
    action: ActionDef[Any, Any], schemas: JsonSchemas
) -> type_pb2.ActionDefinition:
    return type_pb2.ActionDefinition(
        name=action.name,
        input_type=action.argument.type_url,
        output_type=action.reply.type_url,
        read_only=action.read_only,
        speculation_off=action.speculation_off,
        retry=None if action.retry is None else action.retry.to_proto(),
        turn_timeout_ms=_millis(action.turn_timeout),
        streaming=action.streaming,
        internal=action.internal,
        input_json_schema=schemas.of(action.argument, "argument"),
        output_json_schema=schemas.of(action.reply, "reply"),
    )


def _millis(value: timedelta | None) -> int:
    return 0 if value is None else max(1, round(value.total_seconds() * 1000))


def descriptor_set(definitions: Iterable[ActorDef[Any]]) -> bytes:
    """Returns a serialized FileDescriptorSet for all messages that the types use, with dependencies
    first. It is empty if no type uses protos.
    """
    files: dict[str, Any] = {}

    def visit(file: Any) -> None:
        if file.name not in files:
            for dependency in file.dependencies:
                visit(dependency)
            files[file.name] = file

    for definition in definitions:
        for file in definition.files():
            visit(file)
    found = descriptor_pb2.FileDescriptorSet()
    for file in files.values():
        found.file.add().ParseFromString(file.serialized_pb)
    return found.SerializeToString()
