"""Tests the README's reports.py, in the working directory.

This is a separate program because reports.py forks workers. Forking is unsafe in the pytest
process, which has the threads and connections of other tests.
"""

import asyncio
import importlib
import os
import signal
import sys
import time
from pathlib import Path

from callboard.testing import TestKit


def meet(place: Path) -> int:
    """Blocks until a second process has started the same job, and returns the process id."""
    (place / str(os.getpid())).touch()
    deadline = time.monotonic() + 120
    while len(list(place.iterdir())) < 2:
        assert time.monotonic() < deadline, "the pool has no second worker"
        time.sleep(0.01)
    return os.getpid()


async def main(programs: Path) -> None:
    """Raises if the actor does not do what the README says."""
    sys.path.insert(0, str(programs))
    old = {"text": "", "length": 3}
    reports = TestKit(importlib.import_module("reports").Reports, stored=old, stored_version=1)
    assert await reports.call("print", 3) == 3
    await reports.call("build", 1)
    with importlib.import_module("reports").Reports.workers as workers:
        # Run a job on each worker before sending SIGINT. A worker ignores the signal only after its
        # initializer has run, and a completed job proves that it has.
        (programs / "met").mkdir()
        for worker in list(workers.map(meet, [programs / "met"] * 2)):
            os.kill(worker, signal.SIGINT)  # as Ctrl-C does
        await reports.call("build", 2)
    assert (reports.state.text, reports.stored_version) == ("page\npage\n", 2)
    await reports.call("shred")
    assert reports.stored is None


if __name__ == "__main__":
    asyncio.run(main(Path.cwd()))
