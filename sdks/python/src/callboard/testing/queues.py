"""The order in which the kit delivers one-way calls."""

import heapq
from dataclasses import dataclass, field
from datetime import datetime

from ..ids import ActorId
from .model import Effect, Request


@dataclass(order=True)
class Delivery:
    """The next attempt of a one-way call."""

    due: datetime
    number: int
    effect: Effect = field(compare=False)
    request: Request = field(compare=False)
    #: Identifies the queue of a tell or timer by its source and target. None for a channel message,
    #: which has no queue and never blocks other calls.
    queue: tuple[ActorId, ActorId] | None = field(compare=False)


class DeliveryQueues:
    """Keeps due tells and timers in one queue for each pair of source and target, as a node does.
    While the first call in a queue waits for a retry, the calls behind it wait too.
    """

    def __init__(self) -> None:
        self._heap: list[Delivery] = []
        self._number = 0
        #: For each blocked queue, its head and the due calls behind it.
        self._blocked: dict[tuple[ActorId, ActorId], tuple[Delivery, list[Delivery]]] = {}

    @property
    def next_due(self) -> datetime | None:
        """The earliest time at which `pop` may return a call."""
        return self._heap[0].due if self._heap else None

    def add(
        self,
        due: datetime,
        effect: Effect,
        request: Request,
        queue: tuple[ActorId, ActorId] | None,
    ) -> None:
        """Schedules an attempt. A retry blocks its queue until it is due."""
        self._number += 1
        delivery = Delivery(due, self._number, effect, request, queue)
        heapq.heappush(self._heap, delivery)
        if queue is not None and request.attempt > 1:
            self._blocked[queue] = (delivery, [])

    def pop(self, now: datetime) -> Delivery | None:
        """Removes and returns the first call that is due and not blocked."""
        while self._heap and self._heap[0].due <= now:
            delivery = heapq.heappop(self._heap)
            if delivery.queue is None or delivery.queue not in self._blocked:
                return delivery
            head, waiting = self._blocked[delivery.queue]
            if delivery is head:
                self.unblock(delivery.queue)
                return delivery
            waiting.append(delivery)
        return None

    def retrying(self, queue: tuple[ActorId, ActorId]) -> Request | None:
        """The call that blocks a queue, if any."""
        return self._blocked[queue][0].request if queue in self._blocked else None

    def unblock(self, queue: tuple[ActorId, ActorId]) -> None:
        """Releases the calls behind the head of a blocked queue, in their original order."""
        for delivery in self._blocked.pop(queue)[1]:
            heapq.heappush(self._heap, delivery)
