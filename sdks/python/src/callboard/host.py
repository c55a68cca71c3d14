"""The host, which registers actor types with nodes, runs their turns, reconnects indefinitely, and
shuts down gracefully.
"""

import asyncio
import dataclasses
import functools
import importlib.util
import itertools
import threading
import time
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextlib import nullcontext
from types import TracebackType
from typing import Any, Literal, NoReturn, TypeVar
from uuid import uuid4

import grpc

from . import environment, latereports, logs, loophooks
from .actor import Actor, bind
from .buildlabel import build_label
from .connectionconfig import ConnectionConfig, Token
from .connections import Connections
from .definition import INIT_ACTIONS
from .errorchanges import remember_packages
from .errors import HostError
from .executor import Executor
from .health import HostHealth
from .loopmonitor import LoopMonitor
from .pem import FilePath
from .session import HostConfig
from .signals import on_shutdown_signal
from .streams import StreamType
from .supervisor import Supervisor
from .webservers import WebServers
from .worker import Worker, current_worker
from .workercount import worker_count
from .workerlaunch import obstacle
from .workflowdef import WorkflowDef

LOG = logs.logger("callboard.host")
T = TypeVar("T")
#: An actor class, a workflow or a stream type.
Servable = type[Actor[Any, Any]] | WorkflowDef[Any, Any] | StreamType
#: The most credits that a node accepts.
_CONCURRENCY_MAX = 65_536
#: One week.
_DRAIN_SECONDS_MAX = 604_800
#: Numbers the hosts that this process starts. A worker runs the first one.
_STARTS = itertools.count()


class Host:
    """Runs actors and workflows inside an `async with` block, and drains when the block exits.

    Example: `async with Host(Counter) as host: ...`.

    - `mode`: which nodes to serve. With "cluster", the host serves all nodes, and discovers them
      through `server`. With "sidecar", it serves only the node in `server`.
    - `credits`: the maximum number of running or queued turns, divided evenly among the nodes.
      Each node gets at least one. Default: CALLBOARD_HOST_CONCURRENCY, or 256.
    - `threads`: the maximum number of plain (not async) actions that run at the same time.
    - `workers`: the number of processes that run turns, or "auto" for one per usable core. Default:
      CALLBOARD_HOST_WORKERS, or 1. With more than one, this process supervises the workers, which
      share the credits. Each worker runs the program again, up to the start of this host.
    - `drain_timeout`: how many seconds running turns and steps get to finish at shutdown. Default:
      CALLBOARD_HOST_DRAIN_SECONDS, or 25.
    - `labels`: labels that describe the host. "name" and "callboard.types" default to
      CALLBOARD_HOST_NAME and CALLBOARD_HOST_TYPES.
    - `version`: the version of the code, for rollouts. Default: the label "version", or else
      CALLBOARD_HOST_VERSION.
    - `ca`, `cert`, `cert_key`, `token`: the TLS files and the credentials; see `Client`.
    """

    def __init__(
        self,
        *actors: Servable,
        server: str | Iterable[str] | None = None,
        mode: Literal["cluster", "sidecar"] = "cluster",
        system: str = "default",
        credits: int | None = None,
        threads: int | None = None,
        workers: int | Literal["auto"] | None = None,
        drain_timeout: float | None = None,
        labels: Mapping[str, str] | None = None,
        version: str | None = None,
        credentials: grpc.ChannelCredentials | None = None,
        ca: FilePath | None = None,
        cert: FilePath | None = None,
        cert_key: FilePath | None = None,
        token: Token | None = None,
    ) -> None:
        if not actors:
            raise TypeError("a host needs at least one actor class")
        if credits is None:
            credits = environment.whole_number(
                "CALLBOARD_HOST_CONCURRENCY", 1, _CONCURRENCY_MAX, default=256
            )
        if drain_timeout is None:
            drain_timeout = environment.whole_number(
                "CALLBOARD_HOST_DRAIN_SECONDS", 0, _DRAIN_SECONDS_MAX, default=25
            )
        if credits < 1:
            raise ValueError("credits must be at least 1")
        bound = [bind(one) for one in actors if not isinstance(one, (WorkflowDef, StreamType))]
        streams = {one.name: one for one in actors if isinstance(one, StreamType)}
        self._workflows = {one.name: one for one in actors if isinstance(one, WorkflowDef)}
        for name, definition in self._workflows.items():
            if definition.function is None:
                raise TypeError(f"workflow {name} has no function; define it with @workflow")
        self._actors = {one.definition.name: one for one in bound}
        if len({*self._actors, *self._workflows, *streams}) != len(actors):
            raise TypeError(
                "two actor classes, workflows or stream types have the same actor type name"
            )
        access = ConnectionConfig(
            server, credentials=credentials, ca=ca, cert=cert, cert_key=cert_key, token=token
        )
        if self._workflows:
            remember_packages()
            functions = [one.function for one in self._workflows.values()]
            labels = {**build_label(functions), **(labels or {})}
        self._config = HostConfig(
            system=system,
            definitions=(
                *(one.definition for one in bound),
                *self._workflows.values(),
                *streams.values(),
            ),
            instance_id=str(uuid4()),
            credits=credits,
            drain_timeout=drain_timeout,
            labels=_labels(labels or {}, version),
            access=access,
        )
        self._threads = threads
        self._workers = min(worker_count(workers), credits)
        self._servers = access.addresses
        self._discovers = mode == "cluster"
        if mode not in ("cluster", "sidecar"):
            raise ValueError(f'mode must be "cluster" or "sidecar", not {mode!r}')
        if not self._discovers and len(self._servers) > 1:
            raise ValueError(f"a sidecar host serves one node, not {', '.join(self._servers)}")
        self._executor: Executor | None = None
        self._connections: Connections | Supervisor | None = None
        self._monitor: LoopMonitor | None = None
        self._stopping: asyncio.Event = asyncio.Event()

    @property
    def server(self) -> str:
        """The configured node addresses, separated by commas."""
        return ",".join(self._servers)

    async def __aenter__(self) -> Host:
        if self._connections is not None and not self._stopping.is_set():
            return self  # `serve` inside the block of `async with`
        is_first = next(_STARTS) == 0
        if is_first and (worker := current_worker()) is not None:
            await self._run_as_worker(worker)
        if self._workers == 1:
            self._connect()
        else:
            _check_workers(is_first)
            self._connections = Supervisor(self._config, self._workers)
        for name, bound in self._actors.items():
            # Warn about an action named setup, whose author may not expect it to run automatically.
            for setup in (one for one in INIT_ACTIONS if one.lower() == "setup"):
                if setup in bound.actions:
                    LOG.warning(
                        "actor type %s: the action %s runs automatically each time an actor is "
                        "activated, before any call; rename it to init if that is intended, or "
                        "to another name if it is not",
                        name,
                        setup,
                    )
        return self

    def _connect(self, on_health: Callable[[HostHealth], None] | None = None) -> None:
        if self._workflows:
            loophooks.install(asyncio.get_running_loop())
        self._executor = Executor(self._actors, time.time, self._threads, self._workflows)
        self._connections = Connections(
            self._config, self._executor, self._servers, self._discovers, on_health
        )
        self._monitor = LoopMonitor()

    async def _run_as_worker(self, worker: Worker) -> NoReturn:
        config = self._config
        try:
            credits = worker.begin(config.identity(), config.drain_timeout, self._stopping.set)
            self._config = dataclasses.replace(config, credits=credits)
            self._connect(worker.report)
            try:
                await self.closed()
            finally:
                await self.drain(permanent=worker.permanent)
        except HostError as error:
            worker.exit(error)
        worker.exit()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.drain()

    def health(self) -> HostHealth:
        """Returns whether the host is connected to a node and, if not, why. Thread-safe."""
        if self._connections is None:
            return HostHealth(False, reason="the host has not been started")
        return self._connections.health()

    async def serve(self, *, handle_signals: bool | None = None) -> None:
        """Runs the host until SIGTERM or SIGINT, like the function `serve`. It can also be called
        inside the block of `async with`.
        """
        if handle_signals is None:
            handle_signals = threading.current_thread() is threading.main_thread()
        signalled: asyncio.Future[WebServers] = asyncio.get_running_loop().create_future()
        with on_shutdown_signal(signalled.set_result) if handle_signals else nullcontext():
            async with self:
                closed = asyncio.create_task(self.closed())
                either: set[asyncio.Future[Any]] = {signalled, closed}
                try:
                    await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
                    if closed.done():
                        closed.result()
                    else:
                        await self._wait_for_servers(signalled.result())
                    await self._drain_despite_cancellation()
                finally:
                    closed.cancel()
        LOG.info("drained")

    async def _drain_despite_cancellation(self) -> None:
        """The first cancellation of `serve` only requests a drain, also if one has begun. A
        program's own signal handler often cancels it just after the SDK's handler has run.
        """
        draining = asyncio.create_task(self.drain())
        try:
            await asyncio.shield(draining)
        except asyncio.CancelledError:
            await draining
            raise

    async def _wait_for_servers(self, servers: WebServers) -> None:
        timeout = self._config.drain_timeout
        if not await servers.closed(timeout):
            LOG.warning("a web server has not shut down in %.0f s; draining the host", timeout)

    async def ready(self) -> None:
        """Waits until the host, or each of its workers, has a session with a node. Raises
        `HostError` if the node rejected the actor types, if a worker failed to start, or if the
        host has been drained.
        """
        await self._or_failure(lambda connections: connections.ready)

    async def closed(self) -> None:
        """Waits until `drain` is called. Raises `HostError` if the node rejected the host."""
        await self._or_failure(lambda connections: self._stopping)

    async def drain(self, *, permanent: bool = False) -> None:
        """Stops accepting turns, waits up to the drain timeout for running turns, and disconnects.

        `permanent` notifies the node that no replacement host is expected.
        """
        self._stopping.set()
        if self._connections is None:
            return
        try:
            await self._connections.leave(permanent)
        finally:
            if self._monitor is not None:
                self._monitor.stop()
            executor, self._executor = self._executor, None
            if executor is not None:
                executor.close()
                connect = functools.partial(
                    Connections, self._config, executor, self._servers, self._discovers
                )
                await latereports.start(executor.attempts, connect, permanent)

    async def _or_failure(self, pick: Callable[[Connections | Supervisor], asyncio.Event]) -> None:
        connections = self._connections
        if connections is None:
            raise RuntimeError(
                "the host has not been started; enter it with `async with`, or call serve()"
            )
        waiting = asyncio.ensure_future(pick(connections).wait())
        either: set[asyncio.Future[Any]] = {waiting, connections.failure}
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if not waiting.done():
            waiting.cancel()
            if connections.failure.cancelled():
                raise HostError("the host has been drained")
            connections.failure.result()


def _check_workers(is_first: bool) -> None:
    """Raises `HostError` unless a worker would run the program up to this host and no further."""
    problem = obstacle()
    if problem is None and not is_first:
        problem = "only the first host that a program starts can have workers"
    task = asyncio.current_task()
    code = getattr(task and task.get_coro(), "cr_code", None)
    in_background = code in (serve.__code__, Host.serve.__code__) and len(asyncio.all_tasks()) > 1
    if problem is None and in_background:
        problem = (
            "serve() runs as one of several tasks, and each worker would run the other tasks too "
            "(to avoid this, start them and host.serve() inside `async with host`)"
        )
    if problem is not None:
        raise HostError(
            f"cannot start workers: {problem}. To run the host in this process, pass workers=1, "
            "which overrides CALLBOARD_HOST_WORKERS"
        )


def _labels(labels: Mapping[str, str], version: str | None) -> dict[str, str]:
    version = version or labels.get("version") or environment.variable("CALLBOARD_HOST_VERSION")
    variables = {"name": "CALLBOARD_HOST_NAME", "callboard.types": "CALLBOARD_HOST_TYPES"}
    for label, name in variables.items():
        if value := environment.variable(name):
            labels = {label: value, **labels}
    return {**labels, "version": version} if version else dict(labels)


async def serve(
    *actors: Servable,
    server: str | Iterable[str] | None = None,
    mode: Literal["cluster", "sidecar"] = "cluster",
    system: str = "default",
    credits: int | None = None,
    threads: int | None = None,
    workers: int | Literal["auto"] | None = None,
    drain_timeout: float | None = None,
    labels: Mapping[str, str] | None = None,
    version: str | None = None,
    credentials: grpc.ChannelCredentials | None = None,
    ca: FilePath | None = None,
    cert: FilePath | None = None,
    cert_key: FilePath | None = None,
    token: Token | None = None,
    handle_signals: bool | None = None,
) -> None:
    """Runs actors until SIGTERM or SIGINT, then drains and returns. A second signal ends the
    process immediately.

    Signals are handled only on the main thread, and existing handlers still run. If a web server in
    this process also handles the signal, the host drains after that server has closed its
    connections, or after `drain_timeout`. With `handle_signals=False`, drain the host by cancelling
    the task that runs `serve`. See `Host` for the other options. Raises `HostError` if the node
    rejects the actor types.
    """
    host = Host(
        *actors,
        server=server,
        mode=mode,
        system=system,
        credits=credits,
        threads=threads,
        workers=workers,
        drain_timeout=drain_timeout,
        labels=labels,
        version=version,
        credentials=credentials,
        ca=ca,
        cert=cert,
        cert_key=cert_key,
        token=token,
    )
    await host.serve(handle_signals=handle_signals)


def run(main: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.run`, but uses uvloop if it is installed (`pip install callboard[uvloop]`)."""
    if importlib.util.find_spec("uvloop") is None:
        return asyncio.run(main)
    import uvloop

    result: T = uvloop.run(main)
    return result


__all__ = ["Host", "HostError", "run", "serve"]
