"""The test kit's in-memory log of one actor."""

import base64
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from ..actorlog import LogEntry
from ..codec import JSON, any_payload, any_value
from ..declarations import LogSettings
from ..definition import ActorDef
from ..errors import CallError, Code
from ..protocol.callboard.host.v1.host_pb2 import Workflow
from ..protocol.callboard.options.v1 import options_pb2
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..times import from_span

PAGE_ENTRIES_DEFAULT = 100
PAGE_ENTRIES_MAX = 1000


class MemoryLog:
    """Keeps committed entries, and serves `$log` as a node does."""

    def __init__(self, definition: ActorDef[Any]) -> None:
        self._settings = definition.settings.log or _proto_settings(definition.service_descriptor)
        self._entries: list[LogEntry[Payload]] = []
        self._position = 0

    def commit(self, workflow: Workflow, now: datetime) -> None:
        """Applies a committed turn."""
        for value in workflow.log:
            self._position += 1
            self._entries.append(LogEntry(self._position, now, value))
        if workflow.delete:
            self._entries.clear()
        elif self._settings.max_entries:
            del self._entries[: -self._settings.max_entries]

    def entries(self, now: datetime) -> list[LogEntry[Payload]]:
        """Returns the entries that have not expired, oldest first."""
        age = self._settings.max_age
        return [one for one in self._entries if not age or now - one.time <= age]

    def read(self, request: Mapping[str, Any], now: datetime, exists: bool) -> Payload:
        """Returns the reply to a `$log` call."""
        after, before = request.get("after", 0), request.get("before") or self._position + 1
        limit = min(request.get("limit") or PAGE_ENTRIES_DEFAULT, PAGE_ENTRIES_MAX)
        if min(after, before, limit) < 0:
            text = "after, before and limit must not be negative"
            raise CallError(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", text)
        kept = self.entries(now)
        entries = [one for one in kept if after < one.position < before]
        if request.get("newestFirst"):
            entries.reverse()
        page = [_to_json(one) for one in entries[:limit]]
        reply: dict[str, Any] = {"entries": page, "more": len(entries) > limit}
        if request.get("deletions"):
            first = kept[0].position if kept else self._position + 1
            reply.update(firstPosition=first, exists=exists)
        return any_payload(reply)


def _proto_settings(service: Any) -> LogSettings:
    if service is None:
        return LogSettings()
    log = service.GetOptions().Extensions[options_pb2.DESCRIPTOR.extensions_by_name["actor"]].log
    return LogSettings(log.max_entries, from_span(log.max_age_ms))


def _to_json(entry: LogEntry[Payload]) -> dict[str, Any]:
    payload = entry.value
    common = {"position": entry.position, "time": entry.time}
    if payload.content_type == JSON:
        return {**common, "value": any_value(payload)}
    return {
        **common,
        "value": None,
        "contentType": payload.content_type,
        "typeUrl": payload.type_url,
        "data": base64.b64encode(payload.data).decode(),
    }
