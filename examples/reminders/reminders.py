"""Reminders, stored by one actor per user and fired by one cron schedule per reminder.

Callboard manages the schedules. They survive restarts, fire once per occurrence, and need no
waiting process.
"""

from dataclasses import dataclass, field
from datetime import datetime

from callboard import (
    ActorError,
    Call,
    Caller,
    CallError,
    Client,
    Code,
    Context,
    JsonActor,
    JsonRef,
    ReadContext,
    When,
    action,
)

#: The number of recent firings that a user's actor stores.
FIRINGS_KEPT = 50


@dataclass
class Reminder:
    """A reminder's text and schedule."""

    name: str
    text: str
    cron: str
    time_zone: str = "UTC"


@dataclass
class Fired:
    """One firing of a reminder."""

    name: str
    text: str
    at: datetime


@dataclass
class Book:
    """The state of one user's actor."""

    reminders: dict[str, Reminder] = field(default_factory=dict)
    #: The recent firings, oldest first.
    fired: list[Fired] = field(default_factory=list)


class Reminders(JsonActor[Book]):
    """The reminders of one user; the user is the actor's key."""

    state_type = Book

    @action()
    async def add(self, ctx: Context[Book], reminder: Reminder) -> None:
        """Stores a reminder, replacing any reminder with the same name."""
        if not reminder.text:
            raise ActorError(Code.INVALID_ARGUMENT, "NO_TEXT", f"reminder {reminder.name} has no text")
        ctx.state.reminders[reminder.name] = reminder

    @action()
    async def drop(self, ctx: Context[Book], name: str) -> None:
        """Removes a reminder."""
        ctx.state.reminders.pop(name, None)

    @action()
    async def fire(self, ctx: Context[Book], name: str) -> None:
        """Records a due reminder and publishes it on the user's channel."""
        reminder = ctx.state.reminders.get(name)
        if reminder is None:
            return  # the reminder was dropped while this call was in flight
        ctx.state.fired.append(Fired(name, reminder.text, ctx.now()))
        del ctx.state.fired[:-FIRINGS_KEPT]
        ctx.broadcast(channel(ctx.self.key), {"name": name, "text": reminder.text})

    @action(read_only=True)
    async def show(self, ctx: ReadContext[Book]) -> Book:
        """Returns the user's reminders and recent firings."""
        return ctx.state


def channel(user: str) -> str:
    """Returns the channel on which a user's reminders are published."""
    return f"reminders-{user}"


def schedule(user: str, name: str) -> str:
    """Returns the name of a reminder's schedule."""
    return f"reminder/{user}/{name}"


def firing(caller: Caller, user: str, name: str) -> Call[None]:
    """Returns the call that a reminder's schedule makes."""
    return JsonRef(caller, "Reminders", user).call("fire", name)


async def remind(client: Client, user: str, reminder: Reminder) -> datetime | None:
    """Creates or updates a reminder and returns its next firing time. Raises `CallError`."""
    name, call = schedule(user, reminder.name), firing(client, user, reminder.name)
    when = When(cron=reminder.cron, time_zone=reminder.time_zone)
    await client.schedules.preview(when)  # reject an invalid cron expression before storing anything
    await client.ref("Reminders", user).call("add", reminder)
    try:
        made = await client.schedules.create(call, when, name=name)
    except CallError as error:
        if error.reason != "SCHEDULE_CONFLICT":
            raise
        made = await client.schedules.update(name, call, when)
    return made.next


async def forget(client: Client, user: str, name: str) -> None:
    """Deletes a reminder and its schedule. Raises `CallError`."""
    try:
        await client.schedules.delete(schedule(user, name))
    except CallError as error:
        if error.reason != "UNKNOWN_SCHEDULE":
            raise
    await client.ref("Reminders", user).call("drop", name)
