"""A virtual clock that the test controls."""

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta

#: The default start time.
START = datetime(2030, 1, 1, tzinfo=UTC)


class VirtualClock:
    """The test kit's clock. Actors read it through `ctx.now()`."""

    def __init__(self, now: datetime, advance: Callable[[datetime], Awaitable[None]]) -> None:
        if now.tzinfo is None:
            raise ValueError("the clock needs a time with a time zone")
        self._now = now.astimezone(UTC)
        self._advance = advance

    def now(self) -> datetime:
        """Returns the time in UTC."""
        return self._now

    def seconds(self) -> float:
        """Returns the Unix time in seconds."""
        return self._now.timestamp()

    async def advance(self, by: timedelta | float) -> None:
        """Advances time by a timedelta or seconds, and runs everything that becomes due, in order:
        delayed effects, timers, and the deactivation of idle actors.
        """
        step = by if isinstance(by, timedelta) else timedelta(seconds=by)
        if step < timedelta(0):
            raise ValueError("the clock cannot be advanced by a negative duration")
        await self._advance(self._now + step)

    def set(self, now: datetime) -> None:
        """Sets the time without running anything. For use by the kit itself."""
        self._now = now
