"""The event loop of the tests, whose time limits end when a test says so and not by a race."""

from __future__ import annotations

import asyncio

import pytest

from callboard.backoff import Backoff
from callboard.client import DEFAULT_TIMEOUT


class SkippingLoop(asyncio.SelectorEventLoop):
    """Has a clock that can be put forward."""

    _skipped = 0.0

    def time(self) -> float:
        return super().time() + self._skipped

    def skip_a_timeout(self) -> None:
        """Lets the calls that are under way run out of time, unless they have more than usual."""
        self._skipped += DEFAULT_TIMEOUT + 1


#: One for all tests: gRPC loses events of a new loop if those of a closed one come late.
LOOP = SkippingLoop()


def time_out_in_the_first_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each call has all the time that its first attempt needs, and none for a second one."""

    def pause(_: Backoff) -> float:
        LOOP.skip_a_timeout()
        return 0.0

    monkeypatch.setattr(Backoff, "next", pause)
