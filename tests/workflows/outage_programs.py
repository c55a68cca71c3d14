"""Generates programs for Script whose result depends only on the order of their events."""

import random

from programs import DAY, note, op, parallel, race, scope, signal, sleep, tell

#: The number of periods in which deadlines fall.
PERIODS = 3
#: The length of such a period, in ticks.
PERIOD_TICKS = 60


class Program:
    """All operations except the waits take no time.

    `starts` has the first millisecond of each period. Deadlines are at least `tick_ms` apart.
    """

    def __init__(self, seed, starts, tick_ms):
        self.random = random.Random(seed)
        self.starts = starts
        self.count = 0
        self.offsets = iter(range(tick_ms, PERIOD_TICKS * tick_ms, tick_ms))
        self.topics = []
        self.is_cancelled = self.random.random() < 0.4
        main = [*self.branch("m", 2), self.deadline(PERIODS - 1)]
        listener = [*self.listener("l", 4), self.never()]
        limit = [self.deadline(PERIODS - 1)]
        self.instructions = [note("all", race("all", main=main, listener=listener, limit=limit))]

    def name(self):
        self.count += 1
        return f"n{self.count}"

    def noted(self, instruction):
        return note(self.name(), instruction)

    def never(self):
        return sleep(self.name(), 1000 * DAY)

    def deadline(self, period=None):
        start = self.random.choice(self.starts) if period is None else self.starts[period]
        return self.noted(op("sleep", self.name(), until_ms=start + next(self.offsets)))

    def wait(self, topic):
        self.topics.append(topic)
        return self.noted(scope(self.name(), signal(topic)))

    def instant(self):
        name = self.name()
        choices = [
            op("now", name),
            op("patched", name, new=[], old=[]),
            scope(name, signal("unsent", timeout_ms=0)),
        ]
        # No effect begins after a cancellation.
        choices += [tell(name, "Ledger/outage/add")] * (not self.is_cancelled)
        return self.noted(self.random.choice(choices))

    def reaction(self):
        return [self.instant() for _ in range(self.random.randint(0, 2))]

    def listener(self, topic, items):
        return [it for _ in range(items) for it in (self.item(topic), *self.reaction())]

    def item(self, topic):
        if self.random.random() < 0.6:
            return self.wait(topic)
        return self.noted(race(self.name(), item=[self.wait(topic)], idle=[self.never()]))

    def branch(self, topic, depth):
        parts = range(self.random.randint(1, 2))
        events = [it for _ in parts for it in (self.event(topic, depth), *self.reaction())]
        return [*self.reaction(), *events]

    def event(self, topic, depth):
        topics = [f"{topic}0", f"{topic}1"]
        match self.random.choice(["signal", "signal", "deadline"] + ["all", "race"] * depth):
            case "signal":
                return self.item(topic)
            case "deadline":
                return self.deadline()
            case "all":
                return self.noted(parallel(*(self.branch(it, depth - 1) for it in topics)))
        return self.noted(race(self.name(), **{it: self.branch(it, depth - 1) for it in topics}))

    def calls(self):
        """Returns the actions to call before each period, with their arguments."""
        topics = self.random.sample(self.topics, len(self.topics))
        calls = [(f"signal.{topic}", f"{topic} {at}") for at, topic in enumerate(topics)]
        if self.is_cancelled:
            calls.insert(self.random.randint(len(calls) // 2, len(calls)), ("cancel", {}))
        periods = sorted(self.random.randrange(PERIODS) for _ in calls)
        timed = list(zip(periods, calls, strict=True))
        return [[call for at, call in timed if at == period] for period in range(PERIODS)]
