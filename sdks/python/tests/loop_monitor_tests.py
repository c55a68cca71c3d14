"""Tests that a host logs the code that is blocking its event loop."""

import logging
import threading

from callboard.loopmonitor import LoopMonitor


class LogCapture(logging.Handler):
    """Records log messages from any thread."""

    def __init__(self) -> None:
        super().__init__()
        self.texts: list[str] = []
        self.one = threading.Event()

    def emit(self, record: logging.LogRecord) -> None:
        self.texts.append(record.getMessage())
        self.one.set()


async def a_blocked_event_loop_is_logged_with_the_blocking_line() -> None:
    captured = LogCapture()
    log = logging.getLogger("callboard.host")
    log.addHandler(captured)
    watch = LoopMonitor(limit=0.05)
    try:
        # Block the loop until the warning is logged.
        assert captured.one.wait(60)
    finally:
        watch.stop()
        log.removeHandler(captured)
    assert "the event loop is blocked at " in captured.texts[0]
    assert "loop_monitor_tests.py:" in captured.texts[0]
    assert "in a_blocked_event_loop_is_logged" in captured.texts[0]
