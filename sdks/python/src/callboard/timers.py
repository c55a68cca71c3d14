"""Validates named timers. The checks run as soon as an action sets or cancels a timer, so that the
stack trace of an error points to that line.
"""

import re
from typing import Any

from .definition import ActorDef, Kind
from .ids import ActorId
from .ref import Call

#: The metadata entry with the name of the timer that made a call.
TIMER_ENTRY = "callboard-timer"
NAME_BYTES_MAX = 128

_NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")


def check_timer(definition: ActorDef[Any], me: ActorId, name: str, call: Call[Any] | None) -> None:
    """Raises ValueError if the actor cannot have this timer. `call` is None if it is cancelled."""
    problem = _name_problem(name) or _type_problem(definition)
    if problem is None and call is not None:
        problem = _call_problem(definition, me, call)
    if problem is not None:
        verb = "cancelled" if call is None else "set"
        raise ValueError(f"timer {name!r} cannot be {verb}: {problem}")


def _name_problem(name: object) -> str | None:
    if isinstance(name, str) and _NAME.fullmatch(name) and len(name.encode()) <= NAME_BYTES_MAX:
        return None
    return f"the name must be a string of 1 to {NAME_BYTES_MAX} bytes without control characters"


def _type_problem(definition: ActorDef[Any]) -> str | None:
    if definition.durable:
        return None
    return (
        f"only durable types have named timers, and {definition.name} is not durable; "
        "use ctx.tell with a delay"
    )


def _call_problem(definition: ActorDef[Any], me: ActorId, call: Call[Any]) -> str | None:
    target = call.target
    name = call.action.name
    same_key = target.key == me.key or (definition.kind == Kind.NAMED and not target.key)
    if not same_key or (target.system, target.type) != (me.system, me.type):
        return f"a timer can call only its own actor, {me}, not {target}; use ctx.tell with a delay"
    action = next((one for one in definition.actions if one.name == name), None)
    if action is None:
        return f"type {me.type} has no action {name}"
    return f"its action {name} is read-only" if action.read_only else None
