"""The result types of tests and suites, and how a suite's result follows from its tests."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

# The exit code with which a command says that it cannot run on this machine, as in Automake.
SKIP_EXIT_CODE = 77


class Status(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"
    DEFERRED = "deferred"


@dataclass(frozen=True)
class Case:
    """One test. The message is the reason for a failure or a skip."""

    name: str
    status: Status
    message: str = ""


@dataclass(frozen=True)
class Result:
    """One suite. A suite that did not run has a single case, which gives the reason."""

    name: str
    cases: Sequence[Case]
    seconds: float = 0.0
    cpu_seconds: float = 0.0

    @classmethod
    def not_run(cls, name: str, status: Status, reason: str) -> Result:
        return cls(name, [Case(name, status, reason)])

    def count(self, status: Status) -> int:
        return sum(case.status is status for case in self.cases)

    @property
    def status(self) -> Status:
        for status in (Status.FAILED, Status.DEFERRED, Status.PASSED, Status.SKIPPED):
            if self.count(status):
                return status
        return Status.FAILED


def apply_exit_code(
    command: str, exit_code: int, reported: Sequence[Case], last_line: str
) -> list[Case]:
    """Combines the test cases that a command reported with its exit code.

    The command fails if a case failed, if the exit code indicates an error, or if no test passed.
    SKIP_EXIT_CODE adds a skipped case instead, unless a case failed.
    """
    cases = list(reported)
    if any(case.status is Status.FAILED for case in cases):
        return cases
    if exit_code == SKIP_EXIT_CODE:
        return [*cases, Case(command, Status.SKIPPED, last_line)]
    if exit_code != 0:
        return [*cases, Case(command, Status.FAILED, f"exit code {exit_code}")]
    if not any(case.status is Status.PASSED for case in cases):
        return [*cases, Case(command, Status.FAILED, "it ran no test")]
    return cases


def add_cause(cases: Sequence[Case], output: Sequence[str]) -> list[Case]:
    """Adds a command's first `error:` line to a failure that reports only an exit code.

    CI may truncate a long log, but keeps the summary at its end. If several cases failed, nothing
    is added, because the line could belong to any of them.
    """
    failed = [case for case in cases if case.status is Status.FAILED]
    cause = next((line for line in output if line.startswith("error:")), None)
    if cause is None or len(failed) != 1 or not failed[0].message.startswith("exit code"):
        return list(cases)
    explained = replace(failed[0], message=f"{failed[0].message}; {cause}")
    return [explained if case is failed[0] else case for case in cases]
