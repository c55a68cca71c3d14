"""Runs the commands of one job, and collects its log and its reports."""

import math
import os
import shlex
import shutil
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from . import junit, machine, process
from .manifest import Job
from .results import Case, Result, Status, add_cause, apply_exit_code

_SCRIPTS = Path(__file__).resolve().parent.parent / "scripts"


@dataclass(frozen=True)
class Executor:
    """Runs jobs in the current folder. Logs and reports go to `output`."""

    output: Path
    # How many times slower this machine is than the reference machine, on which the expected
    # durations in the manifest were measured.
    slowdown: float = 1.0
    # The `time.monotonic()` at which running jobs are stopped and fail.
    stop_at: float = math.inf
    interrupted: threading.Event = field(default_factory=threading.Event)

    def log_path(self, job: Job) -> Path:
        return self.output / f"{job.name}.log"

    def run(self, job: Job) -> Result:
        """Runs every command of the job, even after one has failed."""
        started = time.monotonic()
        timeout = job.timeout_seconds * max(self.slowdown, 1.0)
        deadline = min(started + timeout, self.stop_at)
        shutil.rmtree(self.output / job.name, ignore_errors=True)
        self.output.mkdir(parents=True, exist_ok=True)
        cases: list[Case] = []
        cpu_seconds = 0.0
        with self.log_path(job).open("wb", buffering=0) as log:
            for index, command in enumerate(job.commands):
                reports = self.output / job.name / str(index)
                reports.mkdir(parents=True)
                offset = log.tell()
                log.write(f"$ {command}\n".encode())
                environment = _environment(job, reports)
                end = process.run(
                    _shell(job, command), environment, log, deadline, self.interrupted
                )
                cpu_seconds += end.cpu_seconds
                if end.code is None:
                    cases += [
                        *junit.read_folder(reports),
                        self._stopped(command, deadline, timeout),
                    ]
                    break
                is_prepared = job.is_setup and end.code == 0
                reported = [Case(command, Status.PASSED)] if is_prepared else []
                reported += junit.read_folder(reports)
                output = self._log_lines(job, offset)
                cases += add_cause(apply_exit_code(command, end.code, reported, output[-1]), output)
        return Result(job.name, cases, time.monotonic() - started, cpu_seconds)

    def _stopped(self, command: str, deadline: float, timeout: float) -> Case:
        if self.interrupted.is_set():
            reason = "interrupted"
        elif deadline == self.stop_at:
            reason = "it ran far longer than expected, until CI's time was up"
        else:
            reason = f"timed out after {timeout:.0f} s"
        return Case(command, Status.FAILED, reason)

    def _log_lines(self, job: Job, offset: int) -> list[str]:
        text = self.log_path(job).read_bytes()[offset:].decode("utf-8", "replace")
        return text.rstrip().split("\n")


def _shell(job: Job, command: str) -> list[str]:
    lines = [f"source {shlex.quote(str(_SCRIPTS / 'report.sh'))}", command]
    if packages := machine.installable_packages(job):
        lines.insert(0, shlex.join([str(_SCRIPTS / "tools.sh"), "debian", *packages]))
    return ["bash", "-euo", "pipefail", "-c", "\n".join(lines)]


def _environment(job: Job, reports: Path) -> dict[str, str]:
    return {
        # Run two tests per processor, because many tests mostly wait for leases or processes.
        "RUST_TEST_THREADS": str(2 * machine.processors()),
        **os.environ,
        "PATH": f"{_SCRIPTS / 'path'}:{os.environ['PATH']}",
        # Tests that start a node use this binary, and do not wait for cargo's lock.
        "CALLBOARD": f"{os.environ['CARGO_TARGET_DIR']}/debug/callboard",
        # Allow bytecode caching. Tests start Python hundreds of times, and each start would
        # otherwise compile the SDK again.
        "PYTHONDONTWRITEBYTECODE": "",
        "CALLBOARD_REPORTS": str(reports),
        "CALLBOARD_SUITE_GROUP": job.group,
    }
