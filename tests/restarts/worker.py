"""Hosts a counter and calls the counters of all three SDKs. main.py describes the output."""

import asyncio
import itertools
import json
import os
import sys
import time
from dataclasses import dataclass

from callboard import Client, Context, JsonActor, action, run, serve

KEYS = 16
BATCH = 4
PAUSE_SECONDS = 0.05


@dataclass
class State:
    last: int = 0


class Counter(JsonActor[State]):
    type_name = "python"

    @action
    async def swap(self, ctx: Context[State], number: int) -> int:
        last, ctx.state.last = ctx.state.last, number
        return last


async def load(client: Client, actor_type: str) -> None:
    async def swap(key: str, number: int) -> object:
        try:
            return await client.call(actor_type, key, "swap", number)
        except Exception as error:
            return repr(error)

    for turn in itertools.count():
        key = f"python-{turn % KEYS}"
        first = turn // KEYS * BATCH
        expected = list(range(first, first + BATCH))
        start = time.monotonic()
        replies = await asyncio.gather(*(swap(key, last + 1) for last in expected))
        ms = (time.monotonic() - start) * 1000
        line = {"type": actor_type, "expected": expected, "replies": replies, "ms": ms}
        sys.stdout.write(json.dumps(line) + "\n")
        sys.stdout.flush()
        await asyncio.sleep(PAUSE_SECONDS)


async def call() -> None:
    await asyncio.to_thread(sys.stdin.readline)
    async with Client(token=os.environ["CALLER_TOKEN"]) as client:
        await asyncio.gather(*(load(client, name) for name in ("python", "typescript", "java")))


async def main() -> None:
    await asyncio.gather(serve(Counter), call())


if __name__ == "__main__":
    run(main())
