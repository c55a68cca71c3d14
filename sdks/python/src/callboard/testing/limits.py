"""The limits that a node checks for types, calls and results (docs/reference/limits.md)."""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from ..definition import ActorDef
from ..errors import CallError, Code
from ..protocol.callboard.host.v1.host_pb2 import Effect, TurnResult, Workflow
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..sideeffects import too_large
from ..timers import TIMER_ENTRY

NAME_BYTES_MAX = 128
KEY_BYTES_MAX = 512
REQUEST_ID_BYTES_MAX = 128
PAYLOAD_BYTES_MAX = 1024 * 1024
STATE_BYTES_MAX = 2 * 1024 * 1024
MESSAGE_BYTES_MAX = 4 * 1024 * 1024
METADATA_BYTES_MAX = 8 * 1024
METADATA_ENTRIES_MAX = 64
TAGS_BYTES_MAX = 4 * 1024
TURN_CALLS_MAX = 1024
CHAIN_MAX = 16
NAMED_TIMERS_MAX = 1024

_DAY_MS = 86_400_000
DELAY_MAX_MS = 100 * 366 * _DAY_MS
#: The latest allowed due time, in Unix milliseconds: the end of the year 9999.
DUE_MAX_MS = 253_402_300_799_999

_NAME = re.compile(rf"[A-Za-z0-9._-]{{1,{NAME_BYTES_MAX}}}")
_CONTROL = re.compile("[\x00-\x1f\x7f-\x9f]")


def check_type(definition: ActorDef[Any]) -> None:
    """Raises ValueError for an actor type that a node would not register."""
    sent = definition.to_proto()
    bounds = [
        ("the number of actions", len(sent.actions), 256),
        ("the number of timers", len(sent.timers), 16),
        ("the number of channels", len(sent.subscriptions), 64),
        ("shards", sent.shards, 4096),
        ("mailbox_limit", sent.mailbox_limit, 100_000),
        ("the maximum of the pool", sent.pool_max, 4096),
        ("the minimum of the pool", sent.pool_min, sent.pool_max or 16),
        ("the number of revisions", sent.history_revisions, 100_000),
        ("outcomes in milliseconds", sent.outcomes_ms, 7 * _DAY_MS),
    ]
    for action in sent.actions:
        retry = action.retry
        name = action.name
        bounds += [
            (f"the number of attempts of {name}", retry.attempts_max, 1000),
            (f"a pause of {name} in ms", max(retry.pause_ms, retry.pause_max_ms), _DAY_MS),
            (f"the number of retry reasons of {name}", len(retry.reasons), 32),
        ]
    try:
        _check_name("type", sent.name)
        for action in sent.actions:
            check_action(action.name)
        for subscription in sent.subscriptions:
            _check_label("channel", subscription.channel)
        for what, value, limit in bounds:
            if value > limit:
                raise _invalid(f"{what} is {value}, the limit is {limit}")
    except CallError as error:
        raise ValueError(f"a node would refuse actor type {sent.name}: {error.message}") from None


def check_call(
    target: Any, payload: Payload | None, metadata: Mapping[str, str], request_id: str = ""
) -> None:
    """Raises the `CallError` with which a node refuses a call to `target`, an actor id."""
    _check_name("system", target.system or "default")
    _check_name("type", target.type)
    if len(target.key.encode()) > KEY_BYTES_MAX or "\0" in target.key:
        text = f"an actor key must have 1 to {KEY_BYTES_MAX} bytes and no NUL"
        raise CallError(Code.INVALID_ARGUMENT, "INVALID_ACTOR_KEY", text)
    if len(request_id.encode()) > REQUEST_ID_BYTES_MAX or "\0" in request_id:
        raise _invalid(f"a request id must have 1 to {REQUEST_ID_BYTES_MAX} bytes and no NUL")
    if payload is not None and len(payload.data) > PAYLOAD_BYTES_MAX:
        raise too_large("PAYLOAD_TOO_LARGE", "argument", len(payload.data), PAYLOAD_BYTES_MAX)
    _check_metadata(metadata)


def check_message(channel: str, payload: Payload, metadata: Mapping[str, str]) -> None:
    """Raises the `CallError` with which a node refuses a message to a channel."""
    _check_label("channel", channel)
    if len(payload.data) > PAYLOAD_BYTES_MAX:
        raise too_large("PAYLOAD_TOO_LARGE", "message", len(payload.data), PAYLOAD_BYTES_MAX)
    _check_metadata(metadata)


def check_action(name: str) -> None:
    """Raises `CallError` for a name that no action can have."""
    _check_label("action", name)
    if name.startswith("$"):
        raise _invalid(f"action names that begin with $ are reserved: {name}")


def checked(result: TurnResult, timers: Iterable[str]) -> TurnResult:
    """Returns the result, or the error with which a node would discard the turn. `timers` are the
    names of the actor's timers before the turn.
    """
    try:
        _check_metadata(result.reply_metadata)
        size = result.error.ByteSize()
        if size > PAYLOAD_BYTES_MAX:
            raise too_large("PAYLOAD_TOO_LARGE", "error", size, PAYLOAD_BYTES_MAX)
        size = _stored_size(result.tags.values)
        if size > TAGS_BYTES_MAX:
            text = f"the tags have {size} bytes, the limit is {TAGS_BYTES_MAX}; use fewer tags"
            raise CallError(Code.FAILED_PRECONDITION, "STATE_TOO_LARGE", text)
        _check_side_effects(result.workflow)
        _check_timer_count(result.workflow, timers)
    except CallError as error:
        result = TurnResult(turn_id=result.turn_id)
        error.fill(result.error)
    return result


def _check_timer_count(workflow: Workflow, timers: Iterable[str]) -> None:
    changed = {change.name: change.HasField("call") for change in workflow.timers}
    if sum({**dict.fromkeys(timers, True), **changed}.values()) > NAMED_TIMERS_MAX:
        raise CallError(
            Code.RESOURCE_EXHAUSTED,
            "QUOTA_EXCEEDED",
            f"the actor would have more than {NAMED_TIMERS_MAX} timers; the turn was discarded. "
            "Cancel some, or keep the due times in the state and set one timer for the earliest",
            metadata={"limit": str(NAMED_TIMERS_MAX)},
        )


def _check_time(effect: Effect) -> None:
    if effect.delay_ms > DELAY_MAX_MS or not 0 <= effect.due_at_ms <= DUE_MAX_MS:
        raise _invalid("a delay must be at most 100 years, and a due time between 1970 and 9999")


def _check_side_effects(workflow: Workflow) -> None:
    try:
        for timer in workflow.timers:
            _check_time(timer.call)
            _check_metadata({**timer.call.metadata, TIMER_ENTRY: timer.name})
        for effect in workflow.effects:
            _check_time(effect)
            check_action(effect.action)
            check_call(effect.target, effect.payload, effect.metadata)
        for message in workflow.broadcasts:
            check_message(message.channel, message.payload, message.metadata)
        if workflow.WhichOneof("next"):
            following = workflow.pipe if workflow.HasField("pipe") else workflow.forward
            check_action(following.action)
            check_call(following.target, None, {})
    except CallError as error:
        text = f"a side effect of the turn is invalid ({error.message}); the turn was discarded"
        raise CallError(Code.INTERNAL, "INVALID_HOST_ANSWER", text) from None


def _check_name(what: str, name: str) -> None:
    if not _NAME.fullmatch(name):
        text = f"a {what} name needs 1 to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' or '-'"
        raise CallError(Code.INVALID_ARGUMENT, "INVALID_ACTOR_KEY", f"{text}; got {name!r}")


def _check_label(what: str, name: str) -> None:
    if not 1 <= len(name.encode()) <= NAME_BYTES_MAX or _CONTROL.search(name):
        rule = f"{what} names must have 1 to {NAME_BYTES_MAX} bytes and no control characters"
        raise _invalid(f"{rule}; got {name!r}")


def _check_metadata(metadata: Mapping[str, str]) -> None:
    size = sum(len((name + value).encode()) for name, value in metadata.items())
    if len(metadata) > METADATA_ENTRIES_MAX or size > METADATA_BYTES_MAX:
        raise CallError(
            Code.INVALID_ARGUMENT,
            "METADATA_TOO_LARGE",
            f"the metadata has {len(metadata)} entries and {size} bytes, the limits are "
            f"{METADATA_ENTRIES_MAX} and {METADATA_BYTES_MAX}",
        )


def _stored_size(tags: Mapping[str, str]) -> int:
    """Returns the size of tags as a node stores them, with varints for their count and lengths."""
    lengths = [len(text.encode()) for pair in tags.items() for text in pair]
    return sum(lengths) + sum(1 if number < 128 else 2 for number in (len(tags), *lengths))


def _invalid(text: str) -> CallError:
    return CallError(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", text)
