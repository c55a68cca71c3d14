"""Manages a host's sessions: one per node of the cluster, or just one in sidecar mode. The failure
of one node does not affect the sessions with other nodes.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Sequence

from . import logs
from .backoff import RECONNECT_SECONDS_MAX, Backoff
from .errors import HostError
from .health import HostHealth
from .protocol.callboard.host.v1.host_pb2 import Topology, Welcome
from .roster import Roster
from .session import Offer, Session, SessionEnded
from .turns import Executor

LOG = logs.logger("callboard.host")


class Link:
    """Maintains a session with one node, reconnecting until the node is no longer wanted."""

    def __init__(self, fleet: Fleet, address: str) -> None:
        self.address = address
        #: The reason why there is no session, or None while the node may send turns.
        self.problem: str | None = "not connected yet"
        self._fleet = fleet
        self._sessions: dict[Session, asyncio.Task[None]] = {}
        self._session: Session | None = None
        self._answered = False
        self._stopping = False
        #: The exception types that have already been logged as warnings.
        self._complained: set[type[Exception]] = set()
        self._task = asyncio.create_task(self._keep_connected())

    @property
    def live(self) -> bool:
        """True after the node's Welcome, until the host or the node starts to shut down."""
        session = self._session
        return session is not None and session.welcomed and not self._stopping

    def set_credits(self, credits: int) -> None:
        """Sets how many turns the node may send at a time."""
        if self._session is not None:
            self._session.set_credits(credits)

    def welcomed(self, session: Session, welcome: Welcome) -> bool:
        """Handles the node's Welcome. Returns False if another connector already serves
        the node.
        """
        self._answered = self._fleet.welcomed(self, welcome)
        return self._answered

    def topology(self, topology: Topology) -> None:
        """Handles an update of the cluster's membership."""
        self._fleet.topology(topology)

    async def leave(self, permanent: bool, timeout: float) -> None:
        """Stops accepting turns, waits up to `timeout` for running turns, and disconnects."""
        self._stopping = True
        leaving = [self._drain(one, run, permanent) for one, run in self._sessions.items()]
        try:
            await asyncio.wait_for(asyncio.gather(*leaving), timeout)
        except asyncio.TimeoutError:
            LOG.warning(
                "drain timed out after %.0f s; unfinished turns from %s will run on another host",
                timeout,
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
        self._fleet.lost(self, answered)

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
            session = Session(self._fleet.offer, self._fleet.executor, self, self._fleet.credits())
            run = asyncio.create_task(session.run())
            self._sessions[session] = run
            self._session = session
            run.add_done_callback(functools.partial(self._ended, session))
            try:
                await self._watch(session, run)
                self.problem = "the node is shutting down"
            except SessionEnded as ended:
                self.problem = str(ended)
                if session.superfluous:
                    LOG.debug("%s is already connected through another address", self.address)
                    self._stopping = True
                else:
                    text = f"session with {self.address} ended: {ended}; reconnecting"
                    self._complain(SessionEnded, text)
            except HostError as refused:
                self.problem, backoff = str(refused), after_refusal
                if self._fleet.refused(refused):
                    return
                self._complain(HostError, f"{refused} ({self.address}); retrying")
            except Exception as error:
                self.problem, backoff = repr(error), after_refusal
                LOG.exception("session with %s failed; reconnecting", self.address)
            if session.registered.is_set():
                reconnecting.reset()
                after_refusal.reset()
            self._lost()
            await asyncio.sleep(backoff.next())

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
                self._complained.clear()
                self.problem = None
                self._fleet.registered(self)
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

    def _complain(self, kind: type[Exception], text: str) -> None:
        """Logs each kind of problem as a warning once. Repeats, and problems during shutdown, are
        logged at debug level.
        """
        quiet = kind in self._complained or self._stopping
        LOG.log(logging.DEBUG if quiet else logging.WARNING, text)
        self._complained.add(kind)

    def _ended(self, session: Session, run: asyncio.Task[None]) -> None:
        del self._sessions[session]
        if not run.cancelled():
            run.exception()  # already logged, or expected because the node shut down


class Fleet:
    """Keeps a host connected to its nodes from construction until `leave`. Belongs to one event
    loop.
    """

    def __init__(
        self, offer: Offer, executor: Executor, addresses: Sequence[str], discovers: bool
    ) -> None:
        self.offer = offer
        self.executor = executor
        #: Set while at least one node may send turns.
        self.ready = asyncio.Event()
        self._ever_registered = False
        #: Completes with an exception if a node rejects the host at startup.
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._roster = Roster(addresses, discovers)
        self._links: dict[str, Link] = {}
        self._leaving: set[asyncio.Task[None]] = set()
        self._stopping = False
        self._adjust()

    async def leave(self, permanent: bool) -> None:
        """Drains and closes all sessions."""
        self._stopping = True
        self.ready.clear()
        timeout = self.offer.drain_timeout
        links = [link.leave(permanent, timeout) for link in self._links.values()]
        await asyncio.gather(*links, *self._leaving, return_exceptions=True)
        if not self.failure.cancel() and not self.failure.cancelled():
            self.failure.exception()  # marks the exception as retrieved

    def health(self) -> HostHealth:
        """Returns the current state of the sessions."""
        links = list(self._links.values())
        if self._stopping:
            return HostHealth(False, reason="the host is shutting down")
        nodes = tuple(link.address for link in links if link.problem is None)
        if nodes:
            return HostHealth(True, nodes)
        problems = (f"no session with {link.address}: {link.problem}" for link in links)
        return HostHealth(False, reason="; ".join(problems))

    def credits(self) -> int:
        """Returns the credits to offer in the Hello of a new session."""
        return self._share(self._live() + 1)

    def welcomed(self, link: Link, welcome: Welcome) -> bool:
        """Handles a node's Welcome. Returns False if another connector already serves the node."""
        nodes = [(node.node_id, node.address) for node in welcome.nodes]
        serves = self._roster.welcomed(link.address, welcome.node_id, nodes)
        if serves:
            # Defer until the session is marked as welcomed, so that it gets a share of the credits.
            asyncio.get_running_loop().call_soon(self._adjust)
        elif self._links.get(link.address) is link:
            del self._links[link.address]
            self._retire(link)
        return serves

    def topology(self, topology: Topology) -> None:
        """Handles an update of the cluster's membership."""
        nodes = [(node.node_id, node.address) for node in topology.nodes]
        self._roster.topology(topology.view_version, nodes)
        self._adjust()

    def registered(self, link: Link) -> None:
        """Records that a node has accepted the actor types."""
        types = ", ".join(one.name for one in self.offer.definitions)
        LOG.info("registered actor types %s at %s", types, link.address)
        self._ever_registered = True
        if not self._stopping:
            self.ready.set()

    def lost(self, link: Link, answered: bool) -> None:
        """Records that a session has ended or that its node is shutting down."""
        if answered:
            self._roster.closed(link.address)
        elif self._links.get(link.address) is link:
            self._roster.failed(link.address)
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
        wanted = self._roster.wanted()
        for address in [one for one in self._links if one not in wanted]:
            self._retire(self._links.pop(address))
        for address in wanted:
            if address not in self._links:
                self._links[address] = Link(self, address)
        if not self.health().connected:
            self.ready.clear()
        share = self._share(max(1, self._live()))
        for link in self._links.values():
            if link.live:
                link.set_credits(share)

    def _retire(self, link: Link) -> None:
        task = asyncio.create_task(link.leave(False, self.offer.drain_timeout))
        self._leaving.add(task)
        task.add_done_callback(self._leaving.discard)

    def _live(self) -> int:
        return sum(link.live for link in self._links.values())

    def _share(self, sessions: int) -> int:
        return max(1, self.offer.credits // sessions)
