"""Sends the messages of a streaming action, with flow control."""

import asyncio
import inspect
import time
from collections.abc import AsyncGenerator, AsyncIterable

from . import turnresults
from .actor import BoundAction
from .protocol.callboard.type.v1.type_pb2 import Payload
from .runningturn import RunningTurn, link_broken
from .sideeffects import Next

#: The per-message overhead in bytes that counts against the window.
MESSAGE_COST = 64
#: How often to yield to the event loop. Otherwise a generator that never awaits would block sending
#: and cancellation.
SLICE_SECONDS = 0.005


def cost(payload: Payload) -> int:
    """Returns the number of window bytes that a message uses."""
    return len(payload.data) + MESSAGE_COST


class TurnStream:
    """The stream of one turn."""

    def __init__(self, running: RunningTurn) -> None:
        self._running = running
        self._window = running.turn.window_bytes
        self._granted = asyncio.Event()
        self._first = True
        #: True while a message waits for its reader.
        self.held = False

    def grant(self, size: int) -> None:
        """Adds bytes to the window after the reader has consumed messages."""
        self._window += size
        self._granted.set()

    async def run(self, action: BoundAction, returned: object) -> None:
        """Sends all messages of the action's generator, and always closes it."""
        messages = await returned if inspect.isawaitable(returned) else returned
        if not isinstance(messages, AsyncIterable):
            raise TypeError(
                f"{action.method} is a streaming action: define it with async def, and yield "
                "messages"
            )
        rested = time.monotonic()
        try:
            async for message in messages:
                if self._running.cancelling:  # the action caught its cancellation
                    break
                if isinstance(message, Next):
                    raise TypeError(
                        f"{action.method} is a streaming action, so it cannot pipe or forward"
                    )
                if self._running.turn.window_bytes:
                    await self._send(turnresults.message(action, message))
                if time.monotonic() - rested >= SLICE_SECONDS:
                    await asyncio.sleep(0)
                    rested = time.monotonic()
        finally:
            if isinstance(messages, AsyncGenerator):
                await messages.aclose()
        if self._running.cancelling:
            raise asyncio.CancelledError

    async def _send(self, payload: Payload) -> None:
        running = self._running
        link = running.link.link
        problem = turnresults.over_limit(link, payload.data, None, len(payload.data))
        if problem is not None:
            raise problem
        self.held = True
        try:
            while self._window <= 0:
                self._granted.clear()
                await self._granted.wait()
        finally:
            self.held = False
            running.renew()
        frame = link.frame(cost(payload) + running.attached_bytes)
        if frame is None:
            raise link_broken()
        self._window -= cost(payload)
        frame.message.turn_id = running.turn_id
        frame.message.payload.CopyFrom(payload)
        if self._first:
            frame.message.reply_metadata.update(running.reply_metadata or {})
            self._first = False
            running.reply_metadata = None
