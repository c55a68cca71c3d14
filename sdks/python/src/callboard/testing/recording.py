"""Reads what `callboard trace --record` wrote: JSON Lines, a turn in each."""

from __future__ import annotations

import base64
import codecs
import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from ..protocol.callboard.type.v1.type_pb2 import Payload

T = TypeVar("T")

API_VERSION = "callboard.io/cli/v1"
#: Far more than four of the largest values take.
LINE_BYTES_MAX = 16 * 1024 * 1024
#: Reasons with which a turn ended that its action had no part in.
_FROM_OUTSIDE = ("HOST_LOST", "TURN_TIMED_OUT", "CANCELLED")
_VALUES = ("argument", "reply", "stateBefore", "stateAfter")


@dataclass(frozen=True, slots=True)
class RecordedTurn:
    """A turn of a recording."""

    #: Counted from 1.
    line: int
    type: str
    key: str
    action: str
    request_id: str
    arrived_at_ms: int
    attempt: int
    #: As `Type/key`; empty for calls from outside.
    caller: str
    #: Reason and message.
    error: tuple[str, str] | None
    #: False if a value was too large to be recorded, or the turn was ended from outside.
    playable: bool
    argument: Payload | None
    reply: Payload | None
    state_before: Payload | None
    state_after: Payload | None


class Recording:
    """The turns of a file. Raises a ValueError that names a line which is no turn."""

    def __init__(self, file: str | os.PathLike[str]) -> None:
        self._file = file
        #: Once all is read: the last line if it is not whole, as when the recorder was killed.
        self.cut_line: int | None = None

    def __iter__(self) -> Iterator[RecordedTurn]:
        with open(self._file, "rb") as lines:
            for line, whole in enumerate(iter(lambda: lines.readline(LINE_BYTES_MAX), b""), 1):
                text = whole.removeprefix(codecs.BOM_UTF8).strip()
                if not text:
                    continue
                if self.cut_line is not None:
                    raise self._refusal(self.cut_line, "it is no JSON")
                try:
                    members = json.loads(text.decode())
                except (ValueError, RecursionError):
                    if not text.startswith(b"{"):
                        raise self._refusal(line, "it is no JSON") from None
                    self.cut_line = line
                    continue
                try:
                    turn = _turn(members, line)
                except ValueError as error:
                    raise self._refusal(line, str(error)) from None
                yield turn

    def _refusal(self, line: int, why: str) -> ValueError:
        return ValueError(
            f"line {line} of {self._file} is no turn as `callboard trace --record` writes it: {why}"
        )


def _turn(turn: Any, line: int) -> RecordedTurn:
    kind = (turn.get("apiVersion"), turn.get("kind")) if isinstance(turn, dict) else None
    if kind != (API_VERSION, "Turn"):
        raise ValueError(f'it is no "Turn" of "{API_VERSION}"')
    values: list[dict[str, Any]] = [_member(turn, name, dict, {}) for name in _VALUES]
    argument, reply, before, after = map(_payload, values)
    error: dict[str, Any] = _member(turn, "error", dict, {})
    why = (_member(error, "reason", str), _member(error, "message", str, "")) if error else None
    cut = any(value and value.get("data") is None for value in values)
    return RecordedTurn(
        line=line,
        type=_member(turn, "type", str),
        key=_member(turn, "key", str),
        action=_member(turn, "action", str),
        request_id=_member(turn, "requestId", str, ""),
        arrived_at_ms=_member(turn, "arrivedAtMs", int, 0),
        attempt=_member(turn, "attempt", int, 1),
        caller=_member(turn, "caller", str, ""),
        error=why,
        playable=not cut and error.get("reason") not in _FROM_OUTSIDE,
        argument=argument,
        reply=reply,
        state_before=before,
        state_after=after,
    )


def _payload(value: dict[str, Any]) -> Payload | None:
    if not value:
        return None
    return Payload(
        content_type=_member(value, "contentType", str, ""),
        type_url=_member(value, "typeUrl", str, ""),
        data=base64.b64decode(_member(value, "data", str, ""), validate=True),
    )


def _member(members: dict[str, Any], name: str, kind: type[T], absent: T | None = None) -> T:
    value = members.get(name)
    if value is None:
        value = absent
    if not isinstance(value, kind):
        raise ValueError(f"{name} is no {kind.__name__}")
    return value
