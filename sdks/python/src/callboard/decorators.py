"""The decorators `@action` and `@timer`, and the action definitions derived from them."""

import dataclasses
import inspect
import typing
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, TypeVar, overload

from .codec import JsonCodec, ReplyCodec
from .declarations import Source, Tool
from .definition import INIT_ACTIONS, ActionDef, ActorDef, Channel, RetryPolicy, Timer
from .protocol.callboard.options.v1 import options_pb2
from .signatures import annotation, signature

F = TypeVar("F", bound=Callable[..., Any])
Feed = TypeVar("Feed", Channel, Source)

_MARK = "__callboard_action__"
_TIMER = "__callboard_timer__"


def timer(*, every: timedelta | float) -> Callable[[F], F]:
    """Runs a method at a fixed interval while the actor is in memory.

    `every` is a timedelta or seconds. If the method is not an action yet, it becomes an action
    without an argument.
    """
    interval = every if isinstance(every, timedelta) else timedelta(seconds=every)

    def mark(function: F) -> F:
        setattr(function, _TIMER, interval)
        return function

    return mark


@dataclass(frozen=True)
class _Mark:
    """The options that `@action` attaches to a method."""

    name: str
    read_only: bool
    speculation_off: bool
    retry: RetryPolicy | None
    turn_timeout: timedelta | None
    internal: bool
    tool: Tool | None


@overload
def action(name: F) -> F: ...


@overload
def action(
    name: str | None = None,
    *,
    read_only: bool = False,
    internal: bool = False,
    speculation_off: bool = False,
    retry: RetryPolicy | None = None,
    turn_timeout: timedelta | float | None = None,
    tool: Tool | None = None,
) -> Callable[[F], F]: ...


def action(
    name: Any = None,
    *,
    read_only: bool = False,
    internal: bool = False,
    speculation_off: bool = False,
    retry: RetryPolicy | None = None,
    turn_timeout: timedelta | float | None = None,
    tool: Tool | None = None,
) -> Any:
    """Declares a method of a `JsonActor` as an action. An async generator is a streaming action.

    - `name`: the action's name. Default: the method's name.
    - `read_only`: if true, the action only reads the state; any change is discarded.
    - `internal`: if true, only actors, timers, schedules and channel subscriptions may call the
      action.
    - `speculation_off`: if true, the action waits until the actor's previous turn has committed.
    - `retry`: the retry policy for one-way calls.
    - `turn_timeout`: how long one turn of the action may take, as a timedelta or seconds. It
      overrides the type's turn timeout.
    - `tool`: offers the action as a tool of the MCP endpoint.

    On a method of a generated actor, only `internal`, `retry`, `turn_timeout` and `tool` apply.
    The proto defines the rest.
    """
    limit = timedelta(0, turn_timeout) if isinstance(turn_timeout, (int, float)) else turn_timeout
    if limit is not None and limit <= timedelta(0):
        raise ValueError(f"a turn timeout must be positive, not {turn_timeout}")

    def mark(function: F) -> F:
        wire = name if isinstance(name, str) and name else function.__name__
        described = tool and tool.described_by(function)
        options = _Mark(wire, read_only, speculation_off, retry, limit, internal, described)
        setattr(function, _MARK, options)
        return function

    return mark(name) if callable(name) else mark


def with_options(cls: type[Any], base: ActorDef[Any]) -> ActorDef[Any]:
    """Applies the `@action` options of a class to actions that are defined by a proto."""
    declared = _internal_methods(base)
    actions = [
        dataclasses.replace(one, internal=True) if one.name in declared else one
        for one in base.actions
    ]
    for at, one in enumerate(actions):
        mark = getattr(inspect.getattr_static(cls, one.method, None), _MARK, None)
        if mark is not None:
            actions[at] = dataclasses.replace(
                one,
                retry=mark.retry or one.retry,
                turn_timeout=mark.turn_timeout or one.turn_timeout,
                internal=mark.internal or one.internal,
                tool=mark.tool or one.tool,
            )
    return dataclasses.replace(base, actions=tuple(actions))


def _internal_methods(definition: ActorDef[Any]) -> set[str]:
    """Returns the RPCs of a type's service that have the option `internal`."""
    service = definition.service_descriptor
    option = options_pb2.DESCRIPTOR.extensions_by_name["action"]
    return {
        method.name
        for method in (() if service is None else service.methods)
        if method.GetOptions().Extensions[option].internal
    }


def by_wire_name(definition: ActorDef[Any], feed: Feed) -> Feed:
    """Resolves the action of a channel or source from its method name to its wire name."""
    if any(one.name == feed.action for one in definition.actions):
        return feed
    names = {one.method: one.name for one in definition.actions}
    return dataclasses.replace(feed, action=names.get(feed.action, feed.action))


def with_timers(cls: type[Any], base: ActorDef[Any]) -> ActorDef[Any]:
    """Adds the `@timer` methods of a class to a definition."""
    actions = list(base.actions)
    timers = {one.action: one for one in base.settings.timers}
    names = {one.method: one.name for one in actions}
    for attribute in dir(cls):
        interval = getattr(inspect.getattr_static(cls, attribute), _TIMER, None)
        if interval is None:
            continue
        if attribute not in names:
            actions.append(_timer_action(cls, attribute))
            names[attribute] = attribute
        timers[names[attribute]] = Timer(names[attribute], interval)
    settings = dataclasses.replace(base.settings, timers=tuple(timers.values()))
    return dataclasses.replace(base, actions=tuple(actions), settings=settings)


def _timer_action(cls: type[Any], attribute: str) -> ActionDef[Any, Any]:
    if len(signature(getattr(cls, attribute)).parameters) != 2:
        raise TypeError(f"timer {cls.__name__}.{attribute} must take a context and nothing else")
    # `@action` does not define new actions on a generated class, so a method with both `@timer` and
    # `@action` can reach this point. Its `internal` option must still apply.
    mark = getattr(inspect.getattr_static(cls, attribute), _MARK, None)
    internal = mark is not None and mark.internal
    return ActionDef(
        attribute, attribute, JsonCodec(), JsonCodec(), takes_argument=False, internal=internal
    )


def actions(cls: type[Any]) -> tuple[ActionDef[Any, Any], ...]:
    """Returns the definitions of a class's `@action` methods. Raises TypeError for a method that
    could never run.
    """
    definitions: list[ActionDef[Any, Any]] = []
    for attribute in dir(cls):
        static = inspect.getattr_static(cls, attribute)
        function = getattr(static, "__func__", static)  # unwraps static and class methods
        mark = getattr(static, _MARK, None) or getattr(function, _MARK, None)
        if mark is None:
            continue
        argument = _argument(f"action {cls.__name__}.{attribute}", static, function)
        annotated = _annotation(cls, function, argument) if argument else None
        if (
            argument
            and mark.name in INIT_ACTIONS
            and not _is_optional(function, argument, annotated)
        ):
            raise TypeError(
                f"action {cls.__name__}.{attribute} runs automatically each time an actor is "
                f"activated, without {argument}; rename the action (to open, for example) if you "
                f"call it yourself, or give {argument} a default"
            )
        definitions.append(
            ActionDef(
                mark.name,
                attribute,
                JsonCodec(annotated),
                ReplyCodec(_reply_type(function)),
                mark.read_only,
                mark.speculation_off,
                takes_argument=bool(argument),
                retry=mark.retry,
                turn_timeout=mark.turn_timeout,
                streaming=_streams(function),
                internal=mark.internal,
                tool=mark.tool,
                has_default=bool(argument) and _has_default(function, argument),
            )
        )
    return tuple(definitions)


def _argument(name: str, static: Any, function: Any) -> str:
    """Validates an action's signature. Returns the name of its argument, or "" if it has none."""
    if inspect.isgeneratorfunction(function):
        raise TypeError(f"{name} is a synchronous generator; a streaming action must use async def")
    parameters = list(signature(function).parameters.values())
    declared = parameters if isinstance(static, staticmethod) else parameters[1:]
    if not declared and not any(one.kind is one.VAR_POSITIONAL for one in parameters):
        raise TypeError(f"{name} must take a context: def {function.__name__}(self, ctx)")
    if len(declared) > 2:
        names = ", ".join(one.name for one in declared[1:])
        raise TypeError(
            f"{name} takes more than a context and one argument; make {names} the fields of one "
            "dataclass, model or dict"
        )
    if any(one.kind is one.KEYWORD_ONLY for one in declared):
        raise TypeError(f"{name} has a keyword-only parameter; remove the *")
    return declared[1].name if len(declared) == 2 else ""


def _is_optional(function: Any, argument: str, annotated: Any) -> bool:
    """Returns whether the argument has a default or accepts None."""
    return _has_default(function, argument) or type(None) in typing.get_args(annotated)


def _has_default(function: Any, argument: str) -> bool:
    return signature(function).parameters[argument].default is not inspect.Parameter.empty


def _annotation(cls: type[Any], function: Any, parameter: str) -> Any:
    try:
        return annotation(function, parameter)
    except NameError as error:
        raise TypeError(
            f"action {cls.__name__}.{function.__name__}: {error}; "
            f"annotate {parameter} with a type that is defined at module level"
        ) from error


def _reply_type(function: Any) -> Any:
    """Returns the annotated reply or stream item type, or None if it is missing or unresolvable."""
    try:
        hint = annotation(function, "return")
    except NameError, TypeError, AttributeError:
        return None
    return next(iter(typing.get_args(hint)), None) if _streams(function) else hint


def _streams(function: Any) -> bool:
    """Returns whether the function is an async generator, possibly behind a non-async decorator."""
    if inspect.iscoroutinefunction(function):
        return False
    return any(map(inspect.isasyncgenfunction, (function, inspect.unwrap(function))))
