"""Stream types, and the reference through which a client reads or stops a resumable stream."""

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Literal, Unpack

from .protocol.callboard.type.v1.type_pb2 import ActorTypeDefinition, StreamDefinition
from .queries import ReadOptions, json_query, split_options
from .ref import ActorRef, Call, Caller, CallOptions, StreamReader, json_action
from .times import millis

StreamStatus = Literal["absent", "open", "ended", "failed", "stopped", "expired"]

#: As a query, a read resumes after a lost connection, and does not hold back a later `stop`.
_READ = json_query("read")


@dataclass(frozen=True)
class StreamType:
    """Declares resumable streams, each named by a key. Pass it to `serve`, like an actor."""

    name: str
    #: How long a stream is kept after its end (default a day, at least a minute).
    retention: timedelta | None = None

    def ref(self, caller: Caller, key: str) -> StreamRef:
        """Returns a reference to a stream. Only a client can read it."""
        return StreamRef(caller, self.name, key)

    def to_proto(self) -> ActorTypeDefinition:
        """Converts the definition to protobuf."""
        stream = StreamDefinition(retention_ms=millis(self.retention or 0))
        return ActorTypeDefinition(name=self.name, stream=stream)

    def files(self) -> list[Any]:
        """Returns no files, because a stream's values are JSON."""
        return []


def stream_name(stream_type: StreamType | str) -> str:
    """Returns the name of a stream type that is given as a declaration or a name."""
    return stream_type if isinstance(stream_type, str) else stream_type.name


@dataclass(frozen=True, slots=True)
class StreamEvent:
    """New values of a part, or the order to drop the part's values because it starts again."""

    position: int
    part: str
    values: list[Any]
    reset: bool = False


@dataclass(frozen=True, slots=True)
class StreamPage:
    """The events up to a position, and the stream's status."""

    events: list[StreamEvent]
    #: Pass it as `after` to continue.
    position: int
    #: True if further events are already stored.
    more: bool
    status: StreamStatus
    #: The writer's message, if the status is "failed".
    error: str | None = None

    @property
    def done(self) -> bool:
        """True for the last page of a stream that is no longer open."""
        return not self.more and self.status not in ("absent", "open")


@dataclass
class StreamContent:
    """The current values of a stream, without those that a later attempt has replaced."""

    #: The values of each part, in the order of the parts' first values.
    parts: dict[str, list[Any]] = field(default_factory=dict)
    position: int = 0
    status: StreamStatus = "absent"
    error: str | None = None

    @property
    def values(self) -> list[Any]:
        """All values, part by part."""
        return [value for values in self.parts.values() for value in values]

    @property
    def text(self) -> str:
        """The values that are strings, joined."""
        return "".join(value for value in self.values if isinstance(value, str))

    def apply(self, page: StreamPage) -> None:
        """Adds the next page."""
        for event in page.events:
            if event.reset:
                self.parts.pop(event.part, None)
            if event.values:
                self.parts.setdefault(event.part, []).extend(event.values)
        if page.status == "expired":
            self.parts.clear()
        self.position = page.position
        self.status = page.status
        self.error = page.error


class StreamRef(ActorRef):
    """A reference to one resumable stream. Its methods raise `CallError`."""

    __slots__ = ()

    async def follow(
        self, *, after: int = 0, **options: Unpack[ReadOptions]
    ) -> AsyncGenerator[StreamPage]:
        """Yields the pages after a position, until the stream has ended. Continues from the last
        position after a lost connection. `timeout` applies only to the first page.
        """
        if not isinstance(self._caller, StreamReader):
            raise TypeError(f"only a client can follow the stream {self._id}")
        argument = {"after": after}
        _, call = split_options(options, {})
        replies = self._caller.invoke_streaming(self._id, _READ, argument, call)
        async with aclosing(replies):
            async for reply in replies:
                page = _read_page(reply)
                argument["after"] = page.position
                yield page
                if page.done:
                    return

    async def watch(self, **options: Unpack[ReadOptions]) -> AsyncGenerator[StreamContent]:
        """Like `follow`, but yields the whole content: one object, which each page updates."""
        content = StreamContent()
        async with aclosing(self.follow(**options)) as pages:
            async for page in pages:
                content.apply(page)
                if not page.more:
                    yield content

    async def result(self, **options: Unpack[ReadOptions]) -> StreamContent:
        """Waits until the stream has ended, and returns its content. Check its `status`."""
        content = StreamContent()
        async for page in self.follow(**options):
            content.apply(page)
        return content

    def stop(self, **options: Unpack[CallOptions]) -> Call[None]:
        """Ends the stream, keeps its values, and asks its writers to stop."""
        return Call(self._caller, self._id, json_action("stop"), None, options)


def _read_page(reply: Mapping[str, Any]) -> StreamPage:
    events = [
        StreamEvent(one["position"], one["part"], one.get("values", []), one.get("reset", False))
        for one in reply["events"]
    ]
    return StreamPage(events, reply["position"], reply["more"], reply["status"], reply.get("error"))
