"""Checks the effects that a random program has recorded outside Callboard."""

import collections
import json

from random_programs import LIMITS

DEFAULT_ATTEMPTS = 10


def own_name(event):
    return event["name"].rpartition("/")[2]


def identity(event):
    return event["execution"], event["name"], event["attempt"], event["event"] in ("undo", "undone")


def peak(events):
    """Returns the most bodies that ran at once. The end of a killed body is unknown."""
    ended = {identity(it) for it in events if it["event"] in ("ended", "undone")}
    running = most = 0
    for event in events:
        if event["event"] in ("step", "undo", "ended", "undone") and identity(event) in ended:
            running += 1 if event["event"] in ("step", "undo") else -1
            most = max(most, running)
    return most


class Effects:
    def __init__(self, program, events):
        self.program = program
        self.notes = collections.defaultdict(list)
        self.steps = collections.defaultdict(list)
        #: The notes of the last execution before and after the restart.
        self.final = {}
        for event in events:
            if event["event"] != "note":
                self.steps[own_name(event)].append(event)
                continue
            notes = self.notes[event["execution"]]
            notes.append((own_name(event), event["value"]))
            part = notes[0][0]
            # A slow host can begin an ended execution after its successor. It gets no outcome, but
            # Java's handler catches the suspension.
            has_outcome = len(notes) == 2 and "OTHER" not in json.dumps(event["value"])
            if part not in self.final or has_outcome:
                self.final[part] = notes

    def part_of(self, event):
        return self.notes[event["execution"]][0][0]

    def check_replays(self):
        for event in (it for own in self.steps.values() for it in own if it["event"] == "step"):
            seen = self.notes[event["execution"]][: event["seen"]]
            replayed = self.final[self.part_of(event)][: event["seen"]]
            assert replayed == seen, f"a replay differs before {event['name']}"

    def check_signals(self, acknowledged, unread):
        notes = dict(note for notes in self.final.values() for note in notes)
        waits = {name: it[0][0] for name, it in notes.items() if name.startswith("signal-")}
        received = {name: value for name, value in waits.items() if value != "timeout"}
        for topic in set(self.program.signals):
            sent = [it for it in acknowledged if it.startswith(f"<{topic} ")]
            read = sent[: len(sent) - unread.get(topic, 0)]
            assert [it for it in received.values() if it in sent] == read, f"signal {topic}"
        for name in received.keys() & self.program.deciding.keys():
            # A race has no note if its own branch was dropped, as Rust does with losers.
            if (race := notes.get(self.program.deciding[name])) is not None:
                assert received[name] in json.dumps(race), f"{name} took a signal and lost its race"

    def check_steps(self, status):
        for name, events in self.steps.items():
            step = self.program.steps[name]
            kinds = [it["event"] for it in events]
            assert kinds.count("step") <= step.get("attempts", DEFAULT_ATTEMPTS), name
            attempts = [it for it in events if it["event"] in ("step", "ended")]
            assert peak(attempts) <= 1, f"two attempts of {name} overlap"
            is_forgotten = self.part_of(events[0]) != list(self.final)[-1]
            if status == "completed" or is_forgotten or "undo" not in step:
                assert "undo" not in kinds, f"{name} was compensated"
            elif "fail" not in step:
                assert kinds[-2:] == ["undo", "undone"], f"the undo of {name} is not last"
                assert all(it["key"] == events[-2]["step_key"] for it in events if is_step(it))


def is_step(event):
    return event["event"] == "step"


def check_limits(programs, events):
    by_limit = collections.defaultdict(list)
    for event in events:
        program = programs.get(event["run"])
        if program and (kind := program.limited.get(own_name(event))):
            by_limit[kind, program.group].append(event)
    for (kind, group), own in by_limit.items():
        assert peak(own) <= LIMITS[kind], f"the limit {kind}-{group} was exceeded"
