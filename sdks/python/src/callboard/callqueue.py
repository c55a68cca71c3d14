"""Keeps the unanswered calls of one client to one actor in order.

The queue decides when each call is sent, but does no I/O. Each call names its predecessor, the
earlier call that the node must have accepted first.

Calls are sent immediately until the node rejects one. The queue then waits for the backoff of the
oldest rejected call, and resumes sending in order. From then on, a window limits the number of
calls in flight. The window starts at one call and grows with each reply.

The queue also waits while its calls in flight are on a stream that takes no new calls.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from .pin import Pin

#: The maximum number of unanswered calls to one actor. Equal to the largest mailbox limit.
QUEUED_CALLS_MAX = 100_000
#: If the window stays full for the stall timeout and no call is rejected, the calls in flight were
#: probably accepted and are just slow. The queue then doubles the window. The stall timeout is
#: STALL_FACTOR times the latency of the last rejection, clamped to the bounds below.
STALL_FACTOR = 4
STALL_SECONDS_MIN = 0.05
STALL_SECONDS_MAX = 1.0
#: The initial and maximum delay before a call that was rejected with OUT_OF_ORDER is resent. The
#: delay applies only while the call's predecessor is still in flight.
PROBE_SECONDS = 0.01
PROBE_SECONDS_MAX = 1.0


class Cancellable(Protocol):
    """A scheduled callback."""

    def cancel(self) -> None:
        """Prevents the callback from running."""


class Clock(Protocol):
    """The part of an event loop that a queue needs."""

    def time(self) -> float:
        """Returns the time in seconds."""

    def call_later(self, delay: float, callback: Callable[[], object], /) -> Cancellable:
        """Schedules a callback."""


@dataclass(slots=True, eq=False, repr=False)
class QueuedCall:
    """A call in a queue. Only the queue reads or changes its fields."""

    request_id: str
    send: Callable[[str], None]
    number: int
    previous: QueuedCall | None
    next: QueuedCall | None = None
    #: The round in which the call was sent, or None while it waits.
    round: int | None = None
    sends: int = 0
    #: The predecessor's `number` and `sends` at the time when this call was last sent.
    after: tuple[int, int] | None = None
    sent_at: float = 0.0
    not_before: float = 0.0
    #: The current delay after OUT_OF_ORDER, or 0 if the last rejection had another reason.
    probe: float = 0.0
    removed: bool = False


class CallQueue:
    """The unanswered calls to one actor, oldest first."""

    def __init__(self, clock: Clock) -> None:
        self.size = 0
        self.pin = Pin()
        #: The calls that may be sent, but whose tasks have not resumed yet.
        self.resuming: set[QueuedCall] = set()
        self._clock = clock
        #: The oldest call of each request id.
        self._by_id: dict[str, QueuedCall] = {}
        self._last: QueuedCall | None = None
        #: The oldest call that is not in flight.
        self._waiting: QueuedCall | None = None
        self._added = 0
        #: The number of the current round. A new round starts when a call of this round is
        #: rejected. Calls from earlier rounds do not count against the window, because the node has
        #: either accepted them or is about to reject them.
        self._round = 0
        self._in_flight = 0
        self._window = math.inf
        self._stall = STALL_SECONDS_MIN
        self._timer: Cancellable | None = None

    def add(self, request_id: str, send: Callable[[str], None]) -> QueuedCall:
        """Appends a call. For each attempt, `send` is invoked with the request id of the
        predecessor, possibly before this method returns. `send` must not call back into the queue.
        """
        call = QueuedCall(request_id, send, self._added, self._last)
        if self._last is not None:
            self._last.next = call
        self._last = call
        self._added += 1
        self.size += 1
        self._by_id.setdefault(request_id, call)
        if self._waiting is None:
            self._waiting = call
            self._send_ready()
        return call

    def refused(self, call: QueuedCall, delay: float) -> None:
        """Schedules a rejected call to be resent after `delay`. Later calls wait behind it."""
        call.probe = 0.0
        self._requeue(call, delay)

    def out_of_order(self, call: QueuedCall) -> None:
        """Requeues a call whose predecessor the node has not accepted.

        The call is resent once the predecessor is resent or completes. The call is also resent
        after a growing delay, because the call may just have overtaken the predecessor on the
        network.
        """
        call.probe = min(PROBE_SECONDS_MAX, 2 * call.probe or PROBE_SECONDS)
        self._requeue(call, call.probe)

    def answered(self, call: QueuedCall) -> None:
        """Removes a call that has received its final response."""
        if self._remove(call):
            self._window += 1
            self._send_ready()

    def abandoned(self, call: QueuedCall) -> None:
        """Removes a call that was cancelled, timed out or failed. Idempotent."""
        if self._remove(call):
            # Defer sending: the same cancellation or timeout may be about to end the next calls.
            self._set_timer(None if self._waiting is None else self._send_ready)

    def _requeue(self, call: QueuedCall, delay: float) -> None:
        if call.round == self._round:
            self._round += 1
            self._in_flight = 0
            self._window = 1
            took = self._clock.time() - call.sent_at
            self._stall = min(STALL_SECONDS_MAX, max(STALL_SECONDS_MIN, STALL_FACTOR * took))
        call.round = None
        call.not_before = self._clock.time() + delay
        if self._waiting is None or call.number < self._waiting.number:
            self._waiting = call
        self._send_ready()

    def _remove(self, call: QueuedCall) -> bool:
        if call.removed:
            return False
        if call is self._waiting:
            self._waiting = _first_waiting(call.next)
        if call.previous is not None:
            call.previous.next = call.next
        if call.next is None:
            self._last = call.previous
        else:
            call.next.previous = call.previous
        if self._by_id.get(call.request_id) is call:
            del self._by_id[call.request_id]
        if call.round == self._round:
            self._in_flight -= 1
        self.size -= 1
        call.removed = True
        call.previous = call.next = None
        return True

    def _send_ready(self) -> None:
        # A blocked pin needs no timer, because the end of each call in flight leads here again.
        while (call := self._waiting) is not None and not self.pin.blocked():
            before = self._predecessor(call)
            after = None if before is None else (before.number, before.sends)
            ready = not call.sends or (call.probe and after != call.after)
            wait = 0.0 if ready else call.not_before - self._clock.time()
            if wait > 0:
                return self._set_timer(self._send_ready, wait)
            if self._in_flight >= self._window:
                return self._set_timer(self._widen, self._stall)
            call.round = self._round
            call.after = after
            call.sent_at = self._clock.time()
            call.sends += 1
            self._in_flight += 1
            self._waiting = _first_waiting(call.next)
            call.send("" if before is None else before.request_id)
        return self._set_timer(None)

    def _widen(self) -> None:
        self._window *= 2
        self._send_ready()

    def _predecessor(self, call: QueuedCall) -> QueuedCall | None:
        """Returns the call that the node must accept before `call`.

        This is the previous call in the queue, skipping any that repeat an earlier request id. For
        example, in the queue A, B, A, C, the predecessor of C is B. The node counts the second A as
        accepted once it has the first A, so making A the predecessor would let C overtake B.
        """
        prior = call.previous
        while prior is not None and self._by_id.get(prior.request_id, prior).number < prior.number:
            prior = prior.previous
        return prior

    def _set_timer(self, task: Callable[[], None] | None, delay: float = 0.0) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if task is None else self._clock.call_later(delay, task)


def _first_waiting(call: QueuedCall | None) -> QueuedCall | None:
    while call is not None and call.round is not None:
        call = call.next
    return call
