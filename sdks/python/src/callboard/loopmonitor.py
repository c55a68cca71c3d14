"""Detects a blocked event loop in a host and logs the code that blocks it.

A node disconnects an unresponsive host and reruns its turns on another host. The same code then
blocks that host too.
"""

import asyncio
import os
import sys
import threading
import time
from types import FrameType

from . import logs

LOG = logs.logger("callboard.host")

#: How long the event loop may be blocked before a warning is logged. This is shorter than the
#: node's timeout for an unresponsive host.
BLOCKED_SECONDS = 5.0

_HERE = os.path.dirname(__file__) + os.sep


class LoopMonitor:
    """Monitors the running event loop from a separate thread. Create it on that loop."""

    def __init__(self, limit: float = BLOCKED_SECONDS) -> None:
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()
        self._limit = limit
        self._stopped = threading.Event()
        threading.Thread(target=self._run, name="callboard-watch", daemon=True).start()

    def stop(self) -> None:
        """Signals the thread to stop, without waiting for it."""
        self._stopped.set()

    def _run(self) -> None:
        while not self._stopped.wait(self._limit / 5):
            responded = threading.Event()
            started_at = time.monotonic()
            try:
                self._loop.call_soon_threadsafe(responded.set)
            except RuntimeError:
                return  # the loop was closed
            # The loop may have stopped because the host shut down. Do not report that as blocking.
            if responded.wait(self._limit) or self._stopped.is_set():
                continue
            LOG.warning(
                "the event loop is blocked at %s; no actor on this host can make progress, and "
                "the node will rerun their turns on another host. Make the action a plain def, "
                "or await loop.run_in_executor(...)",
                _location(sys._current_frames().get(self._loop_thread)),
            )
            while not responded.wait(self._limit):
                if self._stopped.is_set() or self._loop.is_closed():
                    return
            LOG.warning("the event loop was blocked for %.1f s", time.monotonic() - started_at)


def _location(frame: FrameType | None) -> str:
    """Returns the location of the innermost frame outside the SDK and the standard library."""
    library = os.path.dirname(os.__file__) + os.sep
    outer = innermost = frame
    while outer is not None and outer.f_code.co_filename.startswith((_HERE, library, "<frozen")):
        outer = outer.f_back
    outer = outer or innermost
    if outer is None:
        return "an unknown place"
    return f"{outer.f_code.co_filename}:{outer.f_lineno} in {outer.f_code.co_name}"
