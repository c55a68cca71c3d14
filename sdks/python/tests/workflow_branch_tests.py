"""How the tasks, timers and threads of asyncio behave in a workflow and in its replays."""

import asyncio
import gc
import io
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from callboard import ActorError, CallError, Client, Code, Host, RetryPolicy, Workflow, workflow
from callboard.testing import TestNode
from real_node import TIMEOUT, served, until

SHARED_LOCK = asyncio.Lock()


pytestmark = pytest.mark.usefixtures("node_binary")


async def the_sets_of_asyncio_have_the_same_order_in_every_replay() -> None:
    orders: list[list[int]] = []

    @workflow
    async def batch(wf: Workflow, _: None) -> None:
        order: list[int] = []

        async def work(item: int) -> int:
            order.append(item)
            return item

        for group in ([work(n) for n in range(20)], {work(n) for n in range(20)}):
            order += [await result for result in asyncio.as_completed(group)]
        tasks, _pending = await asyncio.wait({asyncio.create_task(work(n)) for n in range(20)})
        groups, _rest = await asyncio.wait([asyncio.gather(work(n)) for n in range(20)])
        orders.append(order + [one.result() for one in tasks] + [one.result()[0] for one in groups])
        for name in "abc":
            await wf.step(name, lambda: None)

    async with TestNode(batch, always_replay=True) as node:
        await batch.ref(node.client, "r").run()
    assert len(orders) > 2 and all(order == orders[0] for order in orders)


async def a_long_reaction_ends_before_the_next_outcome() -> None:
    @workflow
    async def slow(wf: Workflow, _: None) -> list[str]:
        events: list[str] = []

        async def branch(name: str) -> None:
            await wf.now(name)
            events.append(name)
            for _round in range(500):
                await asyncio.sleep(0)
            await asyncio.to_thread(events.append, name)

        await asyncio.gather(branch("a"), branch("b"))
        return await wf.step("copy", lambda seen: seen, events)

    async with TestNode(slow, always_replay=True) as node:
        assert "".join(await slow.ref(node.client, "r").run()) in ("aabb", "bbaa")


async def a_timer_without_pending_operations_only_warns(server: str) -> None:
    @workflow
    async def napping(wf: Workflow, _: None) -> None:
        await asyncio.wait_for(wf.step("quick", lambda: asyncio.sleep(0.01)), TIMEOUT)
        await asyncio.sleep(0.01)
        await wf.now("awake")

    async with served(server, napping) as client:
        run = napping.ref(client, "r")
        await run.run()
        [warning] = (await run.status())["warnings"]
        assert "asyncio.sleep at workflow_branch_tests.py:" in warning["message"]


async def a_timer_that_outlasts_the_idle_check_blocks_the_run(server: str) -> None:
    @workflow
    async def patient(wf: Workflow, _: None) -> None:
        await asyncio.wait([asyncio.create_task(wf.signal("never"))], timeout=4)

    async with served(server, patient) as client:
        with pytest.raises(CallError, match=r"RUN_BLOCKED.*asyncio\.wait at workflow_branch"):
            await patient.ref(client, "r").run()


async def a_lock_that_runs_share_blocks_no_run(server: str) -> None:
    @workflow
    async def locking(wf: Workflow, _: None) -> list[str]:
        async def locked(name: str) -> str:
            async with SHARED_LOCK:
                return await wf.step(name, lambda: name)

        listener = asyncio.create_task(wf.signal("never"))
        names = await asyncio.gather(*map(locked, "abc"))
        listener.cancel()
        return names

    async with served(server, locking) as client:
        results = await asyncio.gather(*(locking.ref(client, key).run() for key in "xyz"))
    assert results == [["a", "b", "c"]] * 3


async def a_cancelled_wait_leaves_its_signal_for_the_next_one() -> None:
    @workflow
    async def billing(wf: Workflow, _: None) -> Any:
        leave = asyncio.create_task(wf.signal("leave"))
        await wf.signal("due")
        leave.cancel()
        received = await wf.scope("next").signal("leave", timeout=0)
        return received and received.value

    async with TestNode(billing) as node:
        run = billing.ref(node.client, "r")
        await run.start()
        await until(run.status, lambda it: len(it["waiting"]) == 2)
        await node.deploy()
        await run.signal("due")
        await run.signal("leave", "bye")
        await node.deploy(billing)
        assert await run.result() == "bye"


async def an_undo_waits_for_the_thread_of_a_cancelled_body(server: str) -> None:
    started, undone = threading.Event(), threading.Event()
    overtaken: list[bool] = []

    @workflow
    async def trip(wf: Workflow, _: None) -> None:
        def book() -> None:
            started.set()
            wf.attempt.aborted.wait(TIMEOUT)
            overtaken.append(undone.wait(1))

        def refuse() -> None:
            started.wait(TIMEOUT)
            raise ActorError(Code.ABORTED, "SOLD_OUT")

        hotel = wf.step("hotel", lambda: asyncio.to_thread(book), undo=lambda _: undone.set())
        await asyncio.gather(hotel, wf.step("flight", refuse))

    async with served(server, trip) as client:
        with pytest.raises(ActorError, match="SOLD_OUT"):
            await trip.ref(client, "r").run()
    assert undone.is_set() and overtaken == [False]


async def an_undo_waits_for_the_queued_threads_of_a_failed_body(server: str) -> None:
    undone = threading.Event()
    overtaken: list[bool] = []

    async def fail() -> None:
        raise ConnectionError

    async def upload() -> None:
        loop = asyncio.get_running_loop()
        jobs = [loop.run_in_executor(pool, lambda: overtaken.append(undone.wait(1))) for _ in "abc"]
        jobs.pop().cancel()
        await asyncio.gather(*jobs, fail())

    @workflow
    async def publish(wf: Workflow, _: None) -> None:
        await wf.step("upload", upload, retry=RetryPolicy(1), undo=lambda _: undone.set())

    with ThreadPoolExecutor(1) as pool:
        async with served(server, publish) as client:
            with pytest.raises(CallError, match="ConnectionError"):
                await publish.ref(client, "r").run()
    assert undone.is_set() and overtaken == [False, False]


async def a_step_keeps_the_resources_of_its_function_after_the_turn(server: str) -> None:
    started, replayed = asyncio.Event(), asyncio.Event()

    @workflow
    async def reading(wf: Workflow, _: None) -> str:
        async def read() -> str:
            started.set()
            await replayed.wait()
            return file.read()

        if started.is_set():
            replayed.set()
        with io.StringIO("text") as file:
            return await wf.step("read", read, retry=RetryPolicy(1))

    async with Host(reading, server=server) as host, Client(server) as client:
        await host.ready()
        run = reading.ref(client, "r")
        await run.start()
        await started.wait()
        connections: Any = host._connections
        for connector in connections._connectors.values():
            connector.sessions[0].finish()
        assert await run.result() == "text"


async def a_worker_that_waits_for_a_queue_ends_without_an_error_in_the_log(
    server: str, caplog: pytest.LogCaptureFixture
) -> None:
    workers: list[weakref.ref[Any]] = []

    @workflow
    async def idle_worker(wf: Workflow, _: None) -> None:
        workers.append(weakref.ref(asyncio.create_task(asyncio.Queue[int]().get())))
        await wf.now("now")

    async with served(server, idle_worker) as client:
        await idle_worker.ref(client, "r").run()
    gc.collect()
    # Closing the coroutine cancels its future. That wakes the task, which then runs its callbacks.
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    gc.collect()
    assert [it() for it in workers] == [None]
    assert "destroyed" not in caplog.text
    assert "never retrieved" not in caplog.text
