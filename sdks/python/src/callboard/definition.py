"""Definitions of actor types: name, settings and actions. Generated code and `JsonActor` create
them.
"""

import functools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Generic, Protocol, TypeVar

from google.protobuf import descriptor_pb2
from google.protobuf.message import Message

from .codec import Codec, ProtoCodec
from .declarations import QueryDef, Tool
from .jsonschemas import NO_ARGUMENT, JsonSchemas
from .protocol.callboard.type.v1 import type_pb2
from .settings import Channel as Channel
from .settings import Deliver as Deliver
from .settings import Durability as Durability
from .settings import History as History
from .settings import Kind as Kind
from .settings import Pooled as Pooled
from .settings import RetryPolicy as RetryPolicy
from .settings import Settings as Settings
from .settings import Timer as Timer
from .statecodec import Migrate, MigrateBytes, StateCodec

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
    #: False for a long wait, which must not hold back a client's later calls to the same actor.
    ordered: bool = True
    #: True if the method's argument has a default, which a caller selects with null.
    has_default: bool = False
    #: Offers the action as a tool of the MCP endpoint.
    tool: Tool | None = None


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
        choices = ", ".join(sorted(actions))
        for timer in settings.timers:
            if timer.action not in actions:
                raise ValueError(
                    f"actor type {self.name}: a timer refers to the unknown action "
                    f"{timer.action}; the actions are {choices}"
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
                    f"{channel.action}; the actions are {choices}"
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
            queries=[QueryDef.of(query).to_proto(name) for name, query in settings.queries.items()],
            sources=[source.to_proto() for source in settings.sources],
            log=None if settings.log is None else settings.log.to_proto(),
            call_history=settings.call_history.to_proto() if settings.call_history else None,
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
        input_json_schema=_input_schema(action, schemas),
        output_json_schema=schemas.of(action.reply, "reply"),
        tool=None if action.tool is None else action.tool.to_proto(),
    )


def _input_schema(action: ActionDef[Any, Any], schemas: JsonSchemas) -> str:
    if not action.takes_argument and not action.argument.type_url:
        return NO_ARGUMENT
    return schemas.of(action.argument, "argument", is_optional=action.has_default)


def _millis(value: timedelta | None) -> int:
    return 0 if value is None else max(1, round(value.total_seconds() * 1000))


class _HasFiles(Protocol):
    def files(self) -> list[Any]: ...


def descriptor_set(definitions: Iterable[_HasFiles]) -> bytes:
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
    file_set = descriptor_pb2.FileDescriptorSet()
    for file in files.values():
        file_set.file.add().ParseFromString(file.serialized_pb)
    return file_set.SerializeToString()
