"""Enforces a host's concurrency limit across the sessions whose Welcome has `strict_limit`."""

from .turntracker import TurnTracker


class StrictLimit:
    """Decides which runs a host declines."""

    def __init__(self) -> None:
        self.sessions: set[TurnTracker] = set()
        self._was_full = False

    def admit(self, limit: int) -> bool:
        """Returns False if the next run must be declined."""
        is_full = sum(session.count() for session in self.sessions) >= limit
        # The node whose turn has just ended is always the first to send another. Decline one more
        # run after being full, so that the other nodes get the same chance.
        was_full, self._was_full = self._was_full, is_full
        return not is_full and not was_full
