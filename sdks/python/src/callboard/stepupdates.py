"""Sends the updates of attempts over any of the host's sessions."""

import asyncio

from .errors import CallError, Code, Retry
from .protocol.callboard.host.v1.workflow_pb2 import StepUpdate, StepUpdateResult
from .turnprotocols import Link

#: After this time without a result, the next update uses another session.
SLOW_SECONDS = 2.0
#: After this time without a result, the update has failed.
RESULT_SECONDS_MAX = 10.0

_NO_SESSION = CallError(Code.UNAVAILABLE, "UNAVAILABLE", "no node has answered", retry=Retry.SAFE)


class StepUpdates:
    """The registered sessions, and the updates that wait for their results."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._links: list[Link] = []
        self._last_id = 0
        self._pending: dict[int, tuple[Link, asyncio.Future[StepUpdateResult]]] = {}

    def attach(self, link: Link) -> None:
        """Adds a session that has registered."""
        self._links.append(link)

    def detach(self, link: Link) -> None:
        """Removes a session, and fails its updates."""
        self._links = [one for one in self._links if one is not link]
        for update_id, (used, _) in list(self._pending.items()):
            if used is link:
                self._fail(update_id)

    def send(self, update: StepUpdate) -> asyncio.Future[StepUpdateResult]:
        """Returns the result, which has a retryable error if no node answers."""
        result: asyncio.Future[StepUpdateResult] = self._loop.create_future()
        frame = self._links[0].frame(update.ByteSize()) if self._links else None
        if frame is None:
            result.set_result(StepUpdateResult(error=_NO_SESSION.to_proto()))
            return result
        self._last_id += 1
        frame.step_update.CopyFrom(update)
        frame.step_update.id = self._last_id
        self._pending[self._last_id] = (self._links[0], result)
        self._loop.call_later(SLOW_SECONDS, self._check, self._last_id)
        return result

    def answer(self, result: StepUpdateResult) -> None:
        """Handles the result of an update."""
        if result.id not in self._pending:
            return
        link, future = self._pending.pop(result.id)
        if result.HasField("error"):
            self._avoid(link)
        if not future.done():
            future.set_result(result)

    def _check(self, update_id: int) -> None:
        if update_id in self._pending:
            self._avoid(self._pending[update_id][0])
            self._loop.call_later(RESULT_SECONDS_MAX - SLOW_SECONDS, self._fail, update_id)

    def _fail(self, update_id: int) -> None:
        self.answer(StepUpdateResult(id=update_id, error=_NO_SESSION.to_proto()))

    def _avoid(self, link: Link) -> None:
        self._links.sort(key=lambda one: one is link)
