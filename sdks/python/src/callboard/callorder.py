"""The call queues of one client. An actor has a queue only while it has unanswered calls."""

import asyncio

from .callqueue import QUEUED_CALLS_MAX, CallQueue
from .errors import CallError, Code, Retry
from .pin import Pin
from .protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest
from .transport import client_closed


class CallOrder:
    """Orders the calls to each actor. Belongs to one event loop."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.queues: dict[str, CallQueue] = {}
        #: The futures of the calls that wait to be sent.
        self.waiters: set[asyncio.Future[None]] = set()
        self.closed = False

    def close(self) -> None:
        """Fails the calls that wait to be sent."""
        self.closed = True
        for waiter in self.waiters:
            _wake(waiter)


class QueueSlot:
    """A call's position in the queue of calls to its actor."""

    __slots__ = ("_call", "_may_send", "_name", "_order", "_queue", "_request", "_waiter", "pin")

    def __init__(self, order: CallOrder, request: InvokeRequest) -> None:
        """Raises `CallError` if the actor's queue is full."""
        actor = request.actor
        # The only actor of a named type can be addressed with or without its key.
        name = f"{actor.system or 'default'}/{actor.type}/{actor.key or actor.type}"
        queue = order.queues.get(name)
        if queue is None:
            queue = order.queues[name] = CallQueue(order.loop)
        elif queue.size >= QUEUED_CALLS_MAX:
            raise CallError(
                Code.RESOURCE_EXHAUSTED,
                "TOO_MANY_CALLS",
                f"this client has {QUEUED_CALLS_MAX} unanswered calls to {name}; the call was not "
                "sent, wait for some of them to complete",
                metadata={"limit": str(QUEUED_CALLS_MAX)},
                retry=Retry.SAFE,
            )
        self._order = order
        self._name = name
        self._queue = queue
        self._request = request
        self._may_send = False
        self._waiter: asyncio.Future[None] | None = None
        #: The actor's pin, or None once the call has left the queue.
        self.pin: Pin | None = queue.pin
        self._call = queue.add(request.request_id, self._release)

    async def wait(self, deadline: float) -> bool:
        """Waits until the call may be sent. Returns False if the deadline passes first. Raises
        `CallError` if the client is closed.
        """
        order = self._order
        resuming = self._queue.resuming
        if self._may_send and resuming and self._call.sends == 1:
            # A new call must not overtake those that the queue has just released.
            resuming.add(self._call)
            await asyncio.sleep(0)
            self._resume()
        while not self._may_send and not order.closed:
            waiter = self._waiter = order.loop.create_future()
            timer = order.loop.call_at(deadline, _wake, waiter)
            order.waiters.add(waiter)
            try:
                await waiter
            finally:
                order.waiters.discard(waiter)
                timer.cancel()
                self._waiter = None
            if not self._may_send:
                break
            self._resume()
        if order.closed:
            raise client_closed()
        may_send, self._may_send = self._may_send, False
        return may_send

    def refused(self, delay: float) -> None:
        """See `CallQueue.refused`."""
        self._queue.refused(self._call, delay)

    def out_of_order(self) -> None:
        """See `CallQueue.out_of_order`."""
        self._queue.out_of_order(self._call)

    def leave(self, *, answered: bool) -> None:
        """Removes the call from the queue so that later calls can proceed. Idempotent."""
        queue = self._queue
        queues = self._order.queues
        (queue.answered if answered else queue.abandoned)(self._call)
        queue.resuming.discard(self._call)
        self.pin = None
        self._request.ClearField("after_request_id")
        if not queue.size and queues.get(self._name) is queue:
            del queues[self._name]

    def _release(self, after_request_id: str) -> None:
        self._request.after_request_id = after_request_id
        self._may_send = True
        if self._waiter is not None:
            self._queue.resuming.add(self._call)
            _wake(self._waiter)

    def _resume(self) -> None:
        self._queue.resuming.discard(self._call)
        if self._queue.pin.blocked():  # the stream was retired before this task resumed
            self._may_send = False
            self.refused(0.0)


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
