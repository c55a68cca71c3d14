"""The host of the tests. Environment variables select its version and its faults."""

import asyncio
import os
import socket
import sys
from dataclasses import dataclass
from datetime import timedelta

from callboard import Context, JsonActor, action, run, serve

BEHAVIOUR = os.environ.get("BEHAVIOUR", "good")


@dataclass
class Total:
    total: int = 0


class Counter(JsonActor[Total]):
    @action()
    async def add(self, ctx: Context[Total], amount: int) -> int:
        if BEHAVIOUR == "bad":
            raise RuntimeError("the bad version")
        ctx.state.total += amount
        return ctx.state.total

    @action()
    async def where(self, ctx: Context[Total]) -> str:
        return socket.gethostname()

    @action()
    async def remind(self, ctx: Context[Total], seconds: int) -> None:
        ctx.set_timer("add", ctx.ref("Counter", ctx.self.key).call("add", 1), delay=seconds)

    @action(turn_timeout=timedelta(hours=1))
    async def hold(self, ctx: Context[Total], address: str) -> str:
        return await hold(address)


class Render(JsonActor[Total]):
    @action(turn_timeout=timedelta(hours=1))
    async def hold(self, ctx: Context[Total], address: str) -> str:
        return await hold(address)


async def hold(address):
    """Tells the test which Pod runs the turn, and waits until the test closes the connection."""
    reader, writer = await asyncio.open_connection(*address.split(":"))
    writer.write(f"{socket.gethostname()}\n".encode())
    await reader.read()
    writer.close()
    return socket.gethostname()


if BEHAVIOUR == "crash":
    sys.exit("PAYMENT_URL is not set")
run(serve(Counter, Render))
