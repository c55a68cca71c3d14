"""Reads an actor's log."""

import base64
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Generic, TypeVar

from .codec import ProtoCodec, any_value
from .ids import ActorId
from .jsontimes import parse_datetime
from .protocol.callboard.type.v1.type_pb2 import Payload
from .queries import ReadOptions, json_query, split_options
from .queryrows import value_reader
from .ref import Caller

T = TypeVar("T")

#: The built-in action that reads a log.
READ_LOG = json_query("$log")

_OPTIONS = {
    "after": "after",
    "before": "before",
    "limit": "limit",
    "newest_first": "newestFirst",
    "deletions": "deletions",
}


class LogOptions(ReadOptions, total=False):
    """Selects a page of a log."""

    #: Return only entries with a higher position.
    after: int
    #: Return only entries with a lower position.
    before: int
    #: The maximum number of entries (default 100, at most 1,000).
    limit: int
    #: Start at the newest entry, and go backwards.
    newest_first: bool
    #: Set the page's `first_position` and `exists`.
    deletions: bool


@dataclass(frozen=True)
class LogEntry(Generic[T]):
    """One entry of an actor's log."""

    #: Positions start at 1 and are consecutive. A jump shows that entries were removed.
    position: int
    time: datetime
    value: T


@dataclass(frozen=True)
class LogPage(Generic[T]):
    """One page of an actor's log."""

    entries: list[LogEntry[T]]
    #: True if more entries match. Pass the last position as `after` or `before` to read them.
    more: bool
    #: All entries before this position have been deleted or have expired. None without `deletions`.
    first_position: int | None = None
    #: False if the actor was deleted or has not been created. None without `deletions`.
    exists: bool | None = None


async def read_log(caller: Caller, actor: ActorId, kind: Any, options: LogOptions) -> LogPage[Any]:
    """Reads one page, and decodes its entries as `kind`."""
    argument, call = split_options(options, _OPTIONS)
    if not argument.get("deletions"):
        # Nodes before release 0.2.0 reject the field, even if it is false.
        argument.pop("deletions", None)
    return read_log_page(await caller.invoke(actor, READ_LOG, argument, call), kind)


def read_log_page(reply: Mapping[str, Any], kind: Any) -> LogPage[Any]:
    """Decodes a reply. Raises `PayloadError`."""
    entries = [read_entry(entry, kind) for entry in reply["entries"]]
    return LogPage(entries, reply["more"], reply.get("firstPosition"), reply.get("exists"))


def read_entry(entry: Mapping[str, Any], kind: Any) -> LogEntry[Any]:
    """Decodes one entry of a reply. Raises `PayloadError`."""
    return LogEntry(entry["position"], parse_datetime(entry["time"]), _value(entry, kind))


def _value(entry: Mapping[str, Any], kind: Any) -> Any:
    if "data" in entry:
        payload = Payload(
            content_type=entry["contentType"],
            type_url=entry.get("typeUrl", ""),
            data=base64.b64decode(entry["data"]),
        )
        if hasattr(kind, "DESCRIPTOR"):
            return ProtoCodec(kind).decode(payload)
        value = any_value(payload)
        # For a message whose class is not imported, the node's ProtoJSON is more useful than bytes.
        if kind is None and (entry["value"] is None or not isinstance(value, bytes)):
            return value
    return value_reader(kind)(entry["value"])
