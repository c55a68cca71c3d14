"""The actor that streams, and attaches reply metadata."""

import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass

from callboard import ActorError, Code, Context, JsonActor, action


@dataclass
class Asked:
    """The argument of both actions."""

    to: int = 0
    pad: int = 0
    fail: bool = False


class ConformanceStream(JsonActor[dict[str, int]]):
    """An actor that `tests/conformance.md` specifies."""

    def initial(self) -> dict[str, int]:
        return {"total": 0}

    @action
    async def count(self, ctx: Context[dict[str, int]], asked: Asked) -> AsyncIterator[str]:
        """Streams numbers."""
        try:
            print(f"count of {ctx.self.key} begins", file=sys.stderr)
            ctx.set_reply_metadata("first", "yes")
            for n in range(1, asked.to + 1):
                ctx.state["total"] += 1
                yield str(n) + "x" * asked.pad
            await self.attach(ctx, asked)
        finally:
            print(f"count of {ctx.self.key} cleans up", file=sys.stderr)

    @action
    async def attach(self, ctx: Context[dict[str, int]], asked: Asked) -> None:
        """Attaches metadata, and may fail."""
        ctx.set_reply_metadata("last", "yes")
        if asked.fail:
            raise ActorError(Code.FAILED_PRECONDITION, "ON_PURPOSE", "it was asked to fail")
