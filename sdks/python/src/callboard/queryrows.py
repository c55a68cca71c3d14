"""The pages and rows that queries return, and their decoding."""

import functools
import re
import typing
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from google.protobuf import json_format
from google.protobuf.message import Message

from . import jsontext, jsonvalue
from .codec import JSON, ProtoCodec, any_payload
from .definition import ActorDef
from .errors import PayloadError
from .protocol.callboard.type.v1.type_pb2 import Payload

S = TypeVar("S")
T = TypeVar("T")

Reader = Callable[[Any], Any]

_COMMENT = re.compile(r"--[^\r\n]*|/\*.*?\*/|\ufeff", re.DOTALL)
#: A query without SELECT returns the same rows as `SELECT *`.
_SELECTS_STATES = re.compile(r"\s*(?:select\s*\*|(?:from|where|group|order|limit)\b)", re.I)


@dataclass(frozen=True)
class Row(Generic[S]):
    """A row of `SELECT *`."""

    key: str
    #: None if the actor has no stored state.
    state: S | None
    tags: dict[str, str]


@dataclass(frozen=True)
class Page(Generic[T]):
    """One page of a query's result."""

    rows: list[T]
    #: The `cursor` of the next page, or None on the last page.
    next_cursor: str | None = None
    #: True if the scan budget ended the page early, or a projection may differ from its sources.
    partial: bool = False
    #: The names of the columns. Only ad-hoc queries report them.
    columns: tuple[str, ...] = ()
    #: The index that an ad-hoc query used, if any.
    index: str | None = None


def read_page(reply: dict[str, Any], read: Reader) -> Page[Any]:
    """Decodes a query's JSON reply. Raises `PayloadError`."""
    if "rows" not in reply or "nextPageToken" in reply:
        raise PayloadError("the reply is not a page; run a protobuf query with its …Queries class")
    return Page(
        [read(row) for row in reply["rows"]],
        reply.get("nextCursor") or None,
        reply.get("partial", False),
        tuple(reply.get("columns", ())),
        reply.get("index"),
    )


def value_reader(kind: Any) -> Reader:
    """Returns a function that converts a JSON value to `kind`, which may be a protobuf message."""
    if typing.get_origin(kind) is None and isinstance(kind, type) and issubclass(kind, Message):
        return functools.partial(_message, kind)
    return jsonvalue.reader(kind)


def row_reader(kind: Any, definition: ActorDef[Any] | None, sql: str) -> Reader:
    """Returns the decoder for a query's rows. `kind` is the type that the caller asked for."""
    is_row = (typing.get_origin(kind) or kind) is Row
    if definition is not None and (is_row or (kind is None and _selects_states(sql))):
        return functools.partial(_row, functools.partial(_current_state, definition))
    if is_row:
        read_state = value_reader(next(iter(typing.get_args(kind)), None))
        return functools.partial(_row, lambda state, _version: read_state(state))
    return value_reader(kind)


def _selects_states(sql: str) -> bool:
    return _SELECTS_STATES.match(_COMMENT.sub(" ", sql)) is not None


def _row(read: Callable[[Any, int], Any], row: dict[str, Any]) -> Row[Any]:
    if not {"key", "state", "tags"} <= row.keys():
        raise PayloadError(f"a Row needs SELECT *, but the query has the columns {', '.join(row)}")
    try:
        state = None if row["state"] is None else read(row["state"], row.get("stateVersion", 0))
    except PayloadError as error:
        raise PayloadError(f"the state of {row['key']!r} cannot be read: {error}") from error
    return Row(row["key"], state, row["tags"])


def _current_state(definition: ActorDef[Any], state: Any, version: int) -> Any:
    """Migrates and decodes a row's state, so that it equals the state that an action would see."""
    payload = Payload(content_type=JSON, data=jsontext.text(state))
    if isinstance(definition.state, ProtoCodec):
        is_old = version < definition.settings.state_version
        if is_old and definition.migrate_bytes is not None:
            raise PayloadError(
                f"it has version {version}, and a row lacks the bytes that migrate_bytes needs; "
                "select columns, or use get_state"
            )
        try:
            payload = any_payload(_message(definition.state.message_type, state, strict=is_old))
        except PayloadError:
            # An old state may be JSON from before the type used protobuf. It goes to `migrate`.
            if not is_old:
                raise
    payload.content_type += f"; version={version}"
    return definition.stored.decode(payload)


def _message(kind: type[Message], value: Any, strict: bool = False) -> Message:
    try:
        return json_format.Parse(jsontext.text(value), kind(), ignore_unknown_fields=not strict)
    except json_format.ParseError as error:
        raise PayloadError(f"not a {kind.__name__} in JSON: {error}") from error
