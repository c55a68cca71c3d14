"""Runs the Rust tests of one filter, and reports them as cases.

cargo-nextest would do this, but it takes longer to compile than the node. It also runs each
test in its own process, and the database tests share one server per process.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from .results import Case, Status

# Must build the same targets as the setup step in tests/suites.toml, so that nothing is compiled
# twice.
_BUILD = ("cargo", "build", "--locked", "--workspace", "--tests")
_SUMMARY = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed; (\d+) ignored;", re.M)


class FilterError(Exception):
    """A filter is unknown, or one of its patterns matches no test."""


@dataclass(frozen=True)
class Binary:
    """A test executable. Its label is PACKAGE-FOLDER/TARGET, such as server/types/lib."""

    label: str
    executable: str
    folder: Path


def run(filters: Mapping[str, Sequence[str]], name: str, words: Sequence[str]) -> list[Case]:
    """Runs the Rust tests that belong to the filter `name`.

    If `words` is not empty, runs only the tests whose id contains one of the words.
    """
    tests = {
        f"{binary.label}/{test}": (binary, test) for binary in _build() for test in _list(binary)
    }
    by_binary: dict[Binary, list[str]] = {}
    for test_id in choose(filters, name, words, tests):
        binary, test = tests[test_id]
        by_binary.setdefault(binary, []).append(test)
    return [case for binary, names in by_binary.items() for case in _run(binary, names)]


def choose(
    filters: Mapping[str, Sequence[str]], name: str, words: Sequence[str], ids: Iterable[str]
) -> list[str]:
    """Returns the ids of the filter's tests. A test belongs to the first filter that matches."""
    if name not in filters:
        raise FilterError(
            f'there is no Rust filter "{name}". The filters are: {", ".join(filters)}'
        )
    patterns = [(owner, pattern) for owner, globs in filters.items() for pattern in globs]
    chosen: list[str] = []
    unused = set(filters[name])
    for test_id in ids:
        match = next((entry for entry in patterns if fnmatchcase(test_id, entry[1])), None)
        if match is None:
            raise FilterError(f"the test {test_id} matches no Rust filter")
        if match[0] == name:
            chosen.append(test_id)
            unused.discard(match[1])
    unused.update(word for word in words if not any(word in test_id for test_id in chosen))
    if unused:
        raise FilterError(
            f'"{min(unused)}" matches no test of the Rust filter "{name}"; '
            "correct the argument, or the pattern in tests/suites.toml"
        )
    return [test_id for test_id in chosen if not words or any(word in test_id for word in words)]


def interpret(label: str, tests: Sequence[str], output: str, exit_code: int) -> list[Case]:
    """Parses the output of a Rust test binary into test cases.

    Reports a failure if the parsed cases disagree with the binary's summary line or exit code.
    """
    summaries = list(_SUMMARY.finditer(output))
    if not summaries:
        return [Case(label, Status.FAILED, f"the test binary ended early, with code {exit_code}")]
    # Read the failed tests from the list at the end of the output. The line of each test is
    # unreliable, because child processes can write into the middle of it.
    closing = output[: summaries[-1].start()].rpartition("\nfailures:\n")
    failed = set(closing[2].split()) if closing[1] else set()
    ignored = dict(re.findall(r"^test (\S+) \.\.\. ignored(?:, (.*))?$", output, re.M))
    cases = []
    for test in tests:
        if test in failed:
            cases.append(Case(f"{label}/{test}", Status.FAILED, _panic_message(test, output)))
        elif test in ignored:
            cases.append(Case(f"{label}/{test}", Status.SKIPPED, ignored[test] or "ignored"))
        else:
            cases.append(Case(f"{label}/{test}", Status.PASSED))
    statuses = [case.status for case in cases]
    counts = [statuses.count(status) for status in (Status.PASSED, Status.FAILED, Status.SKIPPED)]
    if counts != [*map(int, summaries[-1].groups())] or (exit_code != 0) != bool(failed):
        reported = f'exit code {exit_code} and "{summaries[-1].group()}"'
        message = f"{reported} do not match the results of the {len(tests)} selected tests"
        return [Case(label, Status.FAILED, message)]
    return cases


def _panic_message(test: str, output: str) -> str:
    found = re.search(rf"^thread '{re.escape(test)}'.* panicked at (.*)\n(.*)", output, re.M)
    return " ".join(found.groups()) if found else "see the log"


def _build() -> list[Binary]:
    command = [*_BUILD, "--message-format=json-render-diagnostics"]
    binaries = []
    for message in map(json.loads, subprocess.check_output(command).splitlines()):
        if message["reason"] == "compiler-artifact" and message["profile"]["test"]:
            folder = Path(message["manifest_path"]).parent
            target = message["target"]
            name = "lib" if target["kind"] == ["lib"] else target["name"]
            label = f"{os.path.relpath(folder)}/{name}"
            binaries.append(Binary(label, message["executable"], folder))
    return sorted(binaries, key=lambda binary: binary.label)


def _list(binary: Binary) -> list[str]:
    listing = subprocess.check_output([binary.executable, "--list", "--format=terse"], text=True)
    return [line.removesuffix(": test") for line in listing.splitlines()]


def _run(binary: Binary, tests: list[str]) -> list[Case]:
    print(f"Running {binary.label}")
    lines = []
    with subprocess.Popen(
        [binary.executable, "--color=never", "--exact", *tests],
        cwd=binary.folder,
        stdout=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
    ) as child:
        for line in child.stdout or ():
            sys.stdout.write(line)
            lines.append(line)
            # Stop at the summary line instead of waiting for the end of the output. A process that
            # a test left behind may keep the pipe open.
            if _SUMMARY.match(line) and sum(map(int, re.findall(r"\d+", line)[:3])) == len(tests):
                break
        exit_code = child.wait()
    return interpret(binary.label, tests, "".join(lines), exit_code)
