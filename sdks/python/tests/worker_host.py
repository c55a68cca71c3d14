"""A host with two workers, and no `__main__` guard. The arguments are the actor type's name and the
drain timeout. Each input line is a command.
"""

import asyncio
import os
import subprocess
import sys
import threading
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from callboard import Context, Host, JsonActor, action

POOL = ProcessPoolExecutor(1, get_context("fork"))


def say(text: object) -> None:
    os.write(1, f"{text}\n".encode())


class Job(JsonActor[int]):
    type_name = sys.argv[1]

    @action
    def hold(self, ctx: Context[int], pipe: str) -> int:
        """Runs until the test writes to the named pipe."""
        say(os.getpid())
        with open(pipe) as opened:
            opened.read()
        return ctx.attempt

    @action
    async def hang(self, ctx: Context[int]) -> None:
        say(os.getpid())
        threading.Event().wait()

    @action
    def spawn(self, ctx: Context[int], program: str) -> str:
        POOL.submit(os.getpid).result()
        return subprocess.check_output([sys.executable, "-c", program], text=True)


async def follow_commands(host: Host) -> None:
    commands = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(commands)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    async for line in commands:
        if line == b"ready\n":
            await host.ready()
        elif line == b"retire\n":
            await host.drain(permanent=True)
        say(f"{host.health().connected} {host.health().workers}")


async def main() -> None:
    # There are only two credits, so only two workers start.
    async with Host(Job, workers=3, credits=2, drain_timeout=float(sys.argv[2])) as host:
        commands = asyncio.create_task(follow_commands(host))
        await host.serve()
        commands.cancel()
    say("after the host")


asyncio.run(main())
