"""Chooses the heavy suites that CI runs, and their order. Pure: no clock and no I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from .manifest import Job
from .passes import Pass

# Input paths name direct dependencies only. Repeating old passes finds indirect breakage.
# Without a minimum age, every CI run would use its whole time budget.
REPEAT_AFTER_SECONDS = 24 * 60 * 60


@dataclass(frozen=True)
class Candidate:
    """A heavy suite, with the state of its inputs and its recorded passes, oldest first."""

    suite: Job
    input_hash: str
    commits_since_change: int
    passes: Sequence[Pass]

    @property
    def current_pass(self) -> Pass | None:
        return next((old for old in self.passes if old.input_hash == self.input_hash), None)

    @property
    def last_passed_at(self) -> float:
        return self.passes[-1].finished_at if self.passes else 0.0


@dataclass(frozen=True)
class Selection:
    """The suites to run are `due` and then `repeated`, each in order."""

    due: list[Job]
    repeated: list[Job]
    unchanged: list[Job]


def select(candidates: Iterable[Candidate], now: float) -> Selection:
    """Due suites come first, by their latest change. Old passes follow, oldest first."""
    due: list[Candidate] = []
    passed: list[tuple[float, Job]] = []
    for candidate in candidates:
        if current := candidate.current_pass:
            passed.append((now - current.finished_at, candidate.suite))
        else:
            due.append(candidate)
    due.sort(key=lambda candidate: (candidate.commits_since_change, candidate.last_passed_at))
    passed.sort(key=lambda entry: entry[0], reverse=True)
    return Selection(
        due=[candidate.suite for candidate in due],
        repeated=[suite for age, suite in passed if age >= REPEAT_AFTER_SECONDS],
        unchanged=[suite for age, suite in passed if age < REPEAT_AFTER_SECONDS],
    )
