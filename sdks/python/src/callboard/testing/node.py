"""Runs actors in tests on a real node, whose clock the test can advance."""

import asyncio
import contextlib
import http.client
import json
import os
import subprocess
from datetime import timedelta

from .. import environment
from ..client import Client
from ..host import Host, Servable
from ..times import millis

#: The node stops when `cat` exits, and `cat` exits when its input closes. The node thus cannot
#: outlive the tests.
_ARGUMENTS = ["dev", "--ephemeral", "--port=0", "--admin-port=0", "-o", "jsonl", "-q", "--", "cat"]
_START_SECONDS = 60
_STOP_SECONDS = 10
_ADVANCE_SECONDS = 300


class _NodeProcess:
    """Runs `callboard dev` as a child process. Its methods block."""

    def __init__(self, always_replay: bool) -> None:
        self._program = environment.variable("CALLBOARD") or "callboard"
        variables = {
            name: value for name, value in os.environ.items() if not name.startswith("CALLBOARD_")
        }
        if always_replay:
            variables["CALLBOARD__WORKFLOWS__ALWAYS_REPLAY"] = "true"
        try:
            self._process = subprocess.Popen(
                [self._program, *_ARGUMENTS],
                env=variables,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
            )
        except OSError as error:
            raise RuntimeError(
                f"cannot start a node with {self._program!r}: {error.strerror}; put callboard on "
                "the PATH, or set CALLBOARD to its path"
            ) from error
        self._admin_address = ""

    def wait_until_ready(self) -> str:
        """Returns the address for clients and hosts."""
        assert self._process.stdout
        line = self._process.stdout.readline()
        if not line:
            code = self._process.wait()
            raise RuntimeError(f"cannot start a node with {self._program!r}: exit code {code}")
        ready = json.loads(line)
        self._admin_address = ready["adminAddress"]
        return str(ready["address"])

    def advance(self, ms: int) -> None:
        connection = http.client.HTTPConnection(self._admin_address, timeout=_ADVANCE_SECONDS)
        with contextlib.closing(connection):
            headers = {"Content-Type": "application/json"}
            connection.request("POST", "/clock/advance", json.dumps({"ms": ms}), headers)
            response = connection.getresponse()
            body = json.load(response)
        if response.status != http.client.OK:
            raise RuntimeError(f"cannot advance the clock: {body['message']}")

    def stop(self) -> None:
        try:
            self._process.communicate(timeout=_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


class TestNode:
    """A node without persistent data, with a host for the actors and a client.

    Example: `async with TestNode(Cart, Stock) as node: await node.client.call(...)`. The node is
    the program in the variable CALLBOARD, or else `callboard` on the PATH. With `always_replay`,
    it replays each workflow after every operation, which reveals code that a replay cannot repeat.
    """

    __test__ = False  # keeps pytest from collecting this class

    #: A client that is connected to the node.
    client: Client
    #: The `server` argument for further clients and hosts.
    server: str
    _process: _NodeProcess

    def __init__(self, *actors: Servable, always_replay: bool = False) -> None:
        self._always_replay = always_replay
        self._actors = actors
        self._host = contextlib.AsyncExitStack()
        self._cleanup = contextlib.AsyncExitStack()

    async def __aenter__(self) -> TestNode:
        async with contextlib.AsyncExitStack() as cleanup:
            self._process = _NodeProcess(self._always_replay)
            cleanup.push_async_callback(asyncio.to_thread, self._process.stop)
            ready = asyncio.to_thread(self._process.wait_until_ready)
            # The scheme overrides the TLS variables, which are meant for another cluster.
            self.server = f"http://{await asyncio.wait_for(ready, _START_SECONDS)}"
            cleanup.push_async_exit(self._host)
            self.client = await cleanup.enter_async_context(Client(self.server, routing=False))
            await self.deploy(*self._actors)
            self._cleanup = cleanup.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._cleanup.aclose()

    async def deploy(self, *actors: Servable) -> None:
        """Replaces the host with one for these types. The actors keep their states, so a test can
        check a migration. Without types, this only stops the host.
        """
        await self._host.aclose()
        if actors:
            labels = {"callboard.types": ""}
            host = Host(
                *actors, server=self.server, labels=labels, drain_timeout=_STOP_SECONDS, workers=1
            )
            await self._host.enter_async_context(host)
            await asyncio.wait_for(host.ready(), _START_SECONDS)

    async def advance(self, duration: timedelta | float) -> None:
        """Moves the node's clock forward by a timedelta or by seconds. Runs the tells, timers,
        schedules and retries that become due, in chronological order, and waits for their side
        effects.
        """
        await asyncio.to_thread(self._process.advance, millis(duration))

    async def settle(self) -> None:
        """Waits until the pending one-way calls, side effects and projections have run."""
        await self.advance(0)
