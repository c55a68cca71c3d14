"""The second version of an application's actor, whose fields differ from the stored ones."""

from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from callboard import Context, JsonActor, action


@dataclass
class Event:
    """An entry of the journal."""

    name: str


@dataclass
class Journal:
    """The actor's state in version 1."""

    title: str = ""
    limit: int = 2
    counts: dict[str, int] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)
    reminders: int = 0


class ConformanceSecond(JsonActor[Journal], state_version=1):
    """An actor that `tests/conformance.md` specifies."""

    @staticmethod
    def migrate(state: dict[str, Any], from_version: int) -> dict[str, Any]:
        """Renames the title's field."""
        state["title"] = state.pop("name")
        return state

    @action()
    async def record(self, ctx: Context[Journal], event: Event) -> int:
        """Counts the event, and keeps the newest ones."""
        state = ctx.state
        state.counts[event.name] = state.counts.get(event.name, 0) + 1
        state.events = [*state.events, event][-state.limit :]
        remind = ctx.ref(ctx.self.type, ctx.self.key).call("remind")
        ctx.set_timer("reminder", remind, delay=timedelta(hours=1))
        return len(state.events)

    @action()
    async def remind(self, ctx: Context[Journal]) -> dict[str, Any]:
        """Counts a reminder, and returns a summary."""
        state = ctx.state
        state.reminders += 1
        return {
            "title": state.title,
            "limit": state.limit,
            "counts": state.counts,
            "reminders": state.reminders,
            "names": [event.name for event in state.events],
        }
