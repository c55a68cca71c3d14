"""Replays recorded turns against the current code and reports the differences."""

import base64
import os
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from google.protobuf import json_format
from google.protobuf.message import DecodeError, Message

from .. import jsontext
from ..actor import BoundActor
from ..codec import any_value
from ..ids import ActorId
from ..protocol.callboard.host.v1.host_pb2 import TurnResult
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..times import from_millis
from .model import ActorRecord, Request
from .recording import RecordedTurn, Recording
from .simulatednode import SimulatedNode

SHOWN_CHARS_MAX = 1000
NOTHING = "nothing"
#: Marks a missing value, because None means JSON null.
_ABSENT = object()

_What = Literal["error", "reply", "state"]
#: A path, the recorded value there, and the replayed value.
_Place = tuple[str, str, str]


@dataclass(frozen=True)
class Difference:
    """A difference between a replayed turn and its recording."""

    #: The turn's line in the recording, starting at 1.
    line: int
    key: str
    action: str
    #: The part that differs. If the error differs, the reply and state are not compared.
    what: _What
    #: The path of the first difference, such as `.items[2].price`. Empty for the whole value.
    path: str
    #: The recorded value as JSON, as "REASON: message", or "nothing". The text has at most 1,000
    #: characters.
    recorded: str
    #: The replayed value, in the same format.
    played: str


@dataclass(frozen=True)
class Played:
    """The result of replaying a recording."""

    #: How many turns were run.
    played: int
    #: The number of skipped turns. A turn is skipped if one of its values was not recorded, if it
    #: was interrupted, or if it belongs to another actor type.
    skipped: int
    #: The differences, in file order.
    differences: list[Difference]
    #: The number of the last line if it is truncated, and was therefore ignored.
    cut_line: int | None


async def play(file: str | os.PathLike[str], node: SimulatedNode, bound: BoundActor) -> Played:
    """Replays all recorded turns of one actor type."""
    recording = Recording(file)
    name = bound.definition.name
    differences: list[Difference] = []
    played = skipped = own = 0
    for turn in recording:
        own += turn.type == name
        if not turn.playable or turn.type != name:
            skipped += 1
            continue
        played += 1
        result = await node.run_isolated(
            ActorRecord(bound, turn.state_before), _request(turn, node)
        )
        for what, (path, was, now) in _compared(turn, result):
            location = (turn.line, turn.key, turn.action)
            differences.append(Difference(*location, what, path, _clipped(was), _clipped(now)))
    if not own:  # otherwise the test would pass without checking anything
        cut = f"; line {recording.cut_line} is truncated" if recording.cut_line else ""
        raise ValueError(f"{file} has no turn of {name}{cut}")
    return Played(played, skipped, differences, recording.cut_line)


def _request(turn: RecordedTurn, node: SimulatedNode) -> Request:
    caller_type, _, caller_key = turn.caller.partition("/")
    return Request(
        target=ActorId(turn.type, turn.key, node.system),
        action=turn.action,
        payload=turn.argument,
        request_id=turn.request_id,
        timeout=None,
        created_at=from_millis(turn.arrived_at_ms) or node.clock.now(),
        caller=ActorId(caller_type, caller_key, node.system) if turn.caller else None,
        attempt=turn.attempt,
    )


def _compared(turn: RecordedTurn, result: TurnResult) -> Iterator[tuple[_What, _Place]]:
    error = None
    if not result.HasField("reply"):
        error = (result.error.reason or "CANCELLED", result.error.message)
    if error or turn.error:
        if (error and error[0]) != (turn.error and turn.error[0]):
            yield "error", ("", ": ".join(turn.error or [NOTHING]), ": ".join(error or [NOTHING]))
        return
    state = result.state if result.HasField("state") else turn.state_before
    if place := _place(turn.reply, result.reply):
        yield "reply", place
    if place := _place(turn.state_after, None if result.workflow.delete else state):
        yield "state", place


def _place(recorded: Payload | None, played: Payload | None) -> _Place | None:
    """Compares payloads by value, because the order of fields and map entries may vary."""
    return None if recorded == played else _first(_value(recorded), _value(played), "")


def _value(payload: Payload | None) -> Any:
    if payload is None or not payload.content_type:
        return _ABSENT
    try:
        value = any_value(payload)
        value = json_format.MessageToDict(value) if isinstance(value, Message) else value
    except ValueError, TypeError, DecodeError, json_format.Error:
        value = payload.data
    if isinstance(value, bytes):
        return f"{payload.type_url or payload.content_type} {base64.b64encode(value).decode()}"
    return value


def _first(recorded: Any, played: Any, path: str) -> _Place | None:
    if type(recorded) is type(played) and isinstance(recorded, (dict, list)):
        step = ".{}" if isinstance(recorded, dict) else "[{}]"
        was, now = _members(recorded), _members(played)
        for name in {**was, **now}:
            place = _first(was.get(name, _ABSENT), now.get(name, _ABSENT), path + step.format(name))
            if place:
                return place
        return None
    # In Python True equals 1, but in JSON they differ.
    if recorded == played and isinstance(recorded, bool) == isinstance(played, bool):
        return None
    return path, _shown(recorded), _shown(played)


def _members(value: dict[str, Any] | list[Any]) -> dict[Any, Any]:
    return value if isinstance(value, dict) else dict(enumerate(value))


def _shown(value: Any) -> str:
    return NOTHING if value is _ABSENT else jsontext.text(value).decode()


def _clipped(text: str) -> str:
    return text if len(text) <= SHOWN_CHARS_MAX else text[: SHOWN_CHARS_MAX - 3] + "..."
