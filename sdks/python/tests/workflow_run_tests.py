"""What is particular to workflows in Python. tests/workflows has the common behaviour."""

import asyncio
import gc
import threading
import time
import weakref
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from typing import Any

import pytest
from google.protobuf.duration_pb2 import Duration

from callboard import (
    ActorError,
    CallError,
    Code,
    Context,
    Host,
    HostError,
    JsonActor,
    RetryPolicy,
    Signal,
    Workflow,
    WorkflowDef,
    action,
    workflow,
    workflowdef,
)
from callboard.protocol.callboard.host.v1.host_pb2 import NodeFrame, Welcome
from callboard.testing import TestNode
from fake_node import FakeNode
from real_node import TIMEOUT, served, until

pytestmark = pytest.mark.usefixtures("node_binary")


class Crm:
    def __init__(self) -> None:
        self.accounts: list[str | None] = []

    def create(self, user: dict[str, str]) -> str:
        self.accounts.append(user["name"])
        return user["name"]

    async def delete(self, account: str | None) -> None:
        self.accounts.remove(account)


class Wallet(JsonActor[int]):
    @action()
    async def add(self, ctx: Context[int], amount: int) -> None:
        ctx.state += amount


@dataclass
class Price:
    amount: Decimal


@workflow
async def echo(wf: Workflow, _: None) -> Any:
    return (await wf.signal("go")).value


async def replayed(definition: WorkflowDef[None, Any]) -> Any:
    """Runs a workflow up to the signal `go`, and returns its result from another host."""
    async with TestNode(definition) as node:
        run = definition.ref(node.client, "r")
        await run.start()
        await until(run.status, lambda it: [wait["name"] for wait in it["waiting"]] == ["go"])
        await node.deploy(definition)
        await run.signal("go")
        return await run.result()


async def the_onboarding_example_completes_or_compensates() -> None:
    crm = Crm()

    @workflow
    async def onboard(wf: Workflow, user: dict[str, str]) -> str:
        account = await wf.step("create", lambda: crm.create(user), undo=crm.delete)
        await wf.call("credit", wf.ref("Wallet", account).call("add", 10))
        if await wf.signal("approved", timeout=timedelta(days=7)) is None:
            raise ActorError(Code.ABORTED, "NOT_APPROVED", "Nobody approved the account")
        await wf.sleep("trial", timedelta(days=30))
        return account

    async with TestNode(onboard, Wallet) as node:
        started = time.monotonic()
        ada = onboard.ref(node.client, "ada")
        bob = onboard.ref(node.client, "bob")
        await ada.start({"name": "ada"})
        await bob.start({"name": "bob"})
        await ada.signal("approved")
        await node.advance(timedelta(days=31))
        assert await ada.result() == "ada"
        with pytest.raises(ActorError, match="NOT_APPROVED"):
            await bob.result()
        print(f"both runs took {time.monotonic() - started:.2f} s")
        assert crm.accounts == ["ada"]
        assert (await node.client.get_state(Wallet, "ada")).state == 10


async def a_blocking_body_runs_in_a_thread_and_sees_its_abort(server: str) -> None:
    barrier = threading.Barrier(40, timeout=TIMEOUT)
    aborted = threading.Event()

    @workflow
    async def blocking(wf: Workflow, _: None) -> bool:
        def slow() -> bool:
            if wf.attempt.number == 1 and wf.attempt.aborted.wait(TIMEOUT):
                aborted.set()
                raise InterruptedError
            return aborted.wait(TIMEOUT)

        await asyncio.gather(*(wf.step(f"s{n}", barrier.wait) for n in range(barrier.parties)))
        return await wf.step("slow", slow, timeout=0.3, retry=RetryPolicy(pause=0.001))

    async with served(server, blocking) as client:
        assert await blocking.ref(client, "r").run()


async def a_timer_of_asyncio_blocks_the_run_instead_of_choosing_its_path(server: str) -> None:
    @workflow
    async def impatient(wf: Workflow, _: None) -> str:
        try:
            await asyncio.wait_for(wf.signal("go"), 0.3)
        except TimeoutError:
            return "late"
        return "signalled"

    async with served(server, impatient) as client:
        run = impatient.ref(client, "r")
        with pytest.raises(CallError, match=r"instead of asyncio\.wait_for"):
            await run.run()
        await run.signal("go")
        await until(run.status, lambda it: it["status"] == "completed")
        assert await run.result() == "signalled"


async def a_replay_sees_the_same_finished_and_cancelled_tasks() -> None:
    @workflow
    async def deadline(wf: Workflow, _: None) -> list[bool]:
        work = asyncio.gather(asyncio.gather(wf.step("work", lambda: 1)))
        timer = asyncio.create_task(wf.sleep("deadline", 3600))
        both: list[asyncio.Future[Any]] = [work, timer]
        done, _pending = await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
        timer.cancel()
        await wf.signal("go")
        return [timer in done, timer.cancelled()]

    assert await replayed(deadline) == [False, True]


async def a_deadline_in_the_past_ends_a_wait_at_once(server: str) -> None:
    @workflow
    async def overdue(wf: Workflow, _: None) -> bool:
        await wf.sleep("late", timedelta(seconds=-5))
        return await wf.signal("go", timeout=-1) is None

    async with served(server, overdue) as client:
        assert await overdue.ref(client, "r").run()


async def a_step_with_another_type_cannot_return_none(server: str) -> None:
    @workflow
    async def forgetful(wf: Workflow, _: None) -> None:
        await wf.step("price", lambda: None, returns=Price)

    async with served(server, forgetful) as client:
        with pytest.raises(CallError, match=r"RUN_BLOCKED.*expected an object for Price"):
            await forgetful.ref(client, "r").run()


async def a_task_group_fails_the_run_with_its_first_error(server: str) -> None:
    started = asyncio.Event()
    undone: list[object] = []

    async def slow() -> None:
        started.set()
        await asyncio.Event().wait()

    async def reject() -> None:
        await started.wait()
        raise ActorError(Code.ABORTED, "SOLD_OUT")

    @workflow
    async def grouped(wf: Workflow, _: None) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(wf.step("slow", slow, undo=undone.append))
            group.create_task(wf.step("reject", reject))

    async with served(server, grouped) as client:
        with pytest.raises(ActorError, match="SOLD_OUT"):
            await grouped.ref(client, "r").run()
    assert undone == [None]


async def a_result_keeps_its_declared_type() -> None:
    price = Price(Decimal("0.10"))

    def quote() -> Price:
        return price

    @workflow
    async def typed(wf: Workflow, _: None) -> list[Price]:
        first = await wf.step("annotated", quote)
        second = await wf.step("declared", lambda: asyncio.sleep(0, price), returns=Price)
        await wf.signal("go")
        return [Price(first.amount + second.amount)]

    assert await replayed(typed) == [Price(Decimal("0.20"))]
    assert "amount" in typed.to_proto().workflow.output_json_schema


async def a_workflow_takes_and_returns_messages(server: str) -> None:
    extend = Signal("extend", Duration)

    @workflow(signals=[extend])
    async def lease(wf: Workflow, term: Duration) -> Duration:
        total = term.seconds + (await wf.signal(extend)).value.seconds
        return await wf.step("sum", lambda: Duration(seconds=total), returns=Duration)

    async with served(server, lease) as client:
        run = lease.ref(client, "r")
        await run.start(Duration(seconds=1))
        await run.signal(extend, Duration(seconds=2))
        assert (await run.result()).seconds == 3
        assert (await run.status())["status"] == "completed"


async def a_suspension_leaves_nothing_behind(server: str, caplog: pytest.LogCaptureFixture) -> None:
    alive: weakref.WeakSet[Crm] = weakref.WeakSet()
    unwound = asyncio.Event()

    @workflow
    async def sleepy(wf: Workflow, _: None) -> None:
        crm = Crm()
        alive.add(crm)
        await wf.step("a", lambda: "a", undo=lambda _: crm.accounts.clear())
        race = wf.race("r", a=lambda wf: wf.sleep("a", 3600), b=lambda wf: wf.sleep("b", 3600))
        try:
            await asyncio.gather(race, wf.signal("never"))
        finally:
            unwound.set()

    async with served(server, sleepy) as client:
        run = sleepy.ref(client, "r")
        await run.start()
        await unwound.wait()
        await run.status()
        gc.collect()
        assert not alive
        assert not [task for task in asyncio.all_tasks() if "execution.py" in repr(task)]
        await run.cancel("done")
        with pytest.raises(CallError, match=r"RUN_CANCELLED.*done"):
            await run.result()
    assert not [record for record in caplog.records if record.levelname != "INFO"]


async def a_wait_outlasts_its_requests_and_holds_back_no_signal(
    server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with served(server, echo) as client:
        run = echo.ref(client, "waiting")
        await run.start()
        monkeypatch.setattr(workflowdef, "POLL_SECONDS", 0.1)
        pending = asyncio.create_task(run.result())
        with pytest.raises(CallError, match="DEADLINE_EXCEEDED"):
            await run.result(timeout=1)
        monkeypatch.setattr(workflowdef, "POLL_SECONDS", 2 * TIMEOUT)
        assert list(await asyncio.gather(pending, run.result(), run.signal("go", 1))) == [
            1,
            1,
            None,
        ]


async def an_actor_starts_and_signals_a_run() -> None:
    class Starter(JsonActor[None]):
        @action()
        async def begin(self, ctx: Context[None]) -> None:
            ctx.tell(echo.ref(ctx, "told").start())
            ctx.tell(echo.ref(ctx, "told").signal("go", 2))

    async with TestNode(Starter, echo) as node:
        await node.client.call("Starter", "s", "begin")
        await node.settle()
        assert await echo.ref(node.client, "told").result() == 2


async def a_call_without_a_name_blocks_the_run(server: str) -> None:
    @workflow
    async def direct(wf: Workflow, _: None) -> None:
        await wf.ref("Wallet", "w").call("add", 1)

    async with served(server, direct) as client:
        with pytest.raises(CallError, match=r"RUN_BLOCKED.*wf\.call"):
            await direct.ref(client, "r").run()


async def an_old_node_gets_no_workflows() -> None:
    async with FakeNode() as node:
        serving = asyncio.create_task(Host(echo, server=node.address).serve())
        session = await node.sessions.get()
        session.send(NodeFrame(welcome=Welcome(protocol_major=1, protocol_minor=2)))
        with pytest.raises(HostError, match=r"workflows \(echo\).*upgrade the node"):
            await serving
