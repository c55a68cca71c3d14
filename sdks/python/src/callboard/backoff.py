"""Exponential backoff with full jitter, so that clients do not all retry at the same moment."""

import random

#: The longest delay between attempts to reconnect, in seconds. With this value, a client with three
#: addresses finds a restarted node within a second.
RECONNECT_SECONDS_MAX = 0.3
#: The longest delay after a node has rejected a request, such as a call to a full mailbox.
REFUSED_SECONDS_MAX = 5.0


class Backoff:
    """Generates random delays between zero and an upper bound. The bound starts at `first` seconds
    and doubles with each delay, up to `most` seconds.
    """

    def __init__(self, first: float = 0.05, most: float = REFUSED_SECONDS_MAX) -> None:
        self._first = first
        self._most = most
        self._bound = first

    def next(self) -> float:
        """Returns the next delay in seconds."""
        delay = random.uniform(0.0, self._bound)
        self._bound = min(self._bound * 2, self._most)
        return delay

    def reset(self) -> None:
        """Resets the bound to `first`, after a success."""
        self._bound = self._first
