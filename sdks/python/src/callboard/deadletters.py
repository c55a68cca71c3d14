"""Manages dead letters: calls and channel messages that could not be delivered."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypedDict, Unpack

from .codec import any_value
from .errors import CallError
from .ids import ActorId
from .livetrace import read_id
from .protocol.callboard.control.v1 import dead_letters_pb2 as letters_pb
from .protocol.callboard.control.v1.dead_letters_rpc import DeadLettersService
from .schedules import Unary
from .times import from_millis, to_millis


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """A one-way call or channel message that could not be delivered."""

    #: The id to pass to `retry` and `drop`.
    id: str
    source: ActorId
    #: The target actor. Its type and key are empty for a channel message.
    target: ActorId
    #: The target action. Empty for a channel message.
    action: str
    #: The call's argument or the published message: a JSON value, a protobuf message whose type is
    #: imported in this process, or None.
    argument: Any
    request_id: str
    #: The channel of a message. Empty for a call.
    channel: str
    #: The error that prevented delivery.
    error: CallError
    attempts: int
    created_at: datetime | None
    died_at: datetime | None


class DeadLetterFilter(TypedDict, total=False):
    """Selects dead letters. A dead letter must match every field that is set."""

    #: The type of the actor that the call was for.
    target_type: str
    action: str
    #: The channel of a message.
    channel: str
    #: The reason of the error, such as UNKNOWN_ACTION.
    reason: str
    #: Selects entries that became dead letters at or after this time.
    died_since: datetime
    #: Selects entries that became dead letters before this time.
    died_before: datetime


@dataclass(frozen=True, slots=True)
class DeadLetterFailure:
    """A dead letter that could not be retried or dropped, and is kept."""

    id: str
    error: CallError


@dataclass(frozen=True, slots=True)
class RetriedLetters:
    """The result of `retry_all`."""

    retried: int
    failures: tuple[DeadLetterFailure, ...]


@dataclass(frozen=True, slots=True)
class DroppedLetters:
    """The result of `drop_all`."""

    dropped: int
    failures: tuple[DeadLetterFailure, ...]


class DeadLetters:
    """Manages the dead letters of a system: `client.dead_letters`. All methods raise
    `CallError`.
    """

    def __init__(self, unary: Unary, system: str) -> None:
        self._unary = unary
        self._system = system

    async def list(
        self, source_type: str = "", **matching: Unpack[DeadLetterFilter]
    ) -> AsyncIterator[DeadLetter]:
        """Yields the matching dead letters, oldest first. An empty `source_type`
        matches all types.
        """
        request = letters_pb.ListDeadLettersRequest(
            source_type=source_type, filter=_filter(matching)
        )
        async for page in self._pages(DeadLettersService.LIST_DEAD_LETTERS, request):
            for one in page.letters:
                yield _letter(one)

    async def retry(self, letter: DeadLetter | str) -> None:
        """Delivers a dead letter again, with its original request id."""
        request = letters_pb.RetryDeadLetterRequest(id=_name(letter))
        await self._unary(DeadLettersService.RETRY_DEAD_LETTER, request, None)

    async def drop(self, letter: DeadLetter | str) -> None:
        """Deletes a dead letter."""
        request = letters_pb.DropDeadLetterRequest(id=_name(letter))
        await self._unary(DeadLettersService.DROP_DEAD_LETTER, request, None)

    async def retry_all(
        self, source_type: str = "", **matching: Unpack[DeadLetterFilter]
    ) -> RetriedLetters:
        """Retries the matching dead letters, oldest first. Without arguments, retries all."""
        request = letters_pb.RetryDeadLettersRequest(
            source_type=source_type, filter=_filter(matching)
        )
        pages = [one async for one in self._pages(DeadLettersService.RETRY_DEAD_LETTERS, request)]
        return RetriedLetters(sum(page.retried for page in pages), _failures(pages))

    async def drop_all(
        self, source_type: str = "", **matching: Unpack[DeadLetterFilter]
    ) -> DroppedLetters:
        """Deletes the matching dead letters. Without arguments, deletes all."""
        request = letters_pb.DropDeadLettersRequest(
            source_type=source_type, filter=_filter(matching)
        )
        pages = [one async for one in self._pages(DeadLettersService.DROP_DEAD_LETTERS, request)]
        return DroppedLetters(sum(page.dropped for page in pages), _failures(pages))

    async def _pages(self, rpc: Any, request: Any) -> AsyncIterator[Any]:
        request.system = self._system
        while True:
            page = await self._unary(rpc, request, None)
            yield page
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token


def _filter(matching: DeadLetterFilter) -> letters_pb.DeadLetterFilter:
    """Converts a filter to protobuf. Raises TypeError for an unknown field, because ignoring a
    misspelled field would select every dead letter.
    """
    fields = DeadLetterFilter.__annotations__
    for name in matching.keys() - fields.keys():
        raise TypeError(f"unknown dead letter filter {name}; the filters are {', '.join(fields)}")
    before = matching.get("died_before")
    return letters_pb.DeadLetterFilter(
        target_type=matching.get("target_type", ""),
        action=matching.get("action", ""),
        channel=matching.get("channel", ""),
        reason=matching.get("reason", ""),
        died_since_ms=to_millis(matching.get("died_since")),
        # Send at least 1 if a time is given, because the node reads 0 as "no limit".
        died_before_ms=0 if before is None else max(1, to_millis(before)),
    )


def _failures(pages: list[Any]) -> tuple[DeadLetterFailure, ...]:
    failures = (one for page in pages for one in page.failures)
    return tuple(DeadLetterFailure(one.id, CallError.from_proto(one.error)) for one in failures)


def _name(letter: DeadLetter | str) -> str:
    return letter if isinstance(letter, str) else letter.id


def _letter(letter: letters_pb.DeadLetter) -> DeadLetter:
    return DeadLetter(
        id=letter.id,
        source=read_id(letter.source),
        target=read_id(letter.target),
        action=letter.action,
        argument=any_value(letter.payload),
        request_id=letter.request_id,
        channel=letter.channel,
        error=CallError.from_proto(letter.error),
        attempts=letter.attempts,
        created_at=from_millis(letter.created_at_ms),
        died_at=from_millis(letter.died_at_ms),
    )
