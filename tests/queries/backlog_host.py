"""Hosts `Sender`, or `Tally` if the argument names a folder for its pause files."""

import asyncio
import sys
from pathlib import Path

from callboard import Context, JsonActor, action, serve


class Sender(JsonActor[dict]):
    @action()
    async def send(self, ctx: Context[dict], request: dict) -> None:
        for number in range(1, request["count"] + 1):
            tell = {"sender": request["name"], "number": number}
            ctx.tell(ctx.ref("Tally", "main").call("add", tell))


class Tally(JsonActor[dict]):
    @action()
    async def add(self, ctx: Context[dict], tell: dict) -> None:
        total = ctx.state.get("total", 0)
        pause = Path(sys.argv[1], f"pause-{total}")
        # The test is another process, so it can only signal through a file.
        while pause.exists():  # noqa: ASYNC240
            pause.with_suffix(".reached").touch()
            await asyncio.sleep(0.02)
        latest = ctx.state.setdefault("latest", {})
        if tell["number"] != latest.get(tell["sender"], 0) + 1:
            ctx.state.setdefault("first_out_of_order", tell)
        latest[tell["sender"]] = tell["number"]
        ctx.state["total"] = total + 1

    @action()
    async def get(self, ctx: Context[dict]) -> dict:
        return ctx.state


asyncio.run(serve(Tally if sys.argv[1:] else Sender))
