"""Programs that call actors and fork, as web servers do, or run one event loop after the other."""

import asyncio
import os
import sys
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import Any

from callboard import (
    BlockingClient,
    CallError,
    Client,
    Context,
    JsonActor,
    action,
    callstream,
    run,
    serve,
)


def preloaded() -> None:
    """A client that was used before a fork works in both the parent and the child."""
    with BlockingClient() as client:
        print(client.call("T", "k", "a", "before"), flush=True)
        child = os.fork()
        if child == 0:
            print(client.call("T", "k", "a", "child"), flush=True)
            os._exit(0)
        os.waitpid(child, 0)
        print(client.call("T", "k", "a", "parent"), flush=True)


async def pool() -> None:
    """Forked workers do not disturb the parent's connection, and cannot open their own."""
    loop = asyncio.get_running_loop()
    async with Client() as client:
        print(await client.call("T", "k", "a", "before"))
        with ProcessPoolExecutor(2, get_context("fork")) as workers:
            squares = [loop.run_in_executor(workers, pow, n, 2) for n in range(4)]
            calls = [client.call("T", "k", "a", n) for n in range(4)]
            print(await asyncio.gather(*squares, *calls))
            print(await loop.run_in_executor(workers, connect))
        OPEN.append(client)
        with ProcessPoolExecutor(1, get_context("fork")) as workers:
            print(await loop.run_in_executor(workers, use_open))


#: A client that was open when the workers were forked.
OPEN: list[Client] = []


def use_open() -> str:
    """Returns the error of a worker that calls through its parent's client."""

    async def call() -> object:
        return await OPEN[0].call("T", "k", "a", "worker")

    try:
        return str(asyncio.run(call()))
    except (RuntimeError, CallError) as error:
        return str(error)


def connect() -> str:
    """Returns the error of a worker that calls through a new client."""
    try:
        with BlockingClient() as client:
            return str(client.call("T", "k", "a", "worker"))
    except RuntimeError as error:
        return str(error)


class Renderer(JsonActor[dict[str, Any]]):
    """Has workers that were forked while its host was connected."""

    workers = ProcessPoolExecutor(1, get_context("fork"))

    @action
    async def work(self, ctx: Context[dict[str, Any]]) -> int:
        """Returns the worker's process id."""
        return await asyncio.get_running_loop().run_in_executor(self.workers, os.getpid)


def host() -> None:
    """Runs until it is killed."""
    run(serve(Renderer))


async def once(number: int) -> None:
    """Makes one call with a new client."""
    async with Client() as client:
        print(await client.call("T", "k", "a", number))


def loops() -> None:
    """Uses several event loops, one after the other."""
    for number in range(20):
        asyncio.run(once(number))


if __name__ == "__main__":
    # Give the node ample time to end the stream. Otherwise the client would abort the stream, and
    # gRPC might log an error about that later.
    callstream.CLOSE_SECONDS = 120
    {
        "pool": lambda: asyncio.run(pool()),
        "preloaded": preloaded,
        "loops": loops,
        "host": host,
    }[sys.argv[1]]()
