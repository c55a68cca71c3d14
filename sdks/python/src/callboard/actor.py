"""Base classes for actors, and the binding of an actor class to a host."""

import dataclasses
import inspect
import typing
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any, ClassVar, Generic, TypeVar, Union, cast

from google.protobuf.message import Message

from .codec import Codec, JsonCodec, ProtoCodec
from .context import Context, ReadContext
from .declarations import CallHistory, LogSettings, QueryDef, Source
from .decorators import action, actions, by_wire_name, timer, with_options, with_timers
from .definition import (
    ActionDef,
    ActorDef,
    Channel,
    History,
    Kind,
    Pooled,
    Settings,
)
from .jsoncontainers import empty
from .jsonvalue import converter_for
from .ref import ActorRef, JsonRef
from .sideeffects import Forward, Pipe
from .signatures import signature
from .statecodec import Migrate

S = TypeVar("S")
R = TypeVar("R", bound=ActorRef)
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])

#: The return type of an action: its reply, or an awaitable of the reply (`async def`). Plain
#: functions run in a thread pool.
MaybeAwaitable = Union[T, Awaitable[T]]

Req = TypeVar("Req")
Rep = TypeVar("Rep")

#: The return type of an action that may delegate its reply to another actor: the reply itself, or
#: the result of `ctx.forward` or `ctx.pipe`.
Answer = Union[Forward[Req, Rep], Pipe[Rep], Rep]

_FACTORY = "__callboard_factory__"
_MIGRATIONS = ("migrate", "migrate_bytes")

#: How many turns of each read-only action are checked for state changes. The host does not check
#: every turn, because a check costs as much as encoding the state.
READS_CHECKED = 100


class Actor(ABC, Generic[S, R]):
    """The base class of actors. `S` is the state type and `R` is the reference type.

    The host creates a new instance for each turn, so keep persistent data in `ctx.state`.

    Class keywords set the type's `channels`, `pooled`, `history`, `outcomes`, `state_version`,
    `indexes`, `queries`, `sources`, `log` and `call_history` (see `Settings`):
    `class Room(RoomActor, channels=["news"], history=History(revisions=10))`.
    """

    #: The definition of the actor type. Generated code or `JsonActor` sets it.
    definition: ClassVar[ActorDef[Any]]
    #: The factory that the test kit uses to create a reference to an actor of this type.
    reference: ClassVar[Any]

    def __init_subclass__(
        cls,
        *,
        channels: Sequence[Channel | str] = (),
        pooled: Pooled | None = None,
        history: History | None = None,
        outcomes: timedelta | None = None,
        state_version: int = 0,
        indexes: Mapping[str, str] | None = None,
        queries: Mapping[str, str | QueryDef] | None = None,
        sources: Sequence[Source] = (),
        log: LogSettings | None = None,
        call_history: CallHistory | None = None,
        **kwargs: Any,
    ) -> None:
        try:
            super().__init_subclass__(**kwargs)
        except TypeError as error:
            if not kwargs:
                raise
            raise TypeError(
                f"class {cls.__name__}(..., {', '.join(f'{name}=' for name in kwargs)}): {error}; "
                "the class keywords of an actor are channels, pooled, history, outcomes, "
                "state_version, indexes, queries, sources, log and call_history; set the name and "
                "other settings in the class body, with type_name = ... and settings = ..."
            ) from error
        base = cls._declared()
        if base is not None:
            spec = with_options(cls, with_timers(cls, base))
            settings = spec.settings
            subscribed = [
                by_wire_name(spec, Channel(one) if isinstance(one, str) else one)
                for one in channels
            ]
            settings = dataclasses.replace(
                settings,
                channels=(*settings.channels, *subscribed),
                pooled=pooled or settings.pooled,
                history=history or settings.history,
                outcomes=outcomes or settings.outcomes,
                state_version=state_version or settings.state_version,
                indexes={**settings.indexes, **(indexes or {})},
                queries={**settings.queries, **(queries or {})},
                sources=tuple(by_wire_name(spec, one) for one in (*settings.sources, *sources)),
                log=log or settings.log,
                call_history=call_history or settings.call_history,
            )
            migrate, migrate_bytes = (
                _migrate(cls, name) if settings.state_version else None for name in _MIGRATIONS
            )
            cls.definition = dataclasses.replace(
                spec, settings=settings, migrate=migrate, migrate_bytes=migrate_bytes
            )

    @classmethod
    def _declared(cls) -> ActorDef[Any] | None:
        """Returns the definition to which class keywords, such as `channels=`, are applied. Returns
        None if the class sets its own `definition`.
        """
        return None if "definition" in cls.__dict__ else getattr(cls, "definition", None)

    @abstractmethod
    def initial(self) -> S:
        """Returns the initial state of a new actor. This state is stored by the actor's first turn
        that is not read-only.
        """


class JsonActor(Actor[S, JsonRef]):
    """An actor without protos: its state, arguments and replies are JSON.

    Declare the state type as `JsonActor[Cart]` or with `state_type`. It can be a dataclass, a typed
    container or a Pydantic model. If the type cannot be constructed without arguments, override
    `initial`. A protobuf message is stored in its binary encoding. Each argument is decoded
    according to the method's annotation.
    """

    #: The name of the actor type. Default: the name of the class.
    type_name: ClassVar[str] = ""
    #: The state type. Default: the type argument of `JsonActor[...]`.
    state_type: ClassVar[Any] = dict
    #: A custom codec for the state, which replaces the default encoding.
    state_codec: ClassVar[Codec[Any] | None] = None
    #: Settings of the type.
    settings: ClassVar[Settings] = Settings()

    @classmethod
    def _declared(cls) -> ActorDef[Any] | None:
        if "definition" in cls.__dict__ or cls.__module__ == __name__:
            return None
        name = cls.__dict__.get("type_name") or cls.__name__
        cls.reference = lambda caller, key: JsonRef(caller, name, key)
        # Timers and channels refer to actions, so add them only after the `@timer` methods have
        # been registered as actions.
        settings = dataclasses.replace(cls.settings, timers=(), channels=())
        state_type = _state_type(cls)
        if state_type is not None:
            cls.state_type = state_type
        codec = cls.state_codec or default_codec(cls.state_type)
        definition: ActorDef[Any] = ActorDef(name, codec, actions(cls), settings)
        return dataclasses.replace(with_timers(cls, definition), settings=cls.settings)

    def initial(self) -> S:
        make = empty(converter_for, self.state_type) or self.state_type
        try:
            state: S = make()
        except (TypeError, ValueError) as error:
            raise TypeError(
                f"the state of a new {type(self).__name__} cannot be created without arguments; "
                f"give its fields defaults, or define initial(self): {error}"
            ) from error
        return state


def default_codec(kind: Any, json_codec: type[JsonCodec[Any]] = JsonCodec) -> Codec[Any]:
    """Returns the default codec of a type: protobuf for messages, JSON for other types."""
    if isinstance(kind, type) and issubclass(kind, Message):
        return ProtoCodec(kind)
    return json_codec(kind)


def _state_type(cls: type[Any]) -> Any:
    """Returns the type argument of `JsonActor[...]`, or None if there is none or the class sets
    `state_type`.
    """
    if "state_type" in cls.__dict__:
        return None
    for base in cls.__dict__.get("__orig_bases__", ()):
        origin = typing.get_origin(base)
        if not isinstance(origin, type) or not issubclass(origin, JsonActor):
            continue
        state_type = typing.get_args(base)[0]
        if isinstance(state_type, (str, typing.ForwardRef)):
            raise TypeError(
                f"{cls.__name__}: the state type cannot be a quoted name; set state_type = ... in "
                "the class body"
            )
        if state_type not in (None, type(None), Any) and not isinstance(state_type, typing.TypeVar):
            return state_type
    return None


def _migrate(cls: type[Any], name: str) -> Migrate | None:
    """Returns the class's migration with this name, which must be a static or class method."""
    method = getattr(cls, name, None)
    if method is None:
        return None
    if not callable(method) or len(signature(method).parameters) != 2:
        raise TypeError(
            f"{cls.__name__}.{name} must be a static method that takes the old state and its "
            "version, and returns the new state"
        )
    return cast("Migrate", method)


def _migrates(cls: type[Any], name: str) -> bool:
    """Returns whether `name` is a state migration, as opposed to an ordinary instance method."""
    method = getattr(cls, name, None)
    names = list(signature(method).parameters) if callable(method) else []
    return len(names) == 2 and names[0] != "self"


class BoundAction:
    """An action's definition and the details needed to invoke its method."""

    __slots__ = (
        "argument",
        "definition",
        "has_default",
        "is_async",
        "method",
        "read_only",
        "reads_to_check",
        "reply",
        "takes_argument",
    )

    def __init__(self, cls: type[Any], definition: ActionDef[Any, Any]) -> None:
        function = getattr(cls, definition.method)
        self.definition = definition
        self.method = definition.method
        self.is_async = definition.streaming or inspect.iscoroutinefunction(
            inspect.unwrap(function)
        )
        self.read_only = definition.read_only
        #: The number of turns still to be checked for state changes, if the action is read-only.
        self.reads_to_check = READS_CHECKED
        self.takes_argument = definition.takes_argument
        #: True if the method's argument has a default value.
        self.has_default = any(
            one.default is not one.empty for one in signature(function).parameters.values()
        )
        self.argument: Codec[Any] = definition.argument
        self.reply: Codec[Any] = definition.reply


class BoundActor:
    """An actor type that a host can run."""

    def __init__(self, cls: type[Actor[Any, Any]], factory: Callable[[], Actor[Any, Any]]) -> None:
        definition = getattr(cls, "definition", None)
        if not isinstance(definition, ActorDef):
            raise TypeError(
                f"{cls.__name__} is not an actor class: derive it from a generated class or from "
                "JsonActor"
            )
        missing = sorted(getattr(cls, "__abstractmethods__", ()))
        if missing:
            raise TypeError(f"{cls.__name__} does not implement the actions {', '.join(missing)}")
        methods = {one.method for one in definition.actions}
        for name in () if definition.settings.state_version else _MIGRATIONS:
            if name not in methods and _migrates(cls, name):
                raise TypeError(
                    f"{cls.__name__}.{name} would never run, because the class has no "
                    "state_version; declare the version that it migrates to, as in "
                    f"class {cls.__name__}(..., state_version=1)"
                )
        self.definition: ActorDef[Any] = definition
        self.factory = factory
        self.methods = frozenset(name for name in dir(cls) if not name.startswith("_"))
        #: False for pools.
        self.has_state = definition.kind != Kind.POOLED
        self.actions = {one.name: BoundAction(cls, one) for one in definition.actions}


def provide(actor: type[Actor[S, R]], factory: Callable[[], Actor[S, R]]) -> type[Actor[S, R]]:
    """Returns an actor class whose instances are created by `factory`.

    Use it to inject dependencies: `serve(provide(Mailer, lambda: Mailer(smtp)))`.
    """
    facts = {"definition": actor.definition, "reference": actor.reference, _FACTORY: factory}
    return type(actor.__name__, (actor,), facts)


def bind(actor: type[Actor[Any, Any]]) -> BoundActor:
    """Prepares an actor class for a host to run. Raises TypeError if the class is invalid."""
    bound = BoundActor(actor, vars(actor).get(_FACTORY, actor))
    if bound.factory is actor:
        try:
            signature(actor).bind()
        except TypeError as error:
            name = actor.__name__
            raise TypeError(
                f"{name} cannot be created without arguments ({error}); "
                f"use provide({name}, lambda: {name}(...))"
            ) from None
    return bound


__all__ = [
    "Actor",
    "Answer",
    "BoundAction",
    "BoundActor",
    "Context",
    "JsonActor",
    "MaybeAwaitable",
    "ReadContext",
    "action",
    "bind",
    "provide",
    "timer",
]
