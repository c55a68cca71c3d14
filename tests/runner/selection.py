"""Chooses the heavy suites that CI runs, and their order. Pure: no clock and no I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from .manifest import Job
from .passes import Pass

# A suite runs again this long after it passed, even if its inputs have not changed. The inputs list
# only direct dependencies, so a change elsewhere can still break the suite. Without this delay,
# every CI run would repeat suites until its time budget was used up.
REPEAT_AFTER_SECONDS = 24 * 60 * 60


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
    def last_passed_at(self) -> float:
        return self.passes[-1].finished_at if self.passes else 0.0


@dataclass(frozen=True)
class Selection:
    """The heavy suites in three groups. CI runs `due` and then `repeated`.

    - `due`: suites that have not passed with their current inputs.
    - `repeated`: suites that passed with these inputs at least REPEAT_AFTER_SECONDS ago.
    - `unchanged`: suites that passed with these inputs more recently.
    """

    due: list[Job]
    repeated: list[Job]
    unchanged: list[Job]


def select(candidates: Iterable[Candidate], now: float) -> Selection:
    """Sorts the suites into the groups of `Selection`.

    Among due suites, the most recently changed suite comes first. Among repeated suites, the suite
    that passed longest ago comes first.
    """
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
