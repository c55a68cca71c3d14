"""A real node, and the command line."""

import asyncio
import functools
import json
import os
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any, TypeVar

from callboard import Client, Host
from callboard.host import Servable

T = TypeVar("T")

ROOT = Path(__file__).parents[3]
#: A generous timeout in seconds, even for a busy machine.
TIMEOUT = 120
POLL = 0.02


@functools.cache
def binary() -> Path:
    """Returns the path of the CLI, building it if necessary."""
    given = os.environ.get("CALLBOARD")
    if given:
        return Path(given)
    subprocess.run(["cargo", "build", "--quiet", "--bin", "callboard"], cwd=ROOT, check=True)
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug" / "callboard"


@contextmanager
def callboard(*arguments: str, stdout: int = subprocess.PIPE) -> Iterator[subprocess.Popen[bytes]]:
    """Runs the CLI, and terminates it when the block exits."""
    environment = {name: one for name, one in os.environ.items() if not name.startswith("OTEL_")}
    command = [str(binary()), "-q", "-o", "jsonl", *arguments]
    with subprocess.Popen(command, stdout=stdout, env=environment) as running:
        try:
            yield running
        finally:
            running.terminate()


@contextmanager
def real_node() -> Iterator[str]:
    """Starts a node and yields its address."""
    with callboard("dev", "--ephemeral", "--port", "0", "--admin-port", "0") as node:
        assert node.stdout
        yield json.loads(node.stdout.readline())["address"]


@asynccontextmanager
async def served(server: str, *actors: Servable) -> AsyncIterator[Client]:
    """Runs a host with these actors, and yields a client."""
    async with Host(*actors, server=server, version="v7") as host:
        await host.ready()
        async with Client(server, timeout=TIMEOUT) as client:
            yield client


async def until(ask: Callable[[], Awaitable[T]], wanted: Callable[[T], bool]) -> T:
    """Polls until the result is as wanted, because a node may update its counters after
    it replies.
    """
    while True:
        answer = await ask()
        if wanted(answer):
            return answer
        await asyncio.sleep(POLL)


async def warnings_of(run: Any) -> str:
    warnings = (await run.status()).get("warnings", [])
    return "\n".join(f"{one['reason']}: {one['message']}" for one in warnings)
