"""Inspects a cluster: failures, counters, hosts and live traces.

The node that receives a query collects the results from all other nodes. `silent_nodes` lists the
nodes that did not respond, whose data is missing from the result.
"""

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
    """The most recent failed turns."""

    #: The turns, newest first, without arguments, replies or states.
    turns: tuple[EndedTurn, ...]
    silent_nodes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Timing:
    """A histogram of durations."""

    count: int
    total: timedelta
    #: The count per bucket, not cumulative. Empty if nothing was measured.
    buckets: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class ActionActivity:
    """Turn statistics for one action."""

    #: The action's name. A node tracks a limited number of actions separately, and combines the
    #: rest under "(other)".
    action: str
    #: The time from a call's arrival at its actor to the start of its turn.
    wait_time: Timing
    #: The time from the start of a turn to the host's result. There is one sample per turn.
    host_time: Timing
    #: The time from the host's result to the durable commit.
    commit_time: Timing
    #: The number of failed turns per error reason.
    failures: dict[str, int]


@dataclass(frozen=True, slots=True)
class TypeActivity:
    """Statistics for one actor type."""

    type: str
    #: The number of actors in memory.
    active: int
    #: The number of actors with waiting or running calls.
    busy: int
    #: The number of busy actors that have not completed a call for five seconds.
    stuck: int
    #: The number of calls that are running or waiting in mailboxes.
    mailbox_calls: int
    #: The number of accepted calls that wait in the store until memory is available.
    stored_calls: int
    #: The number of host sessions that serve the type.
    sessions: int
    #: Statistics for each action that has run at least once.
    actions: tuple[ActionActivity, ...]


@dataclass(frozen=True, slots=True)
class Activity:
    """Cumulative counters since each node started. Subtract two results to get rates."""

    #: When the counters were read.
    at: datetime
    types: tuple[TypeActivity, ...]
    #: The upper bounds of the buckets of every `Timing`. One more bucket holds all larger values.
    bounds: tuple[timedelta, ...]
    silent_nodes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class HostInfo:
    """A host's session with a node."""

    host: HostRef
    node_id: int
    #: The host's language runtime.
    runtime: str
    #: The actor types that the host serves, as "system/type".
    types: tuple[str, ...]
    #: The number of turns in flight.
    in_flight: int
    #: The maximum number of turns that the host accepts at a time.
    credits: int
    #: True once the host has started to drain.
    draining: bool
    connected_at: datetime


@dataclass(frozen=True, slots=True)
class Hosts:
    """The host sessions of a cluster."""

    #: The sessions, ordered by node. A host in cluster mode has one session per node, all with the
    #: same `instance_id`.
    sessions: tuple[HostInfo, ...]
    silent_nodes: tuple[int, ...]


class Insight(abc.ABC):
    """The methods of `Client` that inspect the cluster. All of them raise `CallError`."""

    _system: str
    _timeout: float

    @abc.abstractmethod
    async def _unary(self, rpc: Any, request: Any, timeout: float | None) -> Any: ...

    @abc.abstractmethod
    def _plain(self) -> UnaryTransport: ...

    async def failures(
        self, actor: str | ActorDef[Any] = "", key: str = "", *, limit: int = 20
    ) -> Failures:
        """Returns the most recent failed turns (at most 200) of all types, one type or one actor.
        Nodes keep only a few failures per action and reason, in memory.
        """
        request = pb.ListFailuresRequest(
            system=self._system, type=name_of(actor), key=key, limit=limit
        )
        response = await self._unary(InsightService.LIST_FAILURES, request, None)
        return Failures(tuple(map(read_turn, response.failures)), tuple(response.silent_nodes))

    async def activity(self, actor: str | ActorDef[Any] = "") -> Activity:
        """Returns actor counts, turn timings and failure counts for all types or one type."""
        request = pb.GetActivityRequest(system=self._system, type=name_of(actor))
        response = await self._unary(InsightService.GET_ACTIVITY, request, None)
        return Activity(
            at=from_millis(response.at_ms) or EPOCH,
            types=tuple(map(_type, response.types)),
            bounds=tuple(map(from_micros, response.bounds_micros)),
            silent_nodes=tuple(response.silent_nodes),
        )

    async def hosts(self) -> Hosts:
        """Returns the host sessions of all nodes."""
        request = control_pb2.ListHostsRequest(all_nodes=True)
        response = await self._unary(HostsService.LIST_HOSTS, request, None)
        return Hosts(tuple(map(_session, response.hosts)), tuple(response.silent_nodes))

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
        """Traces the turns of a type or of one actor as they complete.

        Use `async with client.trace("Cart") as turns`, then `async for turn in turns`.

        - `errors`: if true, only failed turns are reported.
        - `slower_than`: the minimum duration of a reported turn. The duration is the sum of the
          turn's `wait_time`, `host_time` and `commit_time`.
        - `values`: if true, arguments, replies and states are included. `value_bytes` is the size
          limit for each value, and can be at most 256 KiB.
        - `count`, `lasts`: the maximum number of turns (up to 100,000) and the maximum duration (up
          to an hour). The trace ends when it reaches either limit.
        - `rate`: how many turns each node may report per second (up to 1,000). Further turns are
          dropped.
        """
        request = pb.TraceTurnsRequest(
            system=self._system,
            type=name_of(actor),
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


def name_of(actor: str | ActorDef[Any]) -> str:
    """Returns the name of a type that is given by its name or its definition."""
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
