"""The steps of a host process that receives SIGTERM."""

import asyncio
import contextlib
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator

import pytest

from callboard import ActorError, Client, Code, RetryPolicy, Workflow, workflow
from real_node import TIMEOUT, served, until

#: Its step returns its standard input. It cancels `serve` during the drain, if there is time.
PROGRAM = """
import asyncio, sys
from callboard import Host, RetryPolicy, workflow

def book():
    print("booking", flush=True)
    return sys.stdin.read()

@workflow(name=sys.argv[2])
async def trip(wf, _: None):
    await wf.step("book", book, retry=RetryPolicy(1), undo=print)
    await wf.signal("go")

async def main():
    host = Host(trip, server=sys.argv[1], drain_timeout=float(sys.argv[3]))
    serving = asyncio.create_task(host.serve())
    await asyncio.sleep(0)
    await host.ready()
    print("ready", flush=True)
    await host.closed()
    serving.cancel()
    done, _ = await asyncio.wait([serving], timeout=1 if float(sys.argv[3]) else None)
    print("returned" if done else "draining", flush=True)
    await asyncio.wait([serving])

asyncio.run(main())
"""


@contextlib.asynccontextmanager
async def _host_process(*arguments: str) -> AsyncIterator[Process]:
    command = (sys.executable, "-c", PROGRAM, *arguments)
    process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


@pytest.mark.parametrize(("timeout", "state"), [("0", "returned"), ("600", "draining")])
async def the_undo_receives_the_result_of_a_thread(server: str, timeout: str, state: str) -> None:
    undone: asyncio.Queue[str | None] = asyncio.Queue()

    @workflow(name=f"trip_{state}")
    async def trip(wf: Workflow, _: None) -> None:
        await wf.step("book", lambda: "repeated", retry=RetryPolicy(1), undo=undone.put)
        await wf.signal("go")
        raise ActorError(Code.ABORTED, "SOLD_OUT")

    async with (
        _host_process(server, trip.name, timeout) as process,
        Client(server, timeout=TIMEOUT) as client,
    ):
        assert process.stdout and await process.stdout.readline() == b"ready\n"
        run = trip.ref(client, "r")
        await run.start()
        assert await process.stdout.readline() == b"booking\n"
        process.terminate()
        assert await process.stdout.readline() == f"{state}\n".encode()
        await process.communicate(b"room 7")
        assert process.returncode == 0
        await run.signal("go")
        async with served(server, trip):
            await until(run.status, lambda it: it["status"] == "failed")
    assert undone.get_nowait() == "room 7"
