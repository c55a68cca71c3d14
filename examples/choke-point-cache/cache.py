"""A cache with one actor per id. The actor is the choke point for all requests for that id.

An actor runs one call at a time, so the value is computed only once however many requests arrive
together. The other requests wait in the actor's mailbox and then get the cached value.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

from callboard import Context, Durability, JsonActor, Settings, action

#: Computes the value for an id. This is expensive, so it should run only once.
Load = Callable[[str], Awaitable[str]]

#: How long a cached value stays valid.
LIFETIME = timedelta(seconds=30)


@dataclass
class Entry:
    """A value and when it expires."""

    value: str
    expires_at: datetime


@dataclass
class Cached:
    """The state of one cache actor."""

    entry: Entry | None = None
    loads: int = 0


@dataclass
class Answer:
    """The reply to `fetch`."""

    value: str
    expires_at: datetime
    #: True if this request computed the value, false if the value was cached.
    loaded: bool
    #: The number of times that the value for this id has been computed.
    loads: int


class ChokePointCache(JsonActor[Cached]):
    """The cache entry for one id. The id is the actor's key."""

    state_type = Cached
    # A lost value can be recomputed, so nothing is written to disk. Idle entries are evicted from
    # memory.
    settings = Settings(durability=Durability.VOLATILE, idle_timeout=timedelta(minutes=5))

    def __init__(self, load: Load) -> None:
        self._load = load

    @action()
    async def fetch(self, ctx: Context[Cached]) -> Answer:
        """Returns the value for this id, computing it if it is missing or expired."""
        state = ctx.state
        loaded = state.entry is None or state.entry.expires_at <= ctx.now()
        if state.entry is None or loaded:
            value = await self._load(ctx.self.key)
            state.entry = Entry(value, ctx.now() + LIFETIME)
            state.loads += 1
        return Answer(state.entry.value, state.entry.expires_at, loaded, state.loads)

    @action()
    async def evict(self, ctx: Context[Cached]) -> None:
        """Discards the value, so that the next request recomputes it."""
        ctx.state.entry = None
