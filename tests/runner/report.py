"""Formats results for people, and the closing line for CI."""

import re
from collections import Counter
from collections.abc import Sequence

from .results import Result, Status

_LISTED_CASES_MAX = 20
_MESSAGE_COLUMNS_MAX = 200
_EXCERPT_LINES_MAX = 120
_CONTEXT_LINES = 8
_TAIL_LINES = 40
_FAILURE = re.compile(r"\bFAILED\b|^FAIL|panicked at|^error|^not ok|✖|\[ERROR\]")


def row(result: Result) -> str:
    """One line for a suite: status, name, times, and counts or the reason why it did not run."""
    label = result.status.upper() if result.status is Status.FAILED else result.status
    start = f"{label:<9}{result.name:<24}"
    if not result.seconds:
        return f"{start}{result.cases[0].message}"
    counts = [f"{result.count(status)} {status}" for status in Status if result.count(status)]
    return f"{start}{result.seconds:5.0f} s {result.cpu_seconds:5.0f} s CPU   {', '.join(counts)}"


def setup_row(result: Result) -> str:
    label = "ready" if result.status is Status.PASSED else result.status.upper()
    return f"{label:<9}{result.name:<24}{result.seconds:5.0f} s {result.cpu_seconds:5.0f} s CPU"


def log_excerpt(log: str) -> str:
    """The lines around each failure, and the end of the log."""
    lines = log.splitlines()
    tail = max(len(lines) - _TAIL_LINES, 0)
    matches = [number for number in range(tail) if _FAILURE.search(lines[number])]
    shown = {near for at in matches for near in range(at, min(at + _CONTEXT_LINES, tail))}
    numbers = [*sorted(shown)[:_EXCERPT_LINES_MAX], *range(tail, len(lines))]
    return "\n".join(f"{number + 1:6} | {lines[number]}" for number in numbers)


def summary(results: Sequence[Result]) -> str:
    """Lists everything that did not pass, with the reason. The last line has the test counts."""
    lines = []
    for status in (Status.SKIPPED, Status.DEFERRED, Status.FAILED):
        for result in results:
            cases = [case for case in result.cases if case.status is status]
            for case in cases[:_LISTED_CASES_MAX]:
                name = result.name if case.name == result.name else f"{result.name}: {case.name}"
                lines.append(f"{status}: {_one_line(name)}: {_one_line(case.message)}")
            if (more := len(cases) - _LISTED_CASES_MAX) > 0:
                lines.append(f"{status}: {result.name}: and {more} more")
    suites = Counter(result.status for result in results)
    lines.append("Suites: " + ", ".join(f"{status} {suites[status]}" for status in Status))
    counted = (Status.PASSED, Status.FAILED, Status.SKIPPED)
    totals = (f"{sum(result.count(status) for result in results)} {status}" for status in counted)
    return "\n".join([*lines, ", ".join(totals)])


def _one_line(text: str) -> str:
    return text.partition("\n")[0][:_MESSAGE_COLUMNS_MAX]
