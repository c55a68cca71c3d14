"""Reports the steps that still run after their host has drained, because an abort cannot stop a
thread. Without these reports, a step's undo could run before the step's effect.
"""

import asyncio
import contextlib
from collections.abc import Callable

from . import logs
from .attempts import Attempts
from .connections import DRAIN_POLL_SECONDS, Connections

LOG = logs.logger("callboard.host")
#: A body that ends this soon needs no report, because the node waits longer for a silent host.
ABORT_SECONDS_MAX = 0.2
#: How long the host tries to report after the last body has ended.
REPORT_SECONDS_MAX = 10.0

#: The event loop keeps only weak references to tasks.
_TASKS: set[asyncio.Task[None]] = set()


async def start(attempts: Attempts, connect: Callable[[], Connections], permanent: bool) -> None:
    """Reports the remaining attempts in the background, over sessions that accept no turns."""
    with contextlib.suppress(asyncio.CancelledError):
        await attempts.ended(ABORT_SECONDS_MAX)
    if not attempts.tasks or attempts.is_empty:
        attempts.forget()
    else:
        task = asyncio.create_task(_run(attempts, connect, permanent))
        _TASKS.add(task)
        task.add_done_callback(_TASKS.discard)
        await asyncio.sleep(0)  # A task can handle its cancellation only once it has started.


async def _run(attempts: Attempts, connect: Callable[[], Connections], permanent: bool) -> None:
    LOG.warning("%d aborted steps still run; reporting until they end", len(attempts.tasks))
    # At its end, `asyncio.run` cancels this task and the sessions. The process would wait for the
    # threads anyway, so this task continues with new sessions.
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await _report(attempts, connect(), permanent)
            break
    attempts.forget()


async def _report(attempts: Attempts, connections: Connections, permanent: bool) -> None:
    now = asyncio.get_running_loop().time
    connections.drains = permanent
    try:
        await attempts.ended()
        deadline = now() + REPORT_SECONDS_MAX
        while now() < deadline:
            if attempts.is_empty:
                break
            await asyncio.sleep(DRAIN_POLL_SECONDS)
    finally:
        await connections.disconnect(permanent, REPORT_SECONDS_MAX)
