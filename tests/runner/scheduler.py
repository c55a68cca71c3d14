"""Decides which job starts next. Pure: the caller passes the time and runs the jobs."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from .manifest import Job
from .results import Result, Status


@dataclass(frozen=True)
class Budget:
    """A time limit. A suite does not start if it is expected to finish after `deadline`.

    `estimates` maps each job's name to its expected duration in seconds.
    """

    deadline: float
    estimates: Mapping[str, float]


class Scheduler:
    """Starts suites in the given order.

    A suite waits until a job slot is free, its locks are free, and its setup steps have succeeded.
    """

    def __init__(
        self, suites: Iterable[Job], setups: Mapping[str, Job], slots: int, budget: Budget | None
    ) -> None:
        self._waiting = list(suites)
        self._setups = setups
        self._slots = slots
        self._budget = budget
        self._running: list[Job] = []
        self._finished: dict[str, Status] = {}

    @property
    def is_done(self) -> bool:
        return not self._waiting and not self._running

    def next(self, now: float) -> Job | Result | None:
        """Returns a job to start, the result of a suite that will not run, or None to wait."""
        if len(self._running) >= self._slots or any(map(_is_exclusive, self._running)):
            return None
        for suite in self._waiting:
            steps = self._missing_setup(suite)
            if result := self._reason_not_to_run(suite, steps, now):
                self._waiting.remove(suite)
                return result
            ready = [job for job in (*steps, suite) if not self._missing_setup(job)]
            for job in ready:
                if _is_exclusive(job) and self._running:
                    # This job must run alone. Start no later suite either, because the job could
                    # otherwise wait indefinitely for an idle machine.
                    return None
                if job not in self._running and not self._is_locked(job):
                    if job is suite:
                        self._waiting.remove(suite)
                    self._running.append(job)
                    return job
        return None

    def finished(self, job: Job, status: Status) -> None:
        self._running.remove(job)
        self._finished[job.name] = status

    def _missing_setup(self, job: Job) -> list[Job]:
        """Returns the job's direct and indirect setup steps that have not succeeded yet."""
        steps: list[Job] = []
        for name in job.setup:
            if self._finished.get(name) is not Status.PASSED:
                steps += [*self._missing_setup(self._setups[name]), self._setups[name]]
        return list(dict.fromkeys(steps))

    def _reason_not_to_run(self, suite: Job, steps: list[Job], now: float) -> Result | None:
        for step in steps:
            if status := self._finished.get(step.name):
                reason = f'its setup step "{step.name}" did not succeed; see {step.name}.log'
                return Result.not_run(suite.name, status, reason)
        if self._budget is None:
            return None
        estimate = sum(self._budget.estimates[job.name] for job in (*steps, suite))
        left = max(self._budget.deadline - now, 0)
        if estimate <= left:
            return None
        reason = f"it takes about {estimate:.0f} s, and {left:.0f} s were left"
        return Result.not_run(suite.name, Status.DEFERRED, reason)

    def _is_locked(self, job: Job) -> bool:
        return any(lock in other.locks for other in self._running for lock in job.locks)


def _is_exclusive(job: Job) -> bool:
    return "exclusive" in job.needs
