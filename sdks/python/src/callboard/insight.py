"""What is going on in a cluster: failures, counters, hosts and traces. The node that is asked asks
all others; `silent_nodes` did not answer, and their share is missing.
"""

from __future__ import annotations

import abc
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from .definition import ActorDef
from .livetrace import EPOCH, EndedTurn, HostRef, Trace, from_micros, read_host, read_turn
from .protocol.callboard.control.v1 import control_pb2
from .protocol.callboard.control.v1 import insight_pb2 as pb
from .protocol.callboard.control.v1.control_rpc import HostsService
from .protocol.callboard.control.v1.insight_rpc import InsightService
from .times import from_millis, millis
from .transport import UnaryTransport


@dataclass(frozen=True, slots=True)
class Failures:
    """The newest turns that failed."""

    #: The newest first, without values.
    turns: tuple[EndedTurn, ...]
    silent_nodes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Timing:
    """A histogram of times."""

    count: int
    total: timedelta
    #: How many fell into each bucket, not cumulative; empty if there are none.
    buckets: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class ActionActivity:
    """The turns of an action."""

    #: "(other)" for all that a node has no room to count apart.
    action: str
    #: From a call's arrival at its actor until its turn began.
    wait_time: Timing
    #: From then until the host's answer was back. Its count is the number of turns.
    host_time: Timing
    #: From then until the turn was durable.
    commit_time: Timing
    #: Turns that failed, by the reason of their error.
    failures: dict[str, int]


@dataclass(frozen=True, slots=True)
class TypeActivity:
    """What the actors of a type do."""

    type: str
    #: Actors in memory.
    active: int
    #: Those that hold calls.
    busy: int
    #: Those that hold calls and have ended none for five seconds.
    stuck: int
    #: Calls that wait in mailboxes or run.
    mailbox_calls: int
    #: Accepted calls that wait in the store for room in memory.
    stored_calls: int
    #: Host sessions that offer the type.
    sessions: int
    #: Those that have had a turn.
    actions: tuple[ActionActivity, ...]


@dataclass(frozen=True, slots=True)
class Activity:
    """Counters, which only rise while a node runs: subtract two answers for rates."""

    #: When they were read.
    at: datetime
    types: tuple[TypeActivity, ...]
    #: The upper bounds of the buckets of every `Timing`. A last bucket has the rest.
    bounds: tuple[timedelta, ...]
    silent_nodes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class HostInfo:
    """A host's session at a node."""

    host: HostRef
    node_id: int
    #: What it runs on.
    runtime: str
    #: The types that it offers, as "system/type".
    types: tuple[str, ...]
    #: Turns that it runs now.
    in_flight: int
    #: Turns that it takes at a time.
    credits: int
    #: True once it asked to leave.
    draining: bool
    connected_at: datetime


@dataclass(frozen=True, slots=True)
class Hosts:
    """The host sessions of a cluster."""

    #: By node. A host in cluster mode has one at each, with the same `instance_id`.
    sessions: tuple[HostInfo, ...]
    silent_nodes: tuple[int, ...]


class Insight(abc.ABC):
    """The part of `Client` that looks at the cluster. All methods raise `CallError`."""

    _system: str
    _timeout: float

    @abc.abstractmethod
    async def _unary(self, rpc: Any, request: Any, timeout: float | None) -> Any: ...

    @abc.abstractmethod
    def _plain(self) -> UnaryTransport: ...

    async def failures(
        self, actor: str | ActorDef[Any] = "", key: str = "", *, limit: int = 20
    ) -> Failures:
        """The newest turns that failed, at most 200: of all types, one, or one actor. Nodes keep a
        few of each action and reason, in memory.
        """
        request = pb.ListFailuresRequest(
            system=self._system, type=_name(actor), key=key, limit=limit
        )
        found = await self._unary(InsightService.LIST_FAILURES, request, None)
        return Failures(tuple(map(read_turn, found.failures)), tuple(found.silent_nodes))

    async def activity(self, actor: str | ActorDef[Any] = "") -> Activity:
        """Counts actors, turns, their times and failures, of all types or one."""
        request = pb.GetActivityRequest(system=self._system, type=_name(actor))
        found = await self._unary(InsightService.GET_ACTIVITY, request, None)
        return Activity(
            at=from_millis(found.at_ms) or EPOCH,
            types=tuple(map(_type, found.types)),
            bounds=tuple(map(from_micros, found.bounds_micros)),
            silent_nodes=tuple(found.silent_nodes),
        )

    async def hosts(self) -> Hosts:
        """The host sessions of all nodes."""
        request = control_pb2.ListHostsRequest(all_nodes=True)
        found = await self._unary(HostsService.LIST_HOSTS, request, None)
        return Hosts(tuple(map(_session, found.hosts)), tuple(found.silent_nodes))

    def trace(
        self,
        actor: str | ActorDef[Any],
        key: str = "",
        *,
        action: str = "",
        errors: bool = False,
        slower_than: timedelta | float = 0,
        values: bool = False,
        count: int = 100,
        rate: int = 10,
        lasts: timedelta | float = 60,
        value_bytes: int = 4096,
    ) -> Trace:
        """Follows the turns of a type, or one actor, as they end: `async with client.trace("Cart")
        as turns`, then `async for turn in turns`.

        `errors` asks only for those that failed, `slower_than` for those whose wait, host and
        commit times add up to that; `values` adds arguments, replies and states, cut above
        `value_bytes` (at most 256 KiB). It ends after `count` turns (100,000) or `lasts` (an hour),
        and leaves out what comes faster than `rate` turns a second at a node (1,000).
        """
        request = pb.TraceTurnsRequest(
            system=self._system,
            type=_name(actor),
            key=key,
            action=action,
            errors=errors,
            slower_than_micros=millis(slower_than) * 1000,
            values=values,
            count=count,
            rate=rate,
            lasts_ms=millis(lasts),
            value_bytes=value_bytes,
        )
        return Trace(
            lambda: self._plain().stream(InsightService.TRACE_TURNS, request), self._timeout
        )


def _name(actor: str | ActorDef[Any]) -> str:
    return actor if isinstance(actor, str) else actor.name


def _type(one: pb.TypeActivity) -> TypeActivity:
    return TypeActivity(
        type=one.type,
        active=one.active,
        busy=one.busy,
        stuck=one.stuck,
        mailbox_calls=one.mailbox_calls,
        stored_calls=one.stored_calls,
        sessions=one.sessions,
        actions=tuple(map(_action, one.actions)),
    )


def _action(one: pb.ActionActivity) -> ActionActivity:
    wait, host, commit = map(_timing, (one.wait, one.host, one.commit))
    return ActionActivity(one.action, wait, host, commit, dict(one.failures))


def _timing(one: pb.Timing) -> Timing:
    return Timing(one.count, from_micros(one.sum_micros), tuple(one.buckets))


def _session(one: control_pb2.Host) -> HostInfo:
    return HostInfo(
        host=read_host(one),
        node_id=one.node_id,
        runtime=one.runtime,
        types=tuple(one.types),
        in_flight=one.in_flight,
        credits=one.credits,
        draining=one.draining,
        connected_at=from_millis(one.connected_at_ms) or EPOCH,
    )
