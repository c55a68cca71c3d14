"""The event loop for tests, in which the test decides when timeouts expire."""

import asyncio

import pytest

from callboard.backoff import Backoff
from callboard.client import DEFAULT_TIMEOUT


class SkippingLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock can be advanced."""

    _skipped = 0.0

    def time(self) -> float:
        return super().time() + self._skipped

    def skip_a_timeout(self) -> None:
        """Expires the calls in flight that have the default timeout."""
        self._skipped += DEFAULT_TIMEOUT + 1


#: All tests share one loop. With a loop per test, late events for a closed loop would make gRPC
#: lose events for the new loop.
LOOP = SkippingLoop()


def time_out_in_the_first_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    """Gives each call enough time for its first attempt, but none for a retry."""

    def pause(_: Backoff) -> float:
        LOOP.skip_a_timeout()
        return 0.0

    monkeypatch.setattr(Backoff, "next", pause)
