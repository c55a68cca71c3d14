"""The types Tokens and Writer, which tests/workflows/README.md specifies."""

import asyncio
import os
from datetime import timedelta
from pathlib import Path
from typing import Any

from callboard import (
    CallHistory,
    Client,
    Context,
    JsonActor,
    QueryDef,
    StreamType,
    StreamWriter,
    Tool,
    action,
)

DIRECTORY = Path(os.getenv("SCRIPT_DIRECTORY", ""))

tokens = StreamType("Tokens", retention=timedelta(minutes=10))


async def write_values(writer: StreamWriter, order: dict[str, Any]) -> bool:
    async with writer as out:
        for value in order["values"]:
            await out.write(value)
        while order.get("endless") and not out.stopped:
            await out.write(".")
            await asyncio.sleep(0.01)
    thrown = DIRECTORY / f"{order['key']}.thrown"
    if order.get("throws") and not thrown.exists():
        thrown.touch()
        raise RuntimeError("boom")
    return writer.stopped


class Writer(
    JsonActor[dict[str, Any]],
    call_history=CallHistory(max_age=timedelta(hours=1), payloads=True),
    queries={"all": QueryDef("SELECT _key", tool=Tool("Lists the writers."))},
):
    @action()
    async def write(self, ctx: Context[Any], order: dict[str, Any]) -> dict[str, bool]:
        return {"stopped": await write_values(ctx.write_stream(tokens, order["key"]), order)}

    @action()
    async def follow(self, ctx: Context[Any], key: str) -> dict[str, Any]:
        async with Client(system=ctx.self.system) as client:
            content = await tokens.ref(client, key).result()
        return {"values": content.values, "status": content.status}

    @action(tool=Tool(name="echo", key="echo-{key}"))
    async def echo(self, ctx: Context[Any], value: Any) -> Any:
        """Returns its argument."""
        return value
