"""Manages a host's sessions: one per node of the cluster, or just one in sidecar mode. The failure
of one node does not affect the sessions with other nodes.
"""

import asyncio
import functools
import logging
import random
from collections.abc import Callable, Sequence

from . import logs
from .attempts import UPDATE_SECONDS
from .backoff import RECONNECT_SECONDS_MAX, Backoff
from .discovery import Discovery
from .errors import HostError
from .executor import Executor
from .health import HostHealth
from .nodesearch import TICK_SECONDS, address_of
from .protocol.callboard.host.v1.host_pb2 import Topology, Welcome
from .session import HostConfig, Session, SessionEnded
from .workflowdef import WorkflowDef

LOG = logs.logger("callboard.host")
#: How often a draining host checks whether its steps have ended.
DRAIN_POLL_SECONDS = 0.01


class Connector:
    """Maintains a session with one node, and reconnects until `Connections` stops it."""

    def __init__(self, connections: Connections, route: str) -> None:
        self.route = route
        self.address = address_of(route)
        #: The reason why there is no session, or None while the node may send turns.
        self.problem: str | None = "not connected yet"
        self._connections = connections
        self._sessions: dict[Session, asyncio.Task[None]] = {}
        self._session: Session | None = None
        self._answered = False
        self._stopping = False
        #: The exception types that have already been logged as warnings.
        self._logged: set[type[Exception]] = set()
        self._task = asyncio.create_task(self._keep_connected())

    @property
    def live(self) -> bool:
        """True after the node's Welcome, until the host or the node starts to shut down."""
        session = self._session
        return session is not None and session.welcomed and not self._stopping

    @property
    def sessions(self) -> list[Session]:
        """The current session, and those that still finish their turns."""
        return list(self._sessions)

    def set_credits(self, credits: int) -> None:
        """Sets how many turns the node may send at a time."""
        if self._session is not None:
            self._session.set_credits(credits)

    def welcomed(self, session: Session, welcome: Welcome) -> bool:
        """Handles the node's Welcome. Returns False if another connector already serves
        the node.
        """
        self._answered = self._connections.welcomed(self, welcome)
        return self._answered

    def topology(self, topology: Topology) -> None:
        """Handles an update of the cluster's membership."""
        self._connections.topology(topology)

    async def leave(self, permanent: bool, timeout: float) -> None:
        """Stops accepting turns, waits up to `timeout` for running turns, and disconnects."""
        self._stopping = True
        leaving = [self._drain(one, run, permanent) for one, run in self._sessions.items()]
        try:
            await asyncio.wait_for(asyncio.gather(*leaving), timeout)
        except TimeoutError:
            LOG.warning(
                "drain timed out after %.0f s; unfinished turns from %s will run on another host",
                self._connections.config.drain_timeout,
                self.address,
            )
        finally:
            pending = {self._task, *self._sessions.values()}
            for task in pending:
                task.cancel()
            await asyncio.gather(*pending, return_exceptions=True)
            if self._answered:
                self._lost()

    def _lost(self) -> None:
        answered, self._answered = self._answered, False
        self._session = None
        self._connections.lost(self, answered)

    async def _drain(self, session: Session, run: asyncio.Task[None], permanent: bool) -> None:
        if not session.welcomed:
            return
        drained = asyncio.create_task(session.drain(permanent))
        try:
            # Stop waiting if the session breaks during the drain.
            await asyncio.wait({drained, run}, return_when=asyncio.FIRST_COMPLETED)
            if drained.done():
                session.finish()
                await asyncio.wait({run})
        finally:
            drained.cancel()

    async def _keep_connected(self) -> None:
        reconnecting, after_refusal = Backoff(most=RECONNECT_SECONDS_MAX), Backoff()
        while not self._stopping:
            backoff = reconnecting
            session = Session(
                self._connections.config,
                self._connections.executor,
                self,
                self._connections.credits(),
            )
            if self._connections.drains is not None:
                session.begin_drain(self._connections.drains)
            run = asyncio.create_task(session.run())
            self._sessions[session] = run
            self._session = session
            run.add_done_callback(functools.partial(self._ended, session))
            try:
                await self._watch(session, run)
                self.problem = "the node is shutting down"
            except SessionEnded as ended:
                self.problem = str(ended)
                if session.duplicate:
                    LOG.debug("%s is already connected through another address", self.address)
                    self._stopping = True
                else:
                    text = f"session with {self.address} ended: {ended}; reconnecting"
                    self._log_problem(SessionEnded, text)
            except HostError as refused:
                self.problem = str(refused)
                backoff = after_refusal
                if self._connections.refused(refused):
                    return
                self._log_problem(HostError, f"{refused} ({self.address}); retrying")
            except Exception as error:
                self.problem = repr(error)
                backoff = after_refusal
                LOG.exception("session with %s failed; reconnecting", self.address)
            if session.registered.is_set():
                reconnecting.reset()
                after_refusal.reset()
            self._lost()
            delay = backoff.next()
            has_attempts = not self._connections.executor.attempts.is_empty
            await asyncio.sleep(min(delay, UPDATE_SECONDS) if has_attempts else delay)

    async def _watch(self, session: Session, run: asyncio.Task[None]) -> None:
        """Returns when the node announces its shutdown. If the session ends first, raises its
        error.

        A node that shuts down closes the session itself, once it has no more turns to dispatch.
        """
        registered = asyncio.create_task(session.registered.wait())
        leaving = asyncio.create_task(session.leaving.wait())
        try:
            await asyncio.wait({registered, run}, return_when=asyncio.FIRST_COMPLETED)
            if registered.done():
                self._logged.clear()
                self.problem = None
                self._connections.registered(self)
            await asyncio.wait({leaving, run}, return_when=asyncio.FIRST_COMPLETED)
            if run.done():
                run.result()
            else:
                LOG.info("%s is shutting down; finishing its remaining turns", self.address)
        finally:
            registered.cancel()
            leaving.cancel()
            if not run.done() and not session.leaving.is_set():
                run.cancel()

    def _log_problem(self, kind: type[Exception], text: str) -> None:
        """Logs each kind of problem as a warning once. Repeats, failed probes and problems during
        shutdown are logged at debug level.
        """
        probing = self.route != self.address and not self._answered
        quiet = kind in self._logged or self._stopping or probing
        LOG.log(logging.DEBUG if quiet else logging.WARNING, text)
        self._logged.add(kind)

    def _ended(self, session: Session, run: asyncio.Task[None]) -> None:
        del self._sessions[session]
        if not run.cancelled():
            run.exception()  # already logged, or expected because the node shut down


class Connections:
    """Keeps a host connected to its nodes from construction until `leave`. Belongs to one event
    loop.
    """

    def __init__(
        self,
        config: HostConfig,
        executor: Executor,
        addresses: Sequence[str],
        discovers: bool,
        on_health: Callable[[HostHealth], None] | None = None,
    ) -> None:
        self._on_health = on_health
        self.config = config
        self.executor = executor
        #: Set while at least one node may send turns.
        self.ready = asyncio.Event()
        self._ever_registered = False
        #: Completes with an exception if a node rejects the host at startup.
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._discovery = Discovery(addresses, discovers)
        self._connectors: dict[str, Connector] = {}
        self._leaving: set[asyncio.Task[None]] = set()
        self._stopping = False
        #: Once the host drains, whether it leaves permanently.
        self.drains: bool | None = None
        self._next_tick: asyncio.TimerHandle | None = None
        self._adjust()

    async def leave(self, permanent: bool) -> None:
        """Drains and closes all sessions."""
        self.drains = permanent
        self.ready.clear()
        timeout = self.config.drain_timeout
        try:
            if any(isinstance(one, WorkflowDef) for one in self.config.definitions):
                timeout = await self._finish_steps(permanent)
        except asyncio.CancelledError:
            timeout = 0
            raise
        finally:
            await self.disconnect(permanent, timeout)

    async def _finish_steps(self, permanent: bool) -> float:
        """Stays connected while steps run or may start. Returns the rest of the drain timeout."""
        now = asyncio.get_running_loop().time
        deadline = now() + self.config.drain_timeout
        while now() < deadline and not self._stopping:
            sessions = [one for node in self._connectors.values() for one in node.sessions]
            for session in sessions:
                session.begin_drain(permanent)
            has_turns = any(session.may_have_turns for session in sessions)
            if not has_turns and not self.executor.attempts.delay_drain():
                break
            await asyncio.sleep(DRAIN_POLL_SECONDS)
        if not self._stopping and self.executor.attempts.delay_drain():
            self.executor.attempts.close()
            await self.executor.attempts.flush_checkpoints()
        return max(0, deadline - now())

    async def disconnect(self, permanent: bool, timeout: float) -> None:
        """Closes all sessions. It waits up to `timeout` for their turns, but not for steps."""
        self._stopping = True
        if self._next_tick is not None:
            self._next_tick.cancel()
        connectors = [
            connector.leave(permanent, timeout) for connector in self._connectors.values()
        ]
        await asyncio.gather(*connectors, *self._leaving, return_exceptions=True)
        if not self.failure.cancel() and not self.failure.cancelled():
            self.failure.exception()  # marks the exception as retrieved

    def health(self) -> HostHealth:
        """Returns the current state of the sessions."""
        connectors = list(self._connectors.values())
        if self.drains is not None:
            return HostHealth(False, reason="the host is shutting down")
        nodes = tuple(connector.address for connector in connectors if connector.problem is None)
        if nodes:
            return HostHealth(True, nodes, workers=1)
        problems = (
            f"no session with {connector.address}: {connector.problem}" for connector in connectors
        )
        return HostHealth(False, reason="; ".join(problems))

    def credits(self) -> int:
        """Returns the credits (the limit on turns in flight) for the Hello of a new session."""
        return self._share(self._live() + 1)

    def welcomed(self, connector: Connector, welcome: Welcome) -> bool:
        """Handles a node's Welcome. Returns False if another connector already serves the node."""
        nodes = [(node.node_id, node.address) for node in welcome.nodes]
        serves = self._discovery.welcomed(connector.route, welcome.node_id, nodes)
        # Adjust in a later callback. By then this session is marked as welcomed, so it gets a
        # share of the credits.
        asyncio.get_running_loop().call_soon(self._adjust)
        if not serves and self._connectors.get(connector.route) is connector:
            del self._connectors[connector.route]
            self._retire(connector)
        return serves

    def topology(self, topology: Topology) -> None:
        """Handles an update of the cluster's membership."""
        nodes = [(node.node_id, node.address) for node in topology.nodes]
        self._discovery.topology(topology.view_version, nodes)
        self._adjust()

    def registered(self, connector: Connector) -> None:
        """Records that a node has accepted the actor types."""
        types = ", ".join(one.name for one in self.config.definitions)
        LOG.info("registered actor types %s at %s", types, connector.address)
        self._ever_registered = True
        if self.drains is None:
            self.ready.set()
        self._report_health()

    def lost(self, connector: Connector, answered: bool) -> None:
        """Records that a session has ended or that its node is shutting down."""
        if answered:
            self._discovery.closed(connector.route)
        elif self._connectors.get(connector.route) is connector:
            self._discovery.failed(connector.route)
        self._adjust()

    def refused(self, error: HostError) -> bool:
        """Handles a node's rejection of the host. Returns True to stop reconnecting.

        A rejection is fatal only if no node has ever accepted the host. A later rejection probably
        comes from an upgrade or key rotation in progress, so the host keeps retrying.
        """
        if self._ever_registered or self._stopping:
            return self._stopping
        if not self.failure.done():
            self.failure.set_exception(error)
        return True

    def _adjust(self) -> None:
        """Opens and closes connectors to match the wanted nodes, and redistributes the credits."""
        if self._stopping:
            return
        routes = self._discovery.wanted()
        for route in [one for one in self._connectors if one not in routes]:
            self._retire(self._connectors.pop(route))
        for route in routes:
            if route not in self._connectors:
                self._connectors[route] = Connector(self, route)
        if self._discovery.searching and self._next_tick is None:
            delay = random.uniform(*TICK_SECONDS)
            self._next_tick = asyncio.get_running_loop().call_later(delay, self._tick)
        if not self.health().connected:
            self.ready.clear()
        self._report_health()
        share = self._share(max(1, self._live()))
        for connector in self._connectors.values():
            if connector.live:
                connector.set_credits(share)

    def _report_health(self) -> None:
        if self._on_health is not None:
            self._on_health(self.health())

    def _tick(self) -> None:
        self._next_tick = None
        self._discovery.tick()
        self._adjust()

    def _retire(self, connector: Connector) -> None:
        task = asyncio.create_task(connector.leave(False, self.config.drain_timeout))
        self._leaving.add(task)
        task.add_done_callback(self._leaving.discard)

    def _live(self) -> int:
        return sum(connector.live for connector in self._connectors.values())

    def _share(self, sessions: int) -> int:
        return max(1, self.config.credits // sessions)
