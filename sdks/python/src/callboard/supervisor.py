"""Supervises the worker processes of a host: starts, restarts and drains them."""

import asyncio
import contextlib
import json
import os
import signal
import socket
import time
from collections.abc import Callable
from typing import Any

from . import logs
from .errors import HostError
from .health import HostHealth
from .session import HostConfig
from .worker import EXIT_SECONDS, encode_message
from .workerlaunch import launch

LOG = logs.logger("callboard.host")

#: How long a worker's program may take to reach the host.
START_SECONDS_MAX = 300.0
#: The delay before a restart. It doubles up to the maximum, until a worker runs for that long.
RESTART_SECONDS_MIN = 0.1
RESTART_SECONDS_MAX = 10.0
#: How long to wait for a worker's last messages, if one of its forks holds the socket open.
_LAST_MESSAGES_SECONDS = 0.2

_START_ADVICE = (
    "Each worker runs the program again up to the host, so move code that can run only once, such "
    "as binding a port, into the block of `async with host`"
)


class _WorkerProcess:
    """One worker process, from its start to its exit."""

    def __init__(self, config: HostConfig, credits: int, on_change: Callable[[], None]) -> None:
        self._config = config
        self._credits = credits
        self._on_change = on_change
        self._reached_host = False
        self._error: str | None = None
        self.health = HostHealth(False, reason="the workers are starting")
        self.ever_connected = False

    async def run(self, drain: asyncio.Future[bool]) -> str:
        """Runs the process until it exits or has drained. Returns the reason for its exit."""
        ours, theirs = socket.socketpair()
        with theirs, contextlib.ExitStack() as cleanup:
            reader, writer = await asyncio.open_connection(sock=ours)
            # If this task is cancelled, the closed socket makes the worker exit.
            cleanup.callback(writer.close)
            process = await launch(theirs)
            theirs.close()
            writer.write(encode_message(credits=self._credits, identity=self._config.identity()))
            reading = asyncio.create_task(self._read(reader))
            cleanup.callback(reading.cancel)
            exited = asyncio.create_task(process.wait())
            cleanup.callback(exited.cancel)
            loop = asyncio.get_running_loop()
            cleanup.callback(loop.call_later(START_SECONDS_MAX, self._check_start, process).cancel)
            either: list[asyncio.Future[Any]] = [exited, drain]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            if not exited.done():
                if not writer.is_closing():
                    writer.write(encode_message(permanent=drain.result()))
                await self._await_drain(process, exited)
            code = await exited
            await asyncio.wait([reading], timeout=_LAST_MESSAGES_SECONDS)
        how = f"exited with code {code}" if code >= 0 else f"was killed by signal {-code}"
        reason = f"worker process {process.pid} {how}" + (f": {self._error}" if self._error else "")
        return reason if self._reached_host else f"{reason}. {_START_ADVICE}"

    def _check_start(self, process: asyncio.subprocess.Process) -> None:
        if not self._reached_host:
            self._error = f"it did not start its host within {START_SECONDS_MAX:.0f} s"
            _signal(process, signal.SIGKILL)

    async def _await_drain(
        self, process: asyncio.subprocess.Process, exited: asyncio.Task[int]
    ) -> None:
        if not self._reached_host:
            _signal(process, signal.SIGTERM)  # ignored if it has reached the host meanwhile
        await asyncio.wait([exited], timeout=self._config.drain_timeout + EXIT_SECONDS)
        if not exited.done():
            LOG.warning("worker process %d exceeded the drain timeout; killing it", process.pid)
            _signal(process, signal.SIGKILL)

    async def _read(self, reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(OSError):
            while (line := await reader.readline()).endswith(b"\n"):
                message = json.loads(line)
                if "error" in message:
                    self._error = message["error"]
                    continue
                nodes = tuple(message["nodes"])
                self.health = HostHealth(bool(nodes), nodes, message["reason"])
                self._reached_host = True
                self.ever_connected |= self.health.connected
                self._on_change()


def _signal(process: asyncio.subprocess.Process, number: int) -> None:
    # `Process.send_signal` may reap the process, and asyncio would then lose its exit code.
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)


class Supervisor:
    """Keeps workers running from construction until `leave`. A host with workers uses it in place
    of `Connections`. Belongs to one event loop.
    """

    def __init__(self, config: HostConfig, count: int) -> None:
        loop = asyncio.get_running_loop()
        self._config = config
        self._count = count
        #: Set while all workers are connected.
        self.ready = asyncio.Event()
        #: Completes with an exception if a worker fails before it has ever connected.
        self.failure: asyncio.Future[None] = loop.create_future()
        #: Completes when the workers must drain. The result is True for a permanent drain.
        self._drain: asyncio.Future[bool] = loop.create_future()
        self._workers: dict[int, _WorkerProcess] = {}
        self._tasks = [loop.create_task(self._keep_running(index)) for index in range(count)]

    def health(self) -> HostHealth:
        """Returns the combined health of the workers. Thread-safe."""
        if self._drain.done():
            return HostHealth(False, reason="the host is shutting down")
        healths = [one.health for one in list(self._workers.values())]
        if nodes := tuple(dict.fromkeys(node for one in healths for node in one.nodes)):
            return HostHealth(True, nodes, workers=sum(one.connected for one in healths))
        reasons = dict.fromkeys(one.reason for one in healths if one.reason)
        return HostHealth(False, reason="; ".join(reasons) or "the workers are starting")

    async def leave(self, permanent: bool) -> None:
        """Drains all workers, and waits until they have exited."""
        self._start_drain(permanent)
        await asyncio.wait(self._tasks)
        if not self.failure.cancel() and not self.failure.cancelled():
            self.failure.exception()  # marks the exception as retrieved

    def _start_drain(self, permanent: bool) -> None:
        self.ready.clear()
        if not self._drain.done():
            self._drain.set_result(permanent)

    def _update_ready(self) -> None:
        if self.health().workers == self._count:
            self.ready.set()
        else:
            self.ready.clear()

    async def _keep_running(self, index: int) -> None:
        share, remainder = divmod(self._config.credits, self._count)
        delay = RESTART_SECONDS_MIN
        ever_connected = False
        while not self._drain.done():
            worker = _WorkerProcess(self._config, share + (index < remainder), self._update_ready)
            self._workers[index] = worker
            started_at = time.monotonic()
            try:
                reason = await worker.run(self._drain)
            except Exception as error:
                reason = f"cannot start a worker process: {error!r}"
            worker.health = HostHealth(False, reason="the workers are restarting")
            self._update_ready()
            if self._drain.done():
                return
            ever_connected |= worker.ever_connected
            if not ever_connected:
                self.failure.set_exception(HostError(reason))
                self._start_drain(False)
                return
            if worker.ever_connected and time.monotonic() - started_at >= RESTART_SECONDS_MAX:
                delay = RESTART_SECONDS_MIN
            LOG.error("%s; restarting it in %.1f s", reason, delay)
            await asyncio.wait([self._drain], timeout=delay)
            delay = min(2 * delay, RESTART_SECONDS_MAX)
