"""Merges the results of several incoming messages into one outgoing message."""

import asyncio
import time

#: A batch is sent once it has this many frames, so that the node can commit while the host works.
HELD_FRAMES_MAX = 128
#: A batch is sent once it has been held this long.
HELD_SECONDS_MAX = 0.005
#: The event loop iterations that a message which has already arrived needs to produce a result.
QUIET_ITERATIONS = 4
#: How many single frames are sent without looking for more, after a look has found none.
UNCHECKED_WRITES = 15


class Coalescer:
    """Holds back a session's batch while the host has a backlog of messages.

    A gRPC write costs as much as several turns. Small writes also cause small commits, which cause
    small messages in turn. No timer is involved, so an idle host never waits.
    """

    def __init__(self) -> None:
        #: The number of frames since the last write. The session increments it.
        self.frames = 0
        self._unchecked = 0

    async def hold(self) -> None:
        """Returns when the batch has stopped growing, or has reached a limit."""
        if self.frames == 1 and self._unchecked:
            self._unchecked -= 1
        else:
            self._unchecked = UNCHECKED_WRITES
            deadline = time.monotonic() + HELD_SECONDS_MAX
            quiet = 0
            while (
                quiet < QUIET_ITERATIONS
                and self.frames < HELD_FRAMES_MAX
                and time.monotonic() < deadline
            ):
                before = self.frames
                await asyncio.sleep(0)
                quiet += 1
                if self.frames > before:
                    quiet = self._unchecked = 0
        self.frames = 0
