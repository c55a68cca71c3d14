"""Handles SIGTERM and SIGINT without displacing existing handlers."""

import asyncio
import functools
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

from .webservers import WebServers

SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT)


@contextmanager
def on_shutdown_signal(stop: Callable[[WebServers], None]) -> Iterator[None]:
    """Calls `stop` on the running loop at the first SIGTERM or SIGINT. Main thread only.

    `stop` receives the web servers that were listening at that moment. Existing handlers, such as a
    web server's, are called too. A second signal goes only to those handlers, or ends the process
    if there are none.
    """
    loop = asyncio.get_running_loop()
    process = os.getpid()
    # Ensures that `stop` is called only once. `on_signal` uninstalls itself, but a handler that was
    # installed later may keep calling `on_signal` for every signal.
    first = threading.Lock()
    before = {number: signal.getsignal(number) for number in SHUTDOWN_SIGNALS}

    def restore() -> None:
        for number, old in before.items():
            if signal.getsignal(number) is on_signal:
                signal.signal(number, old if _is_app_handler(old) else signal.SIG_DFL)

    def on_signal(number: int, frame: FrameType | None) -> None:
        if os.getpid() != process:
            # This is a forked worker, which inherited the handler. Apply the default action.
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
            return
        restore()
        old: Any = before[signal.Signals(number)]
        if first.acquire(blocking=False):
            # List the servers before the other handler closes their sockets.
            loop.call_soon_threadsafe(stop, WebServers(_is_app_handler(old)))
        if _is_app_handler(old):
            old(number, frame)

    for number in SHUTDOWN_SIGNALS:
        signal.signal(number, on_signal)
    try:
        yield
    finally:
        for number, old in before.items():
            if signal.getsignal(number) is on_signal:
                signal.signal(number, old)


def _is_app_handler(handler: Any) -> bool:
    """Returns whether the application installed this handler. The default handlers of Python and
    asyncio do not count, because they would stop the host before it drains.
    """
    if not callable(handler) or handler is signal.default_int_handler:
        return False
    bound = handler.func if isinstance(handler, functools.partial) else handler
    return not type(getattr(bound, "__self__", None)).__module__.startswith("asyncio")
