"""Tracks the queued, running and recently completed turns of one session."""

import asyncio
import math
from collections import deque

from .execution import Execution
from .protocol.callboard.host.v1.host_pb2 import TurnCallResult
from .runningturn import HEARTBEAT_SECONDS, RunningTurn, log_timeout
from .turnprotocols import Link

#: The number of completed turn ids that are remembered, to ignore duplicate frames.
ANSWERED_MAX = 4096


class TurnTracker:
    """The queued, running and recently completed turns of one session or test kit."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self.running: dict[int, RunningTurn] = {}
        self.executions: dict[int, Execution] = {}
        self._waiting: set[int] = set()
        #: For each turn that has not started: its timeout, arrival time and last heartbeat time.
        self._queued: dict[int, tuple[float, float, float]] = {}
        self._cancelled: set[int] = set()
        self._answered: set[int] = set()
        self._answered_order: deque[int] = deque()
        self._idle: asyncio.Future[None] | None = None
        #: True once the link cannot deliver results.
        self.broken = False

    def count(self) -> int:
        """Returns the number of queued and running turns."""
        return len(self._waiting)

    def admit(self, turn_id: int, timeout: float, now: float) -> bool:
        """Queues a turn. Returns False for a duplicate of a queued, running or completed turn."""
        if turn_id in self._waiting or turn_id in self._answered:
            return False
        self._waiting.add(turn_id)
        if timeout:
            self._queued[turn_id] = (timeout, now, now)
        return True

    def begins(self, turn_id: int, now: float) -> None:
        """Records the start of a turn. If the turn had to wait, sends a heartbeat so that its
        timeout starts at this point.
        """
        queued = self._queued.pop(turn_id, None)
        if queued is not None and now - queued[1] > HEARTBEAT_SECONDS:
            self.alive([turn_id])

    def heartbeat_queued(self, now: float) -> float:
        """Sends heartbeats for queued turns, so that they do not time out before they start.

        A turn gets a heartbeat each time a third of its timeout has passed. Returns the time when
        the next heartbeat is due.
        """
        late = []
        following = math.inf
        for turn_id, (timeout, since, told) in self._queued.items():
            if now - told >= timeout / 3:
                late.append(turn_id)
                self._queued[turn_id] = (timeout, since, now)
                told = now
            following = min(following, told + timeout / 3)
        if late:
            self.alive(late)
        return following

    def alive(self, turn_ids: list[int]) -> None:
        """Sends a heartbeat, which makes the node restart the timeouts of these turns."""
        frame = None if self.broken else self.link.frame(10 * len(turn_ids))
        if frame is not None:
            frame.alive.turn_ids.extend(turn_ids)

    def refused(self, turn_id: int) -> bool:
        """Returns whether a queued turn must be skipped, because it was cancelled or the link is
        broken.
        """
        return self.broken or turn_id in self._cancelled

    def ended(self, turn_id: int) -> None:
        """Records that a turn has completed or was skipped."""
        self.running.pop(turn_id, None)
        self._cancelled.discard(turn_id)
        self._waiting.discard(turn_id)
        self._answered.add(turn_id)
        self._answered_order.append(turn_id)
        if len(self._answered_order) > ANSWERED_MAX:
            self._answered.discard(self._answered_order.popleft())
        if self._idle is not None and not self._waiting and not self._idle.done():
            self._idle.set_result(None)

    def cancel(self, turn_id: int) -> None:
        """Cancels a running turn, or prevents a queued one from starting."""
        running = self.running.get(turn_id)
        if running is not None:
            if running.overdue and not running.cancelling:
                log_timeout(running)
            running.cancel()
        elif turn_id in self.executions:
            self.executions[turn_id].cancel()
        elif turn_id in self._waiting:
            self._cancelled.add(turn_id)

    def grant(self, turn_id: int, size: int) -> None:
        """Adds bytes to the window of a streaming action."""
        running = self.running.get(turn_id)
        if running is not None and running.stream is not None:
            running.stream.grant(size)

    def answer(self, result: TurnCallResult) -> None:
        """Passes the result of a nested call to the turn that made it."""
        running = self.running.get(result.turn_id)
        if running is not None:
            running.answer(result)
        elif result.turn_id in self.executions:
            self.executions[result.turn_id].stream_calls.answer(result)

    async def idle(self) -> None:
        """Waits until all turns have completed."""
        if self._waiting:
            self._idle = asyncio.get_running_loop().create_future()
            await self._idle

    def abort(self) -> None:
        """Cancels all turns, because the link cannot deliver their results."""
        self.broken = True
        for execution in self.executions.values():
            execution.cancel()
        for running in list(self.running.values()):
            running.cancel()
