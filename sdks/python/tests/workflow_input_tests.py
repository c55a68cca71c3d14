"""The inputs of children and restarts, skipped clean-ups, and the variables that an undo reads."""

import ast
import asyncio
import contextlib
import functools
from collections import deque
from collections.abc import AsyncIterator
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any
from unittest.mock import Mock
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, PrivateAttr

from callboard import ActorError, CallError, Code, RetryPolicy, Workflow, skippedcleanups, workflow
from callboard.testing import TestNode
from real_node import warnings_of

pytestmark = pytest.mark.usefixtures("node_binary")


@dataclass
class Plan:
    due: datetime


@dataclass
class Window:
    last: deque[int]


@dataclass
class LatePlan(Plan):
    days: int = 1


class Payment(BaseModel):
    cents: int


class CardPayment(Payment):
    pass


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None

    def changes(self) -> dict[str, Any]:
        return self.model_dump(exclude_unset=True)


class Basket(BaseModel):
    _seen: list[int] = PrivateAttr(default_factory=list)

    def add(self, item: int) -> Basket:
        self._seen.append(item)
        return self


@pytest.mark.parametrize(
    ("kind", "value", "loss"),
    [
        (Plan, Plan(datetime(2027, 3, 1, 9, tzinfo=ZoneInfo("Europe/Rome"))), "Europe/Rome"),
        (Plan, Plan(datetime(2027, 3, 1, 9, tzinfo=UTC)), ""),
        (list[Payment], [CardPayment(cents=1)], "the subclass CardPayment"),
        (list[Payment], [Payment(cents=1)], ""),
        (Patch, Patch(name="Ada"), "which fields of Patch are unset"),
        (Patch, Patch(name="Ada", email=None), ""),
        (Basket, Basket().add(1), "the private attributes of Basket"),
        (Basket, Basket(), ""),
        (dict, {"done": {7: True}}, "the type int of a dict's keys"),
        (dict, {"total": Decimal("1.10")}, "the type Decimal, which becomes str"),
        (dict, {"seen": [(1, 2)]}, "the type tuple, which becomes list"),
        (dict, {"seen": {1}}, "the type set, which becomes list"),
        (dict, {"done": {"7": [1.5, None]}}, ""),
        (dict, Payment(cents=1), ""),
        (dict[int, set[Decimal]], {7: {Decimal(1)}}, ""),
        (Window, Window(deque([1], maxlen=2)), "the maxlen of a deque"),
        (Window, Window(deque([1])), ""),
        (Window, {"last": [1]}, ""),
    ],
)
@pytest.mark.parametrize("restarts", [False, True])
async def an_input_that_loses_a_detail_is_reported(
    kind: Any, value: Any, loss: str, restarts: bool
) -> None:
    async def flow(wf: Workflow, given: Any) -> None:
        if given is None:
            await (wf.restart(value) if restarts else wf.child("child", typed, value))

    flow.__annotations__["given"] = kind | None
    typed = workflow(flow)
    async with TestNode(typed) as node:
        run = typed.ref(node.client, "r")
        await run.run()
        warnings = await warnings_of(run)
    assert warnings.startswith("FIELD_NOT_STORED") and loss in warnings if loss else not warnings


@pytest.mark.parametrize(
    ("value", "loss"),
    [
        (Plan(datetime(2027, 3, 1, 9, tzinfo=ZoneInfo("Europe/Rome"))), "Europe/Rome"),
        (LatePlan(datetime(2027, 3, 1, 9, tzinfo=UTC)), "the subclass LatePlan"),
        (Plan(datetime(2027, 3, 1, 9, tzinfo=UTC)), ""),
    ],
)
async def a_result_that_loses_a_detail_is_reported_to_the_parent(value: Plan, loss: str) -> None:
    @workflow
    async def decide(wf: Workflow, _: None) -> Plan:
        return value

    @workflow
    async def parent(wf: Workflow, _: None) -> None:
        await wf.child("child", decide)

    async with TestNode(decide, parent) as node:
        alone = decide.ref(node.client, "alone")
        await alone.run()
        assert not await warnings_of(alone)
        run = parent.ref(node.client, "r")
        await run.run()
        warnings = await warnings_of(run)
    assert warnings.startswith("FIELD_NOT_STORED") and loss in warnings if loss else not warnings


async def a_run_without_an_input_gets_the_default_of_its_function() -> None:
    @workflow
    async def count(wf: Workflow, limit: int = 5) -> int:
        return limit

    async with TestNode(count) as node:
        assert await count.ref(node.client, "default").run() == 5
        assert await count.ref(node.client, "given").run(7) == 7
        with pytest.raises(CallError, match="expected a whole number"):
            await node.client.call("count", "invalid", "run", "seven")


async def the_error_of_a_step_keeps_its_notes() -> None:
    def fail() -> None:
        error = KeyError("row")
        error.add_note("in line 3")
        raise error

    @workflow
    async def load(wf: Workflow, _: None) -> Any:
        try:
            await wf.step("read", fail, retry=RetryPolicy(1))
        except KeyError as error:
            return vars(error)["__notes__"]

    async with TestNode(load, always_replay=True) as node:
        assert await load.ref(node.client, "r").run() == ["in line 3"]


async def an_undo_sees_the_context_variables_of_its_step() -> None:
    tenant: ContextVar[str] = ContextVar("tenant")
    undone = []

    @workflow
    async def provision(wf: Workflow, _: None) -> None:
        for name in ("acme", "globex"):
            tenant.set(name)
            await wf.step(name, tenant.get, undo=lambda it: undone.append((it, tenant.get())))
        raise ActorError(Code.ABORTED, "NO_CAPACITY")

    async with TestNode(provision, always_replay=True) as node:
        with pytest.raises(CallError, match="NO_CAPACITY"):
            await provision.ref(node.client, "r").run()
    assert undone == [("globex", "globex"), ("acme", "acme")]


def _release(seat: str, _: object) -> None:
    pass


async def undo_in_a_loop(wf: Workflow) -> None:
    for seat in "ab":
        await wf.step(seat, str, undo=lambda it: _release(seat, it))  # noqa: B023


async def variable_that_changes_after_the_step(wf: Workflow) -> None:
    seat = "a"
    await wf.step(seat, str, undo=lambda it: _release(seat, it))
    seat = "b"
    raise ActorError(Code.ABORTED, "SOLD_OUT")


async def bound_and_late_variables(wf: Workflow) -> None:
    for seat in "ab":
        await wf.step(seat, str, undo=functools.partial(_release, seat))
    booked = None
    booked = await wf.step("c", str, "c", undo=lambda it: _release(str(booked), it))
    raise ActorError(Code.ABORTED, "SOLD_OUT")


@pytest.mark.parametrize(
    "body", [undo_in_a_loop, variable_that_changes_after_the_step, bound_and_late_variables]
)
async def an_undo_that_reads_a_reassigned_variable_is_reported(body: Any) -> None:
    @workflow
    async def book(wf: Workflow, _: None) -> None:
        await body(wf)

    async with TestNode(book, always_replay=True) as node:
        run = book.ref(node.client, "r")
        await run.start()
        await node.settle()
        assert (await run.status())["status"] in ("completed", "failed")
        warnings = await warnings_of(run)
    expected = "ARGUMENTS_CHANGED: the undo of 'a' reads the variable 'seat'"
    assert not warnings if body is bound_and_late_variables else warnings.startswith(expected)


@contextlib.asynccontextmanager
async def _locked(wf: Workflow) -> AsyncIterator[None]:
    try:
        yield
    finally:
        await wf.shielded().step("unlock", str)


async def restart_inside_try(wf: Workflow) -> None:
    try:
        await wf.restart(1)
    finally:
        await wf.shielded().step("unlock", str)


async def restart_inside_try_star(wf: Workflow) -> None:
    try:
        await wf.restart(1)
    except* KeyError:
        pass
    finally:
        await wf.shielded().step("unlock", str)


async def restart_inside_with(wf: Workflow) -> None:
    async def again() -> None:
        await wf.restart(1)

    async with _locked(wf):
        await again()


async def restart_after_the_cleanup(wf: Workflow) -> None:
    async with _locked(wf):
        await wf.step("work", str)
    listener = asyncio.ensure_future(wf.signal("stop"))
    try:
        await wf.sleep("pause", timedelta(milliseconds=1))
        await wf.restart(1)
    finally:
        listener.cancel()
        await asyncio.gather(listener, return_exceptions=True)


@pytest.mark.parametrize(
    "body",
    [restart_inside_try, restart_inside_try_star, restart_inside_with, restart_after_the_cleanup],
)
async def a_cleanup_that_a_restart_skips_is_reported(body: Any) -> None:
    @workflow
    async def batch(wf: Workflow, number: int) -> None:
        if number == 0:
            await body(wf)

    async with TestNode(batch) as node:
        run = batch.ref(node.client, "r")
        await run.run(0)
        warnings = await warnings_of(run)
    expected = "STEP_NOT_AWAITED: the clean-up of the block at workflow_input_tests.py:"
    assert not warnings if body is restart_after_the_cleanup else warnings.startswith(expected)


@pytest.mark.parametrize("error", [SystemError, RecursionError, MemoryError])
async def a_failure_of_the_parser_does_not_block_a_restart(
    error: type[Exception], monkeypatch: pytest.MonkeyPatch
) -> None:
    @workflow
    async def batch(wf: Workflow, number: int) -> int:
        if number == 0:
            await restart_inside_try(wf)
        return number

    parse = Mock(side_effect=error("AST constructor recursion depth mismatch"))
    skippedcleanups._enclosing_blocks.cache_clear()
    async with TestNode(batch) as node:
        with monkeypatch.context() as patched:
            patched.setattr(ast, "parse", parse)
            assert await batch.ref(node.client, "a").run(0) == 1
        assert parse.called
        # The failure is not cached.
        run = batch.ref(node.client, "b")
        await run.run(0)
        assert (await warnings_of(run)).startswith("STEP_NOT_AWAITED")
