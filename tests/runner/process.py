"""Runs one command with a deadline, and ends every process that it leaves behind."""

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

# How long to wait after each signal, so that scripts can stop their databases and containers.
CLEANUP_SECONDS_MAX = 30
_POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Exit:
    """How a command ended. The code is None if the deadline or an interrupt stopped it."""

    code: int | None
    cpu_seconds: float


def run(
    command: Sequence[str],
    environment: Mapping[str, str],
    log: BinaryIO,
    deadline: float,
    interrupted: threading.Event,
) -> Exit:
    """Runs the command until it exits or `time.monotonic()` reaches the deadline."""
    # Start a new session, so that all descendants can be found later. A process group is not
    # enough, because test scripts create their own groups for their children.
    child = subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=log,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    was_stopped = False
    while not (ended := os.wait4(child.pid, os.WNOHANG))[0]:
        if interrupted.is_set() or time.monotonic() >= deadline:
            was_stopped = True
            _end_session(child.pid, [signal.SIGTERM, signal.SIGKILL])
        time.sleep(_POLL_SECONDS)
    _, status, usage = ended
    child.returncode = os.waitstatus_to_exitcode(status)
    # Start with signal 0, which has no effect. The wait that follows it gives database scripts time
    # to finish removing their directories.
    _end_session(child.pid, [0, signal.SIGTERM, signal.SIGKILL])
    return Exit(None if was_stopped else child.returncode, usage.ru_utime + usage.ru_stime)


def _end_session(session: int, signals: Sequence[int]) -> None:
    for number in signals:
        for pid in _members(session):
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, number)
        deadline = time.monotonic() + CLEANUP_SECONDS_MAX
        while _members(session) and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)


def _members(session: int) -> list[int]:
    """The live processes of a session. Zombies do not count, since no signal removes them."""
    members = []
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.getsid(int(path.name)) == session:
                state = (path / "stat").read_bytes().rpartition(b")")[2].split()[:1]
                if state != [b"Z"]:
                    members.append(int(path.name))
    return members
