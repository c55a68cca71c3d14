"""A loser of `wf.race` leaves the same state as a task that asyncio has cancelled."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from callboard import Workflow, workflow
from callboard.testing import TestNode
from real_node import warnings_of

pytestmark = pytest.mark.usefixtures("node_binary")

#: Makes a branch lose, and returns when it has.
Lose = Callable[[Callable[[], Awaitable[Any]]], Awaitable[None]]


async def _yield() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


async def _condition(lose: Lose) -> list[str]:
    free: list[str] = []
    changed = asyncio.Condition()

    async def take() -> None:
        async with changed:
            await changed.wait_for(lambda: free)
            free.pop()

    await lose(take)
    async with changed:
        free.append("resource")
        changed.notify_all()
    await _yield()
    return free


async def _event(lose: Lose) -> list[str]:
    seen: list[str] = []
    approved = asyncio.Event()

    async def approve() -> None:
        try:
            await approved.wait()
            seen.append("approved")
        finally:
            seen.append("clean-up")

    await lose(approve)
    approved.set()
    await _yield()
    return seen


async def _future(lose: Lose) -> list[str]:
    seen: list[str] = []
    approved: asyncio.Future[str] = asyncio.Future()

    async def approve() -> None:
        seen.append(await approved)

    await lose(approve)
    if not approved.done():
        approved.set_result("approved")
    await _yield()
    return seen


async def _full_queue(lose: Lose) -> int:
    queue: asyncio.Queue[str] = asyncio.Queue(1)
    queue.put_nowait("old")
    await lose(lambda: queue.put("rejected"))
    queue.get_nowait()
    await _yield()
    return queue.qsize()


async def _lock(lose: Lose) -> bool:
    lock = asyncio.Lock()
    async with lock:
        await lose(lock.acquire)
    await _yield()
    return lock.locked()


async def _lock_in_clean_up(lose: Lose) -> list[str]:
    seen: list[str] = []
    lock = asyncio.Lock()

    async def wait() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            async with lock:
                seen.append("clean-up")

    async with lock:
        await lose(wait)
        await _yield()
    await _yield()
    return seen


async def _cancel(branch: Callable[[], Awaitable[Any]]) -> None:
    task = asyncio.ensure_future(branch())
    await _yield()
    task.cancel()


@pytest.mark.parametrize(
    "program", [_condition, _event, _future, _full_queue, _lock, _lock_in_clean_up]
)
async def a_loser_stops_waiting_for_asyncio(program: Callable[[Lose], Awaitable[Any]]) -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> Any:
        async def lose(branch: Callable[[], Awaitable[Any]]) -> None:
            await wf.race("r", loser=lambda _: branch(), late=lambda wf: wf.sleep("wait", 0))

        return await program(lose)

    async with TestNode(flow, always_replay=True) as node:
        run = flow.ref(node.client, "r")
        assert await run.run() == await program(_cancel)
        assert await warnings_of(run) == ""


async def a_task_that_a_loser_has_awaited_keeps_running() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> list[str]:
        seen: list[str] = []
        order = asyncio.ensure_future(wf.signal("paid"))

        async def wait(_: Workflow) -> None:
            await order
            seen.append("in time")

        await wf.race("r", wait=wait, late=lambda wf: wf.sleep("wait", 0))
        return [*seen, (await order).value, *seen]

    async with TestNode(flow, always_replay=True) as node:
        run = flow.ref(node.client, "r")
        await run.start()
        await node.settle()
        await run.signal("paid", "late")
        assert await run.result() == ["late"]


async def a_loser_that_waits_for_a_lock_with_its_signal_gives_a_warning() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        lock = asyncio.Lock()

        async def handle(wf: Workflow) -> None:
            await wf.signal("mail")
            async with lock:
                await wf.step("send", str)

        async with lock:
            await wf.race("r", handler=handle, end=lambda wf: wf.signal("end"))

    async with TestNode(flow) as node:
        run = flow.ref(node.client, "r")
        await run.start()
        await run.signal("mail")
        await run.signal("end")
        await run.result()
        assert "has received the signal 'r/handler/mail'" in await warnings_of(run)


async def a_loser_does_not_take_its_stop_for_an_error_of_the_network() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> list[str]:
        down: list[str] = []

        async def fetch(wf: Workflow) -> None:
            try:
                await wf.sleep("slow", 3600)
            except TimeoutError, OSError:
                down.append("slow")

        await wf.race("r", slow=fetch, fast=lambda wf: wf.step("get", str))
        await wf.step("pause", str)
        return down

    async with TestNode(flow, always_replay=True) as node:
        assert await flow.ref(node.client, "r").run() == []
