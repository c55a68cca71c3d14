"""A host whose turns and runs write to the stream type Reply."""

import asyncio
from pathlib import Path

from callboard import (
    ActorError,
    Code,
    Context,
    JsonActor,
    StreamType,
    Workflow,
    action,
    serve,
    workflow,
)

replies = StreamType("Reply")


async def wait_for(path):
    # The test is another process, so a file is the only gate that it can open.
    while not Path(path).exists():  # noqa: ASYNC110, ASYNC240
        await asyncio.sleep(0.02)


class Poet(JsonActor[dict]):
    @action()
    async def write(self, ctx: Context[dict], request: dict) -> None:
        """Writes `count` numbered values of `size` characters, and stays open if `end` is false."""
        async with ctx.write_stream(replies, request["key"], end=request.get("end", True)) as out:
            for number in range(request["count"]):
                await out.write(str(number).rjust(request.get("size", 0), "x"))


@workflow()
async def answer(wf: Workflow, request: dict) -> None:
    """Writes its id, then "before", waits for the file `gate`, and writes "after"."""

    async def write(*values, gate=None):
        async with wf.write_stream(replies, request["key"]) as out:
            await out.write(values[0])
            if gate:
                await wait_for(gate)
                await out.write(values[1])

    await wf.step("greet", lambda: write(wf.id))
    if "gate" in request:
        await wf.step("model", lambda: write("before", "after", gate=request["gate"]))
        await wf.end_stream("end", replies, request["key"])


@workflow()
async def refuse(wf: Workflow, key: str) -> None:
    async def model():
        async with wf.write_stream(replies, key) as out:
            await out.write("no")
        raise ActorError(Code.ABORTED, "REFUSED")

    try:
        await wf.step("model", model)
    except ActorError:
        await wf.end_stream("fail", replies, key, error="refused")
        raise


asyncio.run(serve(Poet, answer, refuse, replies))
