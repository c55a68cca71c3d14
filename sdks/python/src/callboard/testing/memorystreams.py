"""The resumable streams of a test kit."""

from collections.abc import Mapping
from typing import Any

from ..errors import CallError, Code
from ..ids import ActorId
from ..streams import StreamContent, StreamStatus


class MemoryStreams:
    """Records the values that turns write. It has no size limits and no retention."""

    def __init__(self) -> None:
        self.contents: dict[ActorId, StreamContent] = {}

    def write(self, stream: ActorId, batch: Mapping[str, Any]) -> dict[str, bool]:
        """Applies a write, and returns its reply."""
        content = self.contents.setdefault(stream, StreamContent())
        if content.status == "ended":
            raise CallError(Code.FAILED_PRECONDITION, "STREAM_ENDED", f"{stream} has ended")
        if content.status != "stopped":
            content.status = "open"
            if batch["sequence"] == 0:
                content.parts.pop(batch["part"], None)
            if batch["values"]:
                content.parts.setdefault(batch["part"], []).extend(batch["values"])
        return {"stopped": content.status == "stopped"}

    def finish(self, stream: ActorId, status: StreamStatus) -> None:
        """Sets the final status of a stream, unless it has one."""
        content = self.contents.setdefault(stream, StreamContent())
        if content.status in ("absent", "open"):
            content.status = status
