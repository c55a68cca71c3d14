"""A host that appends each call to a file, and kills itself once in each of its agent's calls."""

import asyncio
import os
import signal
import sys
from pathlib import Path

from pydantic_ai import Agent

from callboard import RetryPolicy, StepOptions, Workflow, serve, workflow
from callboard.pydantic_ai import CallboardDurability, idempotency_key, run_agent
from support import Script, replies

CALLS = Path(sys.argv[1])
QUICK: StepOptions = {"retry": RetryPolicy(pause=0.001)}


async def record(name: str) -> None:
    await asyncio.to_thread(append, name)


def append(name: str) -> None:
    is_first = name not in CALLS.read_text().splitlines()
    with CALLS.open("a") as calls:
        print(name, file=calls)
    if is_first:
        os.kill(os.getpid(), signal.SIGKILL)


async def pay() -> str:
    await record(f"pay {idempotency_key()}")
    return "paid"


script = Script(
    ["One", lambda: record("model 1"), " two", ("c", "pay", {})],
    [" three", lambda: record("model 2"), " four"],
)
durability = CallboardDurability[None](model_step=QUICK, tool_step=QUICK)
agent = Agent(script.model, name="a", tools=[pay], capabilities=[durability])


@workflow(name="Crashing")
async def crashing(wf: Workflow, _: None) -> str:
    return (await run_agent(wf, agent, "go", stream=replies)).text


async def main() -> None:
    await serve(crashing, replies, server=sys.argv[2])


asyncio.run(main())
