"""Chooses the heavy suites that CI runs, and their order. Pure: no clock and no I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from .manifest import Job
from .passes import Pass

# A suite runs again this long after it passed, even if its inputs have not changed. The inputs list
# only direct dependencies, so a change elsewhere can still break the suite. Without this delay,
# every CI run would repeat suites until its time budget was used up.
REPEAT_AFTER_SECONDS = 24 * 60 * 60
# A suite that has not passed for this long runs before all others. Otherwise, frequent changes to
# other suites' inputs could defer it forever.
OVERDUE_AFTER_SECONDS = 3 * 24 * 60 * 60


@dataclass(frozen=True)
class Candidate:
    """A heavy suite, the state of its input files, and its successful runs, oldest first."""

    suite: Job
    input_hash: str
    commits_since_change: int
    passes: Sequence[Pass]

    @property
    def current_pass(self) -> Pass | None:
        return next((old for old in self.passes if old.input_hash == self.input_hash), None)

    @property
    def passed_at(self) -> float:
        """When the suite passed with its current inputs, or else with the inputs before them."""
        latest = self.current_pass or (self.passes[-1] if self.passes else None)
        return latest.finished_at if latest else 0.0


@dataclass(frozen=True)
class Selection:
    """The heavy suites in four groups. CI runs `overdue`, `due` and then `repeated`.

    - `overdue`: suites that have not passed on their current inputs for OVERDUE_AFTER_SECONDS.
    - `due`: other suites that have not passed with their current inputs.
    - `repeated`: suites that passed with these inputs at least REPEAT_AFTER_SECONDS ago.
    - `unchanged`: suites that passed with these inputs more recently.
    """

    overdue: list[Job]
    due: list[Job]
    repeated: list[Job]
    unchanged: list[Job]


def select(candidates: Iterable[Candidate], now: float) -> Selection:
    """Sorts the suites into the groups of `Selection`.

    Among due suites, the most recently changed suite comes first. In the other groups, the suite
    that passed longest ago comes first.
    """
    overdue: list[Job] = []
    due: list[Candidate] = []
    repeated: list[Job] = []
    unchanged: list[Job] = []
    for candidate in sorted(candidates, key=lambda it: (it.passed_at, it.commits_since_change)):
        age = now - candidate.passed_at
        if age >= OVERDUE_AFTER_SECONDS:
            overdue.append(candidate.suite)
        elif candidate.current_pass is None:
            due.append(candidate)
        else:
            (repeated if age >= REPEAT_AFTER_SECONDS else unchanged).append(candidate.suite)
    due.sort(key=lambda candidate: candidate.commits_since_change)
    return Selection(overdue, [candidate.suite for candidate in due], repeated, unchanged)
