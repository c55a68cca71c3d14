"""The settings of actor types and of their actions."""

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta

from .declarations import CallHistory, LogSettings, QueryDef, Source
from .protocol.callboard.type.v1 import type_pb2
from .times import millis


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
    #: Use a `QueryDef` to make it a tool.
    queries: Mapping[str, str | QueryDef] = field(default_factory=dict, hash=False)
    #: The types whose changes this type receives, which make it a projection.
    sources: Sequence[Source] = ()
    #: The settings of each actor's log. By default, entries are kept until the actor is deleted.
    log: LogSettings | None = None
    #: Stores a record of each turn. None disables the call history.
    call_history: CallHistory | None = None

    def __post_init__(self) -> None:
        declared: list[tuple[str, object]] = [*self.indexes.items()]
        for name, query in self.queries.items():
            declared.append((name, query.sql if isinstance(query, QueryDef) else query))
        for name, text in declared:
            if not isinstance(text, str):
                raise TypeError(f'the index or query {name!r} must be one string, such as "a, b"')
