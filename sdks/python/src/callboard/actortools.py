"""Administrative operations on individual actors."""

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Generic, TypeVar, Unpack

from .codec import any_value
from .definition import ActorDef
from .ids import ActorId
from .insight import name_of
from .listing import ActorInfo, ListOptions, list_actors, read_actor
from .protocol.callboard.control.v1 import control_pb2 as pb
from .protocol.callboard.control.v1.control_rpc import ActorsService
from .protocol.callboard.type.v1 import type_pb2
from .schedules import Unary
from .times import from_millis, to_millis

S = TypeVar("S")


@dataclass(frozen=True, slots=True)
class Revision:
    """A revision in an actor's history."""

    revision: int
    committed_at: datetime | None
    state_bytes: int


@dataclass(frozen=True, slots=True)
class Past(Generic[S]):
    """The state of an actor at a revision."""

    #: The state, or None if the actor had no state.
    state: S | None
    revision: int
    committed_at: datetime | None
    tags: dict[str, str]


@dataclass(frozen=True, slots=True)
class Restored:
    """The result of restoring an earlier state."""

    #: The new revision.
    revision: int
    #: The revision whose state was restored.
    restored: int


class ActorTools:
    """Manages individual actors: `client.actors`. Identify an actor by its type name or definition,
    and its key. All methods raise `CallError`.
    """

    def __init__(
        self, unary: Unary, system: str, refuse_own: Callable[[ActorId, str], None]
    ) -> None:
        self._unary = unary
        self._system = system
        self._reject_self_call = refuse_own

    def list(
        self, actor: str | ActorDef[Any], **options: Unpack[ListOptions]
    ) -> AsyncIterator[ActorInfo]:
        """Yields the actors of a type in key order, fetching one page at a time. The list includes
        stored actors, and actors that have calls or a state in memory.
        """
        return list_actors(self._unary, self._system, name_of(actor), options)

    async def get(self, actor: str | ActorDef[Any], key: str) -> ActorInfo:
        """Returns an actor's status: its running call, its waiting calls and any blocking error."""
        request = pb.GetActorRequest(actor=self._actor(actor, key))
        return read_actor((await self._unary(ActorsService.GET_ACTOR, request, None)).actor)

    async def checkpoint(self, actor: str | ActorDef[Any], key: str) -> int:
        """Saves a SNAPSHOT actor immediately, and returns the saved revision."""
        request = pb.CheckpointActorRequest(actor=self._other(actor, key, "ctx.checkpoint()"))
        response: pb.CheckpointActorResponse = await self._unary(
            ActorsService.CHECKPOINT_ACTOR, request, None
        )
        return response.revision

    async def deactivate(self, actor: str | ActorDef[Any], key: str) -> None:
        """Deactivates an actor once it has no waiting calls."""
        request = pb.DeactivateActorRequest(actor=self._other(actor, key, "ctx.deactivate()"))
        await self._unary(ActorsService.DEACTIVATE_ACTOR, request, None)

    async def delete(self, actor: str | ActorDef[Any], key: str) -> int:
        """Deletes an actor's state, tags and history, and returns the revision of the deletion.
        Pending effects are still delivered. A later call starts with the initial state.
        """
        request = pb.DeleteActorRequest(actor=self._other(actor, key, "ctx.delete()"))
        reply: pb.DeleteActorResponse = await self._unary(ActorsService.DELETE_ACTOR, request, None)
        return reply.revision

    async def cancel(self, actor: str | ActorDef[Any], key: str, request_id: str = "") -> bool:
        """Cancels the call with `request_id`, whether it is running or waiting. Without
        `request_id`, cancels the actor's running call.

        The action is cancelled, its turn is discarded, and the call is not retried. Returns False
        if there is no such call.
        """
        request = pb.CancelCallRequest(actor=self._actor(actor, key), request_id=request_id)
        reply: pb.CancelCallResponse = await self._unary(ActorsService.CANCEL_CALL, request, None)
        return reply.cancelled

    async def history(self, actor: str | ActorDef[Any], key: str) -> AsyncIterator[Revision]:
        """Yields the revisions in an actor's history, newest first."""
        request = pb.ListRevisionsRequest(actor=self._actor(actor, key))
        while True:
            page = await self._unary(ActorsService.LIST_REVISIONS, request, None)
            for one in page.revisions:
                yield Revision(one.revision, from_millis(one.committed_at_ms), one.state_bytes)
            if len(page.revisions) == 0:
                return
            request.below = page.revisions[-1].revision

    async def state_at(
        self,
        actor: str | ActorDef[S],
        key: str,
        *,
        revision: int | None = None,
        time: datetime | None = None,
    ) -> Past[S]:
        """Returns an earlier state of an actor.

        Pass either `revision` or `time`. `time` selects the last revision that was committed at or
        before that instant.
        """
        request = pb.GetRevisionRequest(actor=self._actor(actor, key))
        _fill_at(request, revision, time)
        answer: pb.GetRevisionResponse = await self._unary(
            ActorsService.GET_REVISION, request, None
        )
        state: Any = None
        if answer.state.content_type:
            if isinstance(actor, ActorDef):
                state = actor.stored.decode(answer.state)
            else:
                state = any_value(answer.state)
        entry = answer.revision
        return Past(state, entry.revision, from_millis(entry.committed_at_ms), dict(answer.tags))

    async def restore(
        self,
        actor: str | ActorDef[Any],
        key: str,
        *,
        revision: int | None = None,
        time: datetime | None = None,
    ) -> Restored:
        """Restores an earlier state, as a new revision."""
        request = pb.RestoreActorRequest(
            actor=self._other(actor, key, "state_at, and assign its state to ctx.state")
        )
        _fill_at(request, revision, time)
        response: pb.RestoreActorResponse = await self._unary(
            ActorsService.RESTORE_ACTOR, request, None
        )
        return Restored(response.revision, response.restored)

    def _other(self, actor: str | ActorDef[Any], key: str, instead: str) -> type_pb2.ActorId:
        """Returns an actor's id. Raises `CallError` if it is called from that actor's own turn,
        because the request would wait for the turn and deadlock.
        """
        target = self._actor(actor, key)
        self._reject_self_call(ActorId(target.type, target.key, target.system), instead)
        return target

    def _actor(self, actor: str | ActorDef[Any], key: str) -> type_pb2.ActorId:
        actor_id = ActorId(name_of(actor), key, self._system)
        return type_pb2.ActorId(system=actor_id.system, type=actor_id.type, key=actor_id.key)


def _fill_at(request: Any, revision: int | None, time: datetime | None) -> None:
    if (revision is None) == (time is None):
        raise ValueError("pass exactly one of the arguments revision and time")
    if revision is not None:
        request.revision = revision
    else:
        request.time_ms = to_millis(time)
