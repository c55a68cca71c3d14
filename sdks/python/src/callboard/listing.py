"""Lists actors and their current status."""

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, TypedDict

from .errors import CallError
from .ids import ActorId
from .livetrace import EPOCH, HostRef, read_host, read_id
from .protocol.callboard.control.v1 import control_pb2 as pb
from .protocol.callboard.control.v1 import insight_pb2
from .protocol.callboard.control.v1.control_rpc import ActorsService
from .schedules import Unary
from .times import from_millis

#: An actor's current activity, or the reason why its next call is waiting.
Condition = Literal[
    "inactive",
    "idle",
    "running",
    "loading",
    "committing",
    "no-host",
    "queued",
    "retrying",
    "passed-on",
]

PAGE_MAX = 1000
LARGEST_DEFAULT = 100

_FILTERS = {
    None: pb.ActorFilter.ACTOR_FILTER_UNSPECIFIED,
    "busy": pb.ActorFilter.ACTOR_FILTER_BUSY,
    "stuck": pb.ActorFilter.ACTOR_FILTER_STUCK,
    "failing": pb.ActorFilter.ACTOR_FILTER_FAILING,
}
_ORDERS = {
    None: pb.ActorOrder.ACTOR_ORDER_UNSPECIFIED,
    "mailbox": pb.ActorOrder.ACTOR_ORDER_MAILBOX,
    "state": pb.ActorOrder.ACTOR_ORDER_STATE,
}
_CONDITIONS: dict[int, Condition] = {
    pb.ActorCondition.ACTOR_CONDITION_IDLE: "idle",
    pb.ActorCondition.ACTOR_CONDITION_RUNNING: "running",
    pb.ActorCondition.ACTOR_CONDITION_LOADING: "loading",
    pb.ActorCondition.ACTOR_CONDITION_COMMITTING: "committing",
    pb.ActorCondition.ACTOR_CONDITION_NO_HOST: "no-host",
    pb.ActorCondition.ACTOR_CONDITION_QUEUED: "queued",
    pb.ActorCondition.ACTOR_CONDITION_RETRYING: "retrying",
    pb.ActorCondition.ACTOR_CONDITION_PASSED_ON: "passed-on",
}


class ListOptions(TypedDict, total=False):
    """Filters and ordering for `actors.list`."""

    #: The prefix that an actor's key must start with.
    prefix: str
    #: The tags to filter by. An actor must have all of them.
    tags: Mapping[str, str]
    #: The status to filter by. "busy" selects actors with waiting or running calls. "stuck" selects
    #: busy actors that have not completed a call for five seconds. "failing" selects actors whose
    #: `trouble` is set.
    only: Literal["busy", "stuck", "failing"]
    #: The size to sort by, largest first. By default, actors are sorted by key. Sorting by "state"
    #: makes the node scan every actor of the type.
    largest: Literal["mailbox", "state"]
    #: The maximum number of actors. Default: all. With `largest`, the default is 100 and the
    #: maximum is 1,000.
    limit: int
    #: A callback for incomplete pages. It receives the ids of the nodes that did not respond, whose
    #: in-memory data is missing from the page.
    on_silent: Callable[[tuple[int, ...]], object]


@dataclass(frozen=True, slots=True)
class HeldCall:
    """A call that is running or waiting in an actor's mailbox."""

    action: str
    request_id: str
    #: When the call's turn began or, for a waiting call, when it arrived.
    since: datetime
    #: The number of times that the call has been dispatched to a host.
    attempts: int
    #: The host that runs the call, or None for a waiting call.
    host: HostRef | None


@dataclass(frozen=True, slots=True)
class PendingCall:
    """A named timer, tell or broadcast that was committed but is not delivered yet."""

    #: The name of the timer; empty for a tell or a broadcast.
    timer: str
    #: The actor to call; None for a broadcast.
    target: ActorId | None
    #: The action to call; empty for a broadcast.
    action: str
    #: The channel of a broadcast.
    channel: str
    #: The id with which `actors.cancel` can cancel the call before it is due.
    request_id: str
    #: When the call is due, or None if it has no delay.
    due_at: datetime | None
    #: When the turn that created the call ended.
    created_at: datetime


@dataclass(frozen=True, slots=True)
class ActorInfo:
    """The status of an actor, as reported by its node."""

    actor: ActorId
    #: True if the actor is in memory.
    active: bool
    #: The revision of the actor's committed state; 0 if there is none.
    revision: int
    state_bytes: int
    #: The time of the actor's last commit.
    updated_at: datetime | None
    #: The id of the node that owns the actor; 0 if the actor has no owner.
    node_id: int
    #: The number of waiting and running calls.
    mailbox: int
    condition: Condition
    #: True if the actor has calls but has not completed one for five seconds.
    stuck: bool
    #: The call that is running.
    running: HeldCall | None
    #: The first 20 waiting calls. Always empty in the results of `list`.
    waiting: tuple[HeldCall, ...]
    #: The most recent error that prevents the actor's calls from running.
    trouble: CallError | None
    #: The first 100 undelivered timers, tells and broadcasts, sorted by due time. Always empty in
    #: the results of `list`.
    pending: tuple[PendingCall, ...] = ()
    #: True if `pending` is incomplete.
    more_pending: bool = False


async def list_actors(
    unary: Unary, system: str, actor_type: str, options: ListOptions
) -> AsyncIterator[ActorInfo]:
    """Yields the actors of a type."""
    _check(options)
    largest = options.get("largest")
    limit = options.get("limit") or (LARGEST_DEFAULT if largest else None)
    request = pb.ListActorsRequest(
        system=system,
        type=actor_type,
        key_prefix=options.get("prefix", ""),
        tags=options.get("tags") or {},
        only=_FILTERS[options.get("only")],
        order=_ORDERS[largest],
        page_size=min(limit or PAGE_MAX, PAGE_MAX),
    )
    best: list[pb.Actor] = []
    while limit != 0:
        page: pb.ListActorsResponse = await unary(ActorsService.LIST_ACTORS, request, None)
        if page.silent_nodes and "on_silent" in options:
            options["on_silent"](tuple(page.silent_nodes))
        actors = list(page.actors)[:limit]
        if largest == "state":  # each page is sorted separately, so merge them
            best = sorted(best + actors, key=lambda one: -one.state_bytes)[:limit]
        else:
            for one in actors:
                yield read_actor(one)
            limit = None if limit is None else limit - len(actors)
        if not page.next_page_token:
            break
        request.page_token = page.next_page_token
    for one in best:
        yield read_actor(one)


def _check(options: ListOptions) -> None:
    """Validates the options. Ignoring a misspelled filter would list every actor."""
    for name in options.keys() - ListOptions.__annotations__.keys():
        raise TypeError(
            f"unknown option {name}; list takes {', '.join(ListOptions.__annotations__)}"
        )
    for name, choices in (("only", _FILTERS), ("largest", _ORDERS)):
        if options.get(name) not in choices:
            allowed = ", ".join(one for one in choices if one)
            raise ValueError(f"{name} must be one of {allowed}; got {options.get(name)!r}")
    limit = options.get("limit")
    if limit is not None and (limit < 1 or (options.get("largest") and limit > PAGE_MAX)):
        raise ValueError(
            f"limit must be at least 1, and at most {PAGE_MAX} if largest is set; got {limit}"
        )


def read_actor(actor: pb.Actor) -> ActorInfo:
    """Converts an actor's status from protobuf."""
    return ActorInfo(
        actor=read_id(actor.actor),
        active=actor.active,
        revision=actor.revision,
        state_bytes=actor.state_bytes,
        updated_at=from_millis(actor.updated_at_ms),
        node_id=actor.shard.node_id,
        mailbox=actor.mailbox_depth,
        condition=_CONDITIONS.get(actor.condition, "inactive"),
        stuck=actor.stuck,
        running=_held(actor.running) if actor.HasField("running") else None,
        waiting=tuple(_held(one) for one in actor.waiting),
        trouble=CallError.from_proto(actor.trouble) if actor.HasField("trouble") else None,
        pending=tuple(_pending(one) for one in actor.pending),
        more_pending=actor.more_pending,
    )


def _pending(call: insight_pb2.PendingCall) -> PendingCall:
    return PendingCall(
        timer=call.timer,
        target=read_id(call.target) if call.HasField("target") else None,
        action=call.action,
        channel=call.channel,
        request_id=call.request_id,
        due_at=from_millis(call.due_at_ms),
        created_at=from_millis(call.created_at_ms) or EPOCH,
    )


def _held(call: pb.HeldCall) -> HeldCall:
    host = read_host(call.host) if call.HasField("host") else None
    since = from_millis(call.since_ms) or EPOCH
    return HeldCall(call.action, call.request_id, since, call.attempts, host)
