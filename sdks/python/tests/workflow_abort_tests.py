"""The work of an async step that its abort cannot stop."""

import asyncio
import sys
import threading
from asyncio.subprocess import PIPE
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from callboard import ActorError, Code, Workflow, workflow
from real_node import TIMEOUT, served, until

#: Takes effect after the undo, unless that waits for it. It first writes more than a pipe holds.
BOOK = """
import pathlib, sys, time
folder = pathlib.Path(sys.argv[1])
(folder / "started").touch()
deadline = time.monotonic() + 1.5
while not (folder / "undone").exists() and time.monotonic() < deadline:
    time.sleep(0.01)
print("x" * int(sys.argv[2]))
(folder / "booked").touch()
"""


def _command(folder: Path, output: int = 0) -> list[str]:
    return [sys.executable, "-c", BOOK, str(folder), str(output)]


async def _wait(folder: Path) -> None:
    process = await asyncio.create_subprocess_exec(*_command(folder))
    await process.wait()


async def _communicate(folder: Path) -> None:
    process = await asyncio.create_subprocess_exec(*_command(folder, 1 << 20), stdout=PIPE)
    await asyncio.wait_for(process.communicate(), 60)


async def _shield(folder: Path) -> None:
    await asyncio.shield(_wait(folder))


async def _wrap_future(folder: Path) -> None:
    pool = ThreadPoolExecutor(1)
    job = pool.submit(asyncio.run, _wait(folder))
    pool.shutdown(wait=False)
    await asyncio.wrap_future(job)


@pytest.mark.parametrize("book", [_wait, _communicate, _shield, _wrap_future])
async def an_undo_waits_for_the_work_of_an_aborted_step(
    server: str, tmp_path: Path, book: Callable[[Path], Awaitable[None]]
) -> None:
    async def refuse() -> None:
        await until(lambda: asyncio.to_thread((tmp_path / "started").exists), bool)
        raise ActorError(Code.ABORTED, "SOLD_OUT")

    def undo(_: object) -> None:
        (tmp_path / "undone").write_text(str((tmp_path / "booked").exists()))

    @workflow(name=f"trip{book.__name__}")
    async def trip(wf: Workflow, _: None) -> None:
        hotel = wf.step("hotel", lambda: book(tmp_path), undo=undo)
        await asyncio.gather(hotel, wf.step("flight", refuse))

    async with served(server, trip) as client:
        with pytest.raises(ActorError, match="SOLD_OUT"):
            await trip.ref(client, "r").run()
    assert (tmp_path / "undone").read_text() == "True"


async def a_heartbeat_stops_the_thread_of_an_aborted_step(server: str) -> None:
    started, finished = threading.Event(), threading.Event()

    @workflow
    async def aborted_copy(wf: Workflow, _: None) -> None:
        def copy() -> None:
            wf.attempt.heartbeat(1)
            started.set()
            wf.attempt.aborted.wait(TIMEOUT)
            wf.attempt.heartbeat(2)
            finished.set()

        await wf.step("copy", copy)

    async with served(server, aborted_copy) as client:
        run = aborted_copy.ref(client, "r")
        await run.start()
        await asyncio.to_thread(started.wait, TIMEOUT)
        await run.cancel()
        await until(run.status, lambda status: status["status"] == "cancelled")
    assert not finished.is_set()
