"""Generates random programs for Script, together with what the checks need to know about them."""

import random

from programs import (
    catch,
    child,
    fail,
    first,
    limit,
    note,
    op,
    parallel,
    race,
    restart,
    signal,
    status,
)

#: The concurrency of the limits, which all runs of one group of seeds share.
LIMITS = {"step": 2, "run": 1}
SEEDS_PER_LIMIT = 4


class Program:
    """Every wait has a timeout, so a program always ends. Every name is unique.

    Concurrent branches wait for different signals, and consecutive ones for the same.
    """

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.group = seed // SEEDS_PER_LIMIT
        self.count = 0
        self.signals = []
        #: The instruction of each step, and the limit under which it runs.
        self.steps = {}
        self.limited = {}
        #: For each note of a signal that ends a branch, the note of the race that it must win.
        self.deciding = {}
        #: The operations that can lose a race of the language, which may not stop them.
        self.native_rivals = set()
        #: The races in which a branch can run a step after it has received a signal.
        self.races = set()
        self.is_cancelled = self.chance(0.2)
        self.fails = self.chance(0.3)
        self.instructions = self.part("last") + [fail("PLANNED")] * self.fails
        if self.chance(0.2):
            self.instructions = [*self.part("first"), restart(*self.instructions)]

    def chance(self, probability):
        return self.random.random() < probability

    def name(self):
        self.count += 1
        return f"n{self.count}"

    def millis(self):
        return self.random.choice([0, 1, 20, 200, 700, 2000])

    def part(self, marker):
        """Returns the instructions up to a restart or the end. The first note identifies them."""
        held = self.hold_permit() if self.chance(0.2) else []
        body = self.sequence("s", 2) + self.sequence("s", 1)
        return [note(marker), *held, *body, self.step(may_fail=False)]

    def hold_permit(self):
        name = self.name()
        work = self.step(may_fail=False)
        work.pop("limit", None)
        self.limited[work["name"]] = "run"
        permit = limit(name, f"run-{self.group}", concurrency=LIMITS["run"])
        return [permit, work, op("release", name)]

    def sequence(self, topic, depth):
        made = [self.instruction(topic, depth) for _ in range(self.random.randint(1, 2))]
        # The node warns if the branches of a replay set their statuses in another order.
        return [part for it in made for part in (status(it["name"]), it)]

    def instruction(self, topic, depth):
        name = self.name()
        kinds = ["step", "step", "sleep", "signal", "decision", "child", "patched"]
        branches = [f"{topic}{at}" for at in range(self.random.randint(2, 3))]
        match self.random.choice(kinds + ["all", "all", "race", "race", "first", "scope"] * depth):
            case "step":
                made = self.step(may_fail=True)
            case "sleep":
                made = self.sleep()
            case "signal":
                made = self.wait(topic)
            case "decision":
                made = self.decision(topic, name)
            case "child":
                made = child(name, self.sleep(), *[fail("CHILD")] * self.chance(0.3))
            case "patched":
                made = op("patched", name, new=[], old=[fail("OLD")])
            case "all":
                made = parallel(*(self.sequence(it, depth - 1) for it in branches))
            case "race":
                self.races.add(name)
                made = race(name, **{it: self.sequence(it, depth - 1) for it in branches})
            case "first":
                # Some languages cannot cancel the losers, so no later wait uses this signal.
                other = self.step(may_fail=False) if self.chance(0.5) else self.sleep()
                self.native_rivals.update([name, other["name"]])
                made = first([self.wait(name)], [note(self.name(), other)])
            case _:
                made = op("scope", name, do=self.sequence(topic, depth - 1))
        return note(name, catch(made))

    def sleep(self):
        return op("sleep", self.name(), ms=self.millis())

    def wait(self, topic, timeout_ms=None):
        self.signals.append(topic)
        name = f"signal-{self.name()}"
        waiting = signal(topic, timeout_ms=timeout_ms or self.millis())
        return note(name, op("scope", name, do=[waiting]))

    def decision(self, topic, name):
        """Returns a race between a timer and an inner race of two signals."""
        yes, no = (self.wait(f"{topic}{at}", 60_000) for at in range(2))
        self.deciding |= {yes["name"]: name, no["name"]: name}
        return race(name, late=[self.sleep()], decided=[race("inner", yes=[yes], no=[no])])

    def step(self, may_fail):
        name = self.name()
        # The longest body outlasts the time that a stopped step has to end.
        ms = 6500 if self.chance(0.02) else self.random.choice([1, 1, 30, 300, 1500])
        made = op("step", name, value=name, observe=True, ms=ms, pause_ms=10)
        if self.chance(0.4):
            made["undo"] = {"ms": 1}
        if self.chance(0.2):
            made["limit"] = {"key": f"step-{self.group}", "concurrency": LIMITS["step"]}
            self.limited[name] = "step"
            if "undo" in made:
                made["undo"] = {"ms": min(ms, 300)}
        if may_fail and self.chance(0.4):
            made |= {"attempts": self.random.randint(1, 3), "throws": self.random.randint(0, 2)}
        if may_fail and self.chance(0.1):
            made["timeout_ms"] = 200
            made.setdefault("attempts", 2)
        if may_fail and self.chance(0.1):
            made["fail"] = "REFUSED"
        self.steps[name] = made
        return made

    def calls(self):
        """Returns the actions to call after the start, with their arguments."""
        topics = self.random.choices(self.signals, k=len(self.signals))
        calls = [(f"signal.{topic}", f"<{topic} {at}>") for at, topic in enumerate(topics)]
        if self.is_cancelled:
            calls.insert(self.random.randint(0, len(calls)), ("cancel", {}))
        return calls
