"""The writes to a reply's stream that a `StreamWriter` cannot make. See docs/stream-protocol.md."""

import uuid
from dataclasses import dataclass

from .. import jsonvalue
from ..errors import CallError
from ..streams import StreamType, stream_name
from ..streamwriter import StreamWriter
from ..workflows import Workflow

#: The name and the writer of a part without values, which shows that the stream still exists.
_MARK = "$agent"


@dataclass(frozen=True)
class ReplyStream:
    """The stream of one agent run. Only the body of a step may call its methods."""

    wf: Workflow
    type: StreamType | str
    key: str

    def writer(self) -> StreamWriter:
        """Returns the running step's writer."""
        return self.wf.write_stream(self.type, self.key)

    async def mark(self) -> bool:
        """Prepares the stream for `is_stopped`, and returns whether it is stopped."""
        return await self._write(_MARK, _MARK, 0) or await self._write(_MARK, _MARK, 1)

    async def is_stopped(self) -> bool:
        """Returns true if a marked stream is stopped, or has expired since its stop.

        A new writer would begin an expired stream again. The node ignores this repeated write
        while it has the mark, and rejects it afterwards.
        """
        try:
            return await self._write(_MARK, _MARK, 1)
        except CallError as error:
            if error.reason != "STREAM_INTERRUPTED":
                raise
            return True

    async def drop_values(self, step: str) -> None:
        """Makes readers drop the values of an earlier step, as another attempt of it would."""
        await self._write(self.wf._prefix + step, uuid.uuid4().hex, 0)

    async def _write(self, part: str, writer: str, sequence: int) -> bool:
        stream = self.wf.actor_id(stream_name(self.type), self.key)
        argument = jsonvalue.dumps({"part": part, "writer": writer, "sequence": sequence})
        return await self.wf._execution.stream_calls.write(stream, argument)
