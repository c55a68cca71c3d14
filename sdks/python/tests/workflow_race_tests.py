"""The races of asyncio in a workflow: timers that decide them, and losers that wait for signals."""

import asyncio
from collections.abc import Awaitable
from typing import Any

import pytest

from callboard import CallError, Workflow, workflow
from callboard.testing import TestNode
from real_node import served, until

pytestmark = pytest.mark.usefixtures("node_binary")


async def _first(*branches: Awaitable[Any]) -> None:
    tasks = [asyncio.ensure_future(branch) for branch in branches]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)


async def _waits_for(run: Any, name: str) -> None:
    await until(run.status, lambda it: any(wait["name"] == name for wait in it["waiting"]))


async def _warnings(run: Any) -> list[str]:
    return [warning["reason"] for warning in (await run.status()).get("warnings", [])]


async def a_sleep_in_a_parallel_branch_only_warns() -> None:
    effects: list[str] = []

    @workflow
    async def staggered(wf: Workflow, _: None) -> None:
        async def delayed() -> None:
            await asyncio.sleep(0.7)
            await wf.step("late", lambda: effects.append("late"))
            await wf.signal("second")

        await asyncio.gather(wf.signal("first"), delayed())
        await wf.step("last", lambda: effects.append("last"))

    async with TestNode(staggered, always_replay=True) as node:
        run = staggered.ref(node.client, "r")
        await run.start()
        await _waits_for(run, "second")
        await run.signal("first")
        await run.signal("second")
        await run.result()
        assert await _warnings(run) == ["FOREIGN_WAIT"]
    assert effects == ["late", "last"]


async def a_sleep_may_win_a_race_whose_winner_is_stored() -> None:
    @workflow
    async def stored(wf: Workflow, _: None) -> str:
        race = wf.race("r", never=lambda wf: wf.signal("never"), nap=lambda _: asyncio.sleep(0.05))
        winner, _value = await race
        return await wf.step("copy", str, winner)

    async with TestNode(stored, always_replay=True) as node:
        assert await stored.ref(node.client, "r").run() == "nap"


@pytest.mark.parametrize("form", ["wait", "cancel", "wait_for"])
async def a_timer_that_competes_with_an_operation_blocks_the_run(server: str, form: str) -> None:
    @workflow(name=f"competing_{form}")
    async def competing(wf: Workflow, _: None) -> None:
        never = asyncio.create_task(wf.signal("never"))
        if form == "wait":
            await _first(never, asyncio.sleep(0.05))
        elif form == "cancel":
            await asyncio.sleep(0.05)
            never.cancel()
            await asyncio.wait([never])
        else:
            await asyncio.wait_for(asyncio.shield(never), 0.05)

    async with served(server, competing) as client:
        with pytest.raises(CallError, match=r"RUN_BLOCKED.*asyncio\.\w+ at workflow_race_tests"):
            await competing.ref(client, "r").run()


@pytest.mark.parametrize("reader", ["await", "poll", "new wait", "none"])
async def a_signal_that_a_loser_takes_is_read_or_reported(reader: str) -> None:
    @workflow
    async def rounds(wf: Workflow, _: None) -> None:
        stop = asyncio.create_task(wf.signal("stop"))
        await _first(stop, wf.step("work", lambda: None))
        assert not stop.done()
        await wf.signal("go")
        if reader == "await":
            assert (await stop).value == 7
        elif reader == "poll":
            assert stop.done()
        elif reader == "new wait":
            await wf.scope("next").signal("stop", timeout=0)
            await stop

    async with TestNode(rounds, always_replay=True) as node:
        run = rounds.ref(node.client, "r")
        await run.start()
        await _waits_for(run, "go")
        await run.signal("stop", 7)
        await run.signal("go")
        await run.result()
        assert await _warnings(run) == (
            [] if reader in ("await", "poll") else ["OVERLAPPING_WAITS"]
        )


@pytest.mark.parametrize("always_replay", [False, True])
async def a_signal_that_a_loser_takes_before_a_restart_is_reported(always_replay: bool) -> None:
    started, signalled = asyncio.Event(), asyncio.Event()

    async def slow() -> None:
        started.set()
        await signalled.wait()

    @workflow
    async def rounds(wf: Workflow, is_last: bool) -> bool:
        if is_last:
            return await wf.signal("stop", timeout=0) is not None
        await _first(wf.signal("stop"), wf.sleep("nap", 0.001))
        await wf.step("slow", slow)
        await wf.restart(True)

    async with TestNode(rounds, always_replay=always_replay) as node:
        run = rounds.ref(node.client, "r")
        await run.start(False)
        await started.wait()
        await run.signal("stop")
        signalled.set()
        assert (await run.result(), await _warnings(run)) in (
            (True, []),
            (False, ["OVERLAPPING_WAITS"]),
        )


@pytest.mark.parametrize("form", ["wait", "as_completed", "no race"])
async def a_later_wait_precedes_only_a_loser(form: str) -> None:
    @workflow
    async def votes(wf: Workflow, _: None) -> list[int]:
        earlier = asyncio.create_task(wf.signal("vote"))
        both: list[Awaitable[Any]] = [earlier, asyncio.create_task(wf.step("work", lambda: None))]
        if form == "wait":
            await _first(*both)
        elif form == "as_completed":
            await next(iter(asyncio.as_completed(both)))
        await both[1]
        later = await wf.scope("next").signal("vote")
        return [(await earlier).value, later.value]

    async with TestNode(votes) as node:
        run = votes.ref(node.client, "r")
        await run.start()
        await _waits_for(run, "next/vote")
        await run.signal("vote", 1)
        await run.signal("vote", 2)
        expected = ([1, 2] if form == "no race" else [2, 1], ["OVERLAPPING_WAITS"])
        assert (await run.result(), await _warnings(run)) == expected


@pytest.mark.parametrize("pause", [False, True])
async def a_task_finishes_its_clean_up_although_its_parent_cancels_it(pause: bool) -> None:
    deleted: list[str] = []

    async def server(wf: Workflow) -> None:
        try:
            await wf.signal("stop")
        finally:
            await wf.shielded().step("stop server", lambda: deleted.append("server"))
            if pause:
                await wf.shielded().sleep("pause", 3600)
            await wf.shielded().step("delete disk", lambda: deleted.append("disk"))

    @workflow
    async def rent(wf: Workflow, _: None) -> None:
        task = asyncio.create_task(server(wf.scope("server")))
        await asyncio.sleep(0)
        try:
            await wf.signal("done")
        finally:
            await wf.shielded().now("cancelled")
            task.cancel()
            await asyncio.wait([task])

    async with TestNode(rent) as node:
        run = rent.ref(node.client, "r")
        await run.start()
        await _waits_for(run, "done")
        await run.cancel()
        with pytest.raises(CallError, match="RUN_CANCELLED"):
            await run.result()
        assert await _warnings(run) == ["STEP_NOT_AWAITED"] * pause
    assert deleted == (["server"] if pause else ["server", "disk"])
