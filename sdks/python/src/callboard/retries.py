"""Retries a client's call with the same request id until its timeout."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from .backoff import RECONNECT_SECONDS_MAX, Backoff
from .callorder import QueueSlot
from .errors import CallError, Code, Retry
from .protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest, PublishRequest
from .transport import NO_ANSWER, deadline_exceeded, note_possible_run

T = TypeVar("T")

#: How long a call may be retried, in seconds. This is half of the node's deduplication window.
RETRY_SECONDS_MAX = 300.0

#: How many seconds a client waits beyond the call's timeout. The wait lets the node's timeout error
#: arrive, because that error is more informative than the client's own.
GRACE_SECONDS = 0.5

#: The minimum length of a shortened retry delay, in seconds. Near the deadline, a delay is
#: shortened to leave time for one more attempt.
LAST_ATTEMPT_SECONDS = 0.05


def age(request: InvokeRequest | PublishRequest) -> int:
    """Returns the request's age in milliseconds. Both times come from the local clock, so the age
    is correct even if that clock differs from the node's.
    """
    return max(0, time.time_ns() // 1_000_000 - request.created_at_ms)


SAFE = (Retry.SAFE,)
AGAIN = (Retry.SAFE, Retry.SAME_ID)


async def retried(
    attempt: Callable[[float, float], Awaitable[T]],
    timeout: float,
    request_id: str,
    again: Sequence[Retry] = AGAIN,
    slot: QueueSlot | None = None,
) -> T:
    """Runs `attempt` with retries until the timeout. An error is retried if its `retry` value is in
    `again`. If `slot` is given, the call's queue decides when each attempt is sent.
    """
    loop = asyncio.get_running_loop()
    started = loop.time()
    deadline = started + timeout
    reconnecting, refused = Backoff(most=RECONNECT_SECONDS_MAX), Backoff()
    last: CallError | None = None
    was_sent = may_have_run = False
    while True:
        may_send = slot is None or await slot.wait(deadline)
        remaining = deadline - loop.time()
        if remaining <= 0 or not may_send:
            expired = deadline_exceeded(last) if was_sent or may_send else _never_sent()
            expired.request_id = request_id
            raise expired
        was_sent = True
        try:
            result = await attempt(deadline + GRACE_SECONDS, remaining)
        except CallError as error:
            if may_have_run:
                note_possible_run(error)
            may_have_run |= error.retry == Retry.SAME_ID
            if slot is not None and error.reason == "OUT_OF_ORDER" and not error.from_actor:
                slot.out_of_order()
                continue
            if slot is not None and (error.from_actor or error.retry not in again):
                # Leave the queue even if the action requested a retry. The call has already run in
                # its correct position, and its retry may succeed only after a later call has run.
                slot.leave(answered=True)
                slot = None
            error.request_id = request_id
            late = loop.time() >= deadline and error.reason not in NO_ANSWER
            if error.retry not in again or late:
                raise
            away = error.code == Code.UNAVAILABLE and not error.from_actor
            delay = max((reconnecting if away else refused).next(), error.retry_after)
            end = loop.time() + delay
            # Give up if the retry would be past the retry window, or if the delay that the node
            # requested ends after the deadline.
            if end - started > RETRY_SECONDS_MAX or (error.retry_after and end >= deadline):
                raise
            last = error
        else:
            if slot is not None:
                slot.leave(answered=True)
            return result
        remaining = deadline - loop.time()
        if delay > remaining / 2 > LAST_ATTEMPT_SECONDS and not last.retry_after:
            delay = remaining / 2  # leave time for one more attempt
        if slot is None:
            await asyncio.sleep(min(delay, max(0.0, remaining)))
        else:
            slot.refused(delay)


def _never_sent() -> CallError:
    text = (
        "the call was not sent: earlier calls to the same actor were still being retried or awaited"
    )
    return CallError(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", text, retry=Retry.SAME_ID)
