"""Reads the output of `callboard trace --record`: JSON Lines with one turn per line."""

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
#: The maximum length of a line. It is well above the combined size of a turn's argument, reply, and
#: states before and after.
LINE_BYTES_MAX = 16 * 1024 * 1024
#: The reasons of errors that were not caused by the turn's action.
_INTERRUPTED_REASONS = ("HOST_LOST", "TURN_TIMED_OUT", "CANCELLED")
_VALUES = ("argument", "reply", "stateBefore", "stateAfter")


@dataclass(frozen=True, slots=True)
class RecordedTurn:
    """A turn of a recording."""

    #: The line number, starting at 1.
    line: int
    type: str
    key: str
    action: str
    request_id: str
    arrived_at_ms: int
    attempt: int
    #: The calling actor as `Type/key`. Empty for a call from a client.
    caller: str
    #: Reason and message.
    error: tuple[str, str] | None
    #: False if a value was too large to be recorded, or if the turn was interrupted by a lost host,
    #: a timeout or a cancellation.
    playable: bool
    argument: Payload | None
    reply: Payload | None
    state_before: Payload | None
    state_after: Payload | None


class Recording:
    """Iterates over the turns in a file. Raises ValueError with the number of an invalid line."""

    def __init__(self, file: str | os.PathLike[str]) -> None:
        self._file = file
        #: After iteration, the number of the last line if it is truncated, for example because the
        #: recorder was killed.
        self.cut_line: int | None = None

    def __iter__(self) -> Iterator[RecordedTurn]:
        with open(self._file, "rb") as lines:
            for line, whole in enumerate(iter(lambda: lines.readline(LINE_BYTES_MAX), b""), 1):
                text = whole.removeprefix(codecs.BOM_UTF8).strip()
                if not text:
                    continue
                if self.cut_line is not None:
                    raise self._refusal(self.cut_line, "it is not JSON")
                try:
                    members = json.loads(text.decode())
                except ValueError, RecursionError:
                    if not text.startswith(b"{"):
                        raise self._refusal(line, "it is not JSON") from None
                    self.cut_line = line
                    continue
                try:
                    turn = _turn(members, line)
                except ValueError as error:
                    raise self._refusal(line, str(error)) from None
                yield turn

    def _refusal(self, line: int, why: str) -> ValueError:
        return ValueError(
            f"line {line} of {self._file} is not a turn from `callboard trace --record`: {why}"
        )


def _turn(turn: Any, line: int) -> RecordedTurn:
    kind = (turn.get("apiVersion"), turn.get("kind")) if isinstance(turn, dict) else None
    if kind != (API_VERSION, "Turn"):
        raise ValueError(f'it is not a "Turn" of "{API_VERSION}"')
    values: list[dict[str, Any]] = [_field(turn, name, dict, {}) for name in _VALUES]
    argument, reply, before, after = map(_payload, values)
    error: dict[str, Any] = _field(turn, "error", dict, {})
    failure = (_field(error, "reason", str), _field(error, "message", str, "")) if error else None
    cut = any(value and value.get("data") is None for value in values)
    return RecordedTurn(
        line=line,
        type=_field(turn, "type", str),
        key=_field(turn, "key", str),
        action=_field(turn, "action", str),
        request_id=_field(turn, "requestId", str, ""),
        arrived_at_ms=_field(turn, "arrivedAtMs", int, 0),
        attempt=_field(turn, "attempt", int, 1),
        caller=_field(turn, "caller", str, ""),
        error=failure,
        playable=not cut and error.get("reason") not in _INTERRUPTED_REASONS,
        argument=argument,
        reply=reply,
        state_before=before,
        state_after=after,
    )


def _payload(value: dict[str, Any]) -> Payload | None:
    if not value:
        return None
    return Payload(
        content_type=_field(value, "contentType", str, ""),
        type_url=_field(value, "typeUrl", str, ""),
        data=base64.b64decode(_field(value, "data", str, ""), validate=True),
    )


def _field(members: dict[str, Any], name: str, kind: type[T], absent: T | None = None) -> T:
    value = members.get(name)
    if value is None:
        value = absent
    if not isinstance(value, kind):
        raise ValueError(f"{name} is not a {kind.__name__}")
    return value
