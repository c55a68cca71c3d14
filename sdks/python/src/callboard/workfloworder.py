"""Hands outcomes to a workflow function one at a time.

A replay receives in one batch what the first execution received hours apart. If the function's
tasks could not react to each outcome before the next, `asyncio.wait` would return other results.
"""

from __future__ import annotations

import asyncio
from collections import deque

from .protocol.callboard.host.v1.workflow_pb2 import WorkflowResponse

#: The iterations of the event loop that the tasks get for each outcome. asyncio cannot tell when
#: they all wait again. Each level of nested tasks needs about three.
ITERATIONS = 64


class OutcomeQueue:
    """The outcomes that the function has not received yet."""

    def __init__(self) -> None:
        #: Set while the function is reacting neither to its start nor to an outcome.
        self.settled = asyncio.Event()
        self._waiting: deque[tuple[asyncio.Future[WorkflowResponse], WorkflowResponse]] = deque()
        self._loop = asyncio.get_running_loop()
        self._advance(ITERATIONS)

    def put(self, outcome: asyncio.Future[WorkflowResponse], response: WorkflowResponse) -> None:
        """Completes `outcome` when the function has reacted to all earlier ones."""
        self._waiting.append((outcome, response))
        if self.settled.is_set():
            self.settled.clear()
            self._advance(0)

    def _advance(self, iterations: int) -> None:
        while iterations == 0 and self._waiting:
            outcome, response = self._waiting.popleft()
            if not outcome.done():
                outcome.set_result(response)
                iterations = ITERATIONS
        if iterations == 0:
            self.settled.set()
        else:
            self._loop.call_soon(self._advance, iterations - 1)
