"""The clean-up that asyncio would run, but that a cancellation or a lost race stops."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from callboard import CallError, Workflow, workflow
from real_node import served, until, warnings_of

type Work = Callable[[Workflow], Awaitable[object]]


async def _finally(wf: Workflow) -> None:
    try:
        await wf.signal("never")
    finally:
        await wf.step("release", print)


async def _shielded_finally(wf: Workflow) -> None:
    try:
        await wf.signal("never")
    finally:
        await wf.shielded().step("release", print)


async def _except_cancelled(wf: Workflow) -> None:
    try:
        await wf.signal("never")
    except asyncio.CancelledError:
        await wf.shielded().step("release", print)
        raise


async def _except_both(wf: Workflow) -> None:
    try:
        await wf.signal("never")
    except CallError, asyncio.CancelledError:
        await wf.shielded().step("release", print)
        raise


async def _native_shield(wf: Workflow) -> None:
    await asyncio.shield(wf.step("release", asyncio.sleep, 3600))


async def _plain_step(wf: Workflow) -> None:
    await wf.step("work", asyncio.sleep, 3600)


@pytest.mark.parametrize(
    ("work", "expected"),
    [
        (_finally, 'the step "release" has not run'),
        (_native_shield, "the step 'release' was stopped"),
        (_except_cancelled, "the block at workflow_cleanup_tests.py:"),
        (_shielded_finally, ""),
        (_except_both, ""),
        (_plain_step, ""),
    ],
)
async def a_cancellation_warns_of_a_lost_cleanup(server: str, work: Work, expected: str) -> None:
    @workflow(name=f"cancelled{work.__name__}")
    async def cancelled(wf: Workflow, _: None) -> None:
        await work(wf)

    async with served(server, cancelled) as client:
        run = cancelled.ref(client, "r")
        await run.start()
        await until(run.status, lambda status: bool(status["waiting"]))
        await run.cancel()
        await until(run.status, lambda status: status["status"] == "cancelled")
        warnings = await warnings_of(run)
    assert expected in warnings and bool(warnings) == bool(expected)


@pytest.mark.parametrize(("work", "warns"), [(_finally, True), (_shielded_finally, False)])
async def a_lost_race_warns_of_a_lost_cleanup(server: str, work: Work, warns: bool) -> None:
    @workflow(name=f"racing{work.__name__}")
    async def racing(wf: Workflow, _: None) -> None:
        await wf.race("r", work=work, late=lambda wf: wf.sleep("s", 0.1))

    async with served(server, racing) as client:
        run = racing.ref(client, "r")
        await run.run()
        assert ('the step "r/work/release" has not run' in await warnings_of(run)) == warns


@pytest.mark.parametrize("work", [_shielded_finally, _plain_step])
async def a_return_warns_of_the_cleanup_of_a_background_task(server: str, work: Work) -> None:
    @workflow(name=f"leaving{work.__name__}")
    async def leaving(wf: Workflow, _: None) -> bool:
        task = asyncio.ensure_future(work(wf))
        await wf.sleep("s", 0.1)
        return task.done()

    async with served(server, leaving) as client:
        run = leaving.ref(client, "r")
        await run.run()
        warns = "the block at workflow_cleanup_tests.py:" in await warnings_of(run)
        assert warns == (work is _shielded_finally)


async def a_cancelled_task_group_finishes_a_cleanup_that_sleeps(server: str) -> None:
    async def hold(wf: Workflow, seconds: float) -> None:
        try:
            await wf.signal("never")
        finally:
            await wf.shielded().sleep("drain", seconds)
            await wf.shielded().step("release", released.append, seconds)

    @workflow
    async def draining_group(wf: Workflow, _: None) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(hold(wf.scope("a"), 0.1))
            group.create_task(hold(wf.scope("b"), 2))

    released: list[float] = []
    async with served(server, draining_group) as client:
        run = draining_group.ref(client, "r")
        await run.start()
        await until(run.status, lambda status: len(status["waiting"]) == 2)
        await run.cancel()
        with pytest.raises(CallError):
            await run.result()
    assert released == [0.1, 2]
