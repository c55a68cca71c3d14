"""Mistakes in a workflow get a warning, and the correct code that resembles them gets none."""

import asyncio
import contextlib
import functools
import inspect
import re
import types
import uuid
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field, PrivateAttr

from callboard import (
    ActorError,
    CallError,
    Code,
    PayloadError,
    RetryPolicy,
    Signal,
    Workflow,
    workflow,
)
from callboard.testing import TestNode
from real_node import binary


@dataclass
class Cart:
    payments: int = 0

    def pay(self) -> None:
        self.payments += 1

    def quote(self) -> int:
        return 5


SERVICE = Cart()


async def _bug(_: object = None) -> None:
    raise KeyError("secret")


async def losing_queue(wf: Workflow) -> None:
    queue: asyncio.Queue[Any] = asyncio.Queue()
    await wf.race("r", item=lambda _: queue.get(), late=lambda wf: wf.now("now"))
    queue.put_nowait(1)
    await wf.now("later")
    assert queue.qsize() == 1


async def lost_item(wf: Workflow) -> None:
    queue: asyncio.Queue[int] = asyncio.Queue()
    queue.put_nowait(1)
    queue.put_nowait(2)
    await wf.race("r", one=lambda _: queue.get(), other=lambda _: queue.get())


async def outer_handle(wf: Workflow) -> None:
    await wf.race("r", never=lambda _: wf.signal("never"), now=lambda wf: wf.now("now"))


async def shared_task(wf: Workflow) -> None:
    shared = asyncio.create_task(wf.signal("never"))
    await wf.race("r", never=lambda _: shared, now=lambda wf: wf.now("now"))
    await wf.now("later")
    assert not shared.done()


async def unread_bug(wf: Workflow) -> None:
    task = asyncio.create_task(_bug())
    await wf.step("work", int)
    task.cancel()


async def losing_bug(wf: Workflow) -> None:
    async def loser(wf: Workflow) -> None:
        try:
            await wf.signal("never")
        finally:
            await _bug()

    await wf.race("r", loser=loser, now=lambda wf: wf.now("now"))
    await wf.step("work", int)


async def joined_bug(wf: Workflow) -> None:
    await asyncio.gather(_bug(), wf.step("work", int), return_exceptions=True)


async def _refuse() -> None:
    raise ActorError(Code.ABORTED, "SOLD_OUT", "secret")


async def unread_step(wf: Workflow) -> None:
    await asyncio.wait([asyncio.create_task(wf.step("book", _refuse))])


async def unread_actor_error(wf: Workflow) -> None:
    await asyncio.wait([asyncio.create_task(_refuse())])


async def failed_cleanup(wf: Workflow) -> None:
    ended = asyncio.Event()

    async def loser(wf: Workflow) -> None:
        try:
            await wf.signal("never")
        except CallError:
            await wf.shielded().step("book", _refuse)
        finally:
            ended.set()

    await wf.race("r", loser=loser, now=lambda wf: wf.now("now"))
    await ended.wait()


async def collected_errors(wf: Workflow) -> None:
    tasks = [asyncio.create_task(wf.step(name, _refuse)) for name in "abc"]
    await asyncio.wait([*tasks, asyncio.create_task(asyncio.wait_for(tasks[0], None))])
    await wf.sleep("nap", 0.001)
    with pytest.raises(ActorError):
        await tasks[0]
    with pytest.raises(ActorError):
        await asyncio.gather(*tasks[1:])


class Quote(BaseModel):
    cost: int = Field(0, exclude=True)
    _source: str = PrivateAttr("")


def _quote(cost: int, source: str) -> list[Quote]:
    quote = Quote(cost=cost)
    quote._source = source
    return [quote]


async def excluded_field(wf: Workflow) -> None:
    await wf.step("quote", _quote, 150, "")


async def private_field(wf: Workflow) -> None:
    await wf.step("quote", lambda: _quote(0, "secret"))


async def hidden_defaults(wf: Workflow) -> None:
    await wf.step("quote", _quote, 0, "")


async def changed_receiver(wf: Workflow) -> None:
    carts = [Cart()]
    await asyncio.gather(*(wf.step("pay", cart.pay) for cart in carts))


async def changed_through_closure(wf: Workflow) -> None:
    cart = Cart()
    await wf.step("pay", lambda: cart.pay())


async def changed_variable(wf: Workflow) -> None:
    total = 0

    def count() -> None:
        nonlocal total
        total += 1

    await wf.step("count", count)


async def variable_that_changes_before_the_attempt(wf: Workflow) -> None:
    item = "a"
    shipping = asyncio.create_task(wf.step("ship", lambda: item))
    await asyncio.sleep(0)
    item = "b"
    await shipping


async def changed_namespace_among_many(wf: Workflow) -> None:
    orders = [types.SimpleNamespace(paid=False) for _ in range(500)]
    await wf.step("pay", lambda: setattr(orders[-1], "paid", True))


async def changed_slot(wf: Workflow) -> None:
    class Order:
        __slots__ = ("paid",)

    order = Order()
    await wf.step("pay", lambda: setattr(order, "paid", True))


async def changed_through_a_helper(wf: Workflow) -> None:
    sent = []

    def note(item: int) -> None:
        sent.append(item)

    await wf.step("send", lambda: note(1))


async def changed_private_field(wf: Workflow) -> None:
    class Job:
        def work(self) -> None:
            self._is_done = True

    job = Job()
    await wf.step("work", job.work)


async def advanced_iterator(wf: Workflow) -> None:
    rows = iter([1, 2, 3])
    await wf.step("read", lambda: next(rows))


async def captured_random_value(wf: Workflow) -> None:
    order = uuid.uuid4()
    await wf.step("book", lambda: str(order))


async def wrapped_random_value(wf: Workflow) -> None:
    async def execute(name: str, function: Any, *arguments: Any) -> Any:
        return await wf.step(name, lambda: function(*arguments))

    await execute("book", len, {"pages": [Page(text=uuid.uuid4().hex)]})


async def partial_of_a_random_value(wf: Workflow) -> None:
    await wf.step("book", functools.partial(str, object=uuid.uuid4().hex))


async def harmless_closures(wf: Workflow) -> None:
    cart, service = Cart(), SERVICE

    async def quote(name: str) -> None:
        await wf.step(name, lambda: (cart.quote(), wf.attempt.number))
        cart.pay()

    await asyncio.gather(quote("a"), quote("b"), wf.step("pay", lambda: service.pay()))


async def harmless_receivers(wf: Workflow) -> None:
    cart, service = Cart(), SERVICE

    async def quote(name: str) -> None:
        await wf.step(name, cart.quote)
        cart.pay()

    await asyncio.gather(quote("a"), quote("b"), wf.step("pay", service.pay))


async def unfinished_generator(wf: Workflow) -> None:
    async def pages() -> AsyncIterator[int]:
        yield await wf.step("page", int)

    async for _ in pages():
        break
    await wf.step("work", int)


async def step_without_await(wf: Workflow) -> None:
    _ = wf.scope("user").step("mail", int)


async def sleep_without_await(wf: Workflow) -> None:
    _ = wf.sleep(name="trial", duration=60)


async def step_that_is_awaited_later(wf: Workflow) -> None:
    assert inspect.iscoroutinefunction(wf.step)
    later = wf.step("later", int)
    await wf.step("work", int)
    await later


async def unfinished_step(wf: Workflow) -> asyncio.Task[Any]:
    task = asyncio.create_task(wf.step("poll", lambda: asyncio.Event().wait()))
    await wf.step("work", int)
    return task


async def cancelled_steps(wf: Workflow) -> None:
    (await unfinished_step(wf)).cancel()
    asyncio.create_task(wf.step("unstarted", int)).cancel()


class Declined(Exception):
    def __init__(self) -> None:
        super().__init__("no funds")
        self.code, self.reason, self.message = 402, "funds", "no funds"


def _decline() -> None:
    raise Declined


async def handler_for_the_class(wf: Workflow) -> None:
    try:
        await wf.step("pay", _decline, retry=RetryPolicy(1))
    except Declined as error:
        assert (error.code, error.reason, str(error)) == (402, "funds", "no funds")
        assert await wf.step("report", lambda it: it.code, error) == 402


async def handler_for_any_operation(wf: Workflow) -> None:
    try:
        await wf.step("pay", _decline, retry=RetryPolicy(1))
    except CallError as error:
        assert error.code is Code.INTERNAL and error.reason == "ACTION_ERROR"
        assert "Declined: no funds" in error.message and str(error).startswith("ACTION_ERROR")


async def handler_without_a_class(wf: Workflow) -> None:
    step = wf.step("pay", _decline, retry=RetryPolicy(1))
    error: Any = (await asyncio.gather(step, return_exceptions=True))[0]
    assert (error.code.name, error.own_code) == ("INTERNAL", 402)


class Page(BaseModel):
    text: str
    number: int = 0


async def result_without_room_for_details(wf: Workflow) -> None:
    page = Page(text="x" * (2**20 - len(Page(text="").model_dump_json())))
    assert (await wf.step("read", lambda: page, returns=Page)).text == page.text


UNREAD = r"UNREAD_EXCEPTION: .* KeyError at workflow_warning_tests.py:\d+(?!.*secret).*"


async def changed_argument(wf: Workflow) -> None:
    await wf.step("pay", Cart.pay, Cart())


async def harmless_arguments(wf: Workflow) -> None:
    await wf.step("mail", lambda _: None, [{"b", "a"}, Cart()])
    await wf.step("take", lambda rows: rows.pop(), [1, 2])


async def default_for_a_dropped_field(wf: Workflow) -> None:
    def fetch() -> None:
        error = ValueError("more")
        vars(error).update(next_page_token="t")
        raise error

    with pytest.raises(ValueError, match="more") as caught:
        await wf.step("fetch", fetch, retry=RetryPolicy(1))
    assert getattr(caught.value, "next_page_token", None) is None


WARNINGS = {
    changed_argument: "ARGUMENTS_CHANGED: .*'pay' has changed its copy.*",
    harmless_arguments: "",
    default_for_a_dropped_field: "FIELD_NOT_STORED: 'next_page_token'.*",
    losing_queue: "",
    lost_item: "OVERLAPPING_WAITS: .*from a queue.*",
    outer_handle: "OUTER_HANDLE: .*'never'.*",
    shared_task: "",
    unread_bug: UNREAD,
    losing_bug: UNREAD,
    joined_bug: "",
    unread_step: "UNREAD_EXCEPTION(?!.*secret).*'book' has failed with SOLD_OUT.*",
    unread_actor_error: "UNREAD_EXCEPTION: a branch has failed with SOLD_OUT.*",
    failed_cleanup: "UNREAD_EXCEPTION: .*'r/loser/book'.*",
    collected_errors: "",
    changed_receiver: "ARGUMENTS_CHANGED: .*'pay' has changed its Cart.*",
    changed_through_closure: "ARGUMENTS_CHANGED: .*'pay' has changed a captured variable.*",
    changed_variable: "ARGUMENTS_CHANGED: .*'count' has changed a captured variable.*",
    variable_that_changes_before_the_attempt: "ARGUMENTS_CHANGED: .*'ship' reads .*'item'.*",
    changed_namespace_among_many: "ARGUMENTS_CHANGED: .*'pay' has changed a captured variable.*",
    changed_slot: "ARGUMENTS_CHANGED: .*'pay' has changed a captured variable.*",
    changed_through_a_helper: "ARGUMENTS_CHANGED: .*'send' has changed a captured variable.*",
    changed_private_field: "ARGUMENTS_CHANGED: .*'work' has changed its Job.*",
    advanced_iterator: "ARGUMENTS_CHANGED: .*'read' has changed a captured variable.*",
    captured_random_value: 'NATIVE_RANDOM: .*\nARGUMENTS_CHANGED: .*"book" has captured.*',
    wrapped_random_value: 'NATIVE_RANDOM: .*\nARGUMENTS_CHANGED: .*"book" has captured.*',
    partial_of_a_random_value: 'NATIVE_RANDOM: .*\nARGUMENTS_CHANGED: .*"book" has captured.*',
    harmless_closures: "",
    harmless_receivers: "",
    excluded_field: "FIELD_NOT_STORED: .*'quote'.*Quote.cost,.*",
    private_field: "FIELD_NOT_STORED(?!.*secret).*Quote._source,.*",
    hidden_defaults: "",
    unfinished_generator: "",
    step_without_await: "STEP_NOT_AWAITED: .*wf.step.*'mail'.*",
    sleep_without_await: "STEP_NOT_AWAITED: .*wf.sleep.*'trial'.*",
    step_that_is_awaited_later: "",
    unfinished_step: 'STEP_NOT_AWAITED: .*"poll".*',
    cancelled_steps: "",
    result_without_room_for_details: "FIELD_NOT_STORED: .*",
    handler_for_the_class: "",
    handler_for_any_operation: "",
    handler_without_a_class: "AMBIGUOUS_FIELD: .*own_code.*",
}


@pytest.mark.filterwarnings("ignore:coroutine .Workflow.* was never awaited")
@pytest.mark.parametrize("body", WARNINGS)
async def a_run_has_only_the_expected_warning(body: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))

    @workflow
    async def checked(wf: Workflow, _: None) -> None:
        await body(wf)

    async with TestNode(checked, always_replay=True) as node:
        run = checked.ref(node.client, "r")
        await run.run()
        warnings = (await run.status()).get("warnings", [])
    text = "\n".join(f"{one['reason']}: {one['message']}" for one in warnings)
    assert re.fullmatch(WARNINGS[body], text)


@dataclass
class Charge:
    charge_id: str


@dataclass
class RenamedCharge:
    id: str = ""


class AliasedCharge(BaseModel):
    id: str = Field(validation_alias=AliasChoices("id", "charge_id"))


@dataclass
class ExtendedCharge(Charge):
    note: str = ""


@pytest.mark.parametrize("deployed", [Charge, RenamedCharge, AliasedCharge, ExtendedCharge])
async def a_renamed_field_of_a_stored_result_is_reported(
    deployed: type, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))

    def charging(kind: Any) -> Any:
        @workflow
        async def pay(wf: Workflow, _: None) -> None:
            await wf.step("charge", lambda: [Charge("c1")], returns=list[kind])
            await wf.signal("go")

        return pay

    pay = charging(Charge)
    async with TestNode(pay) as node:
        run = pay.ref(node.client, "r")
        await run.start()
        await node.settle()
        await node.deploy(charging(deployed))
        await run.signal("go")
        await run.result()
        warnings = (await run.status()).get("warnings", [])
    found = [(one["reason"], "'charge_id'" in one["message"]) for one in warnings]
    assert found == [("FIELD_NOT_RESTORED", True)] * (deployed is RenamedCharge)


async def a_renamed_field_of_a_childs_result_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))

    @workflow(name="charge")
    async def old(wf: Workflow, _: None) -> Charge:
        return Charge("c1")

    @workflow(name="charge")
    async def renamed(wf: Workflow, _: None) -> RenamedCharge:
        return RenamedCharge()

    @workflow
    async def pay(wf: Workflow, _: None) -> None:
        await wf.child("card", renamed)

    async with TestNode(pay, old) as node:
        run = pay.ref(node.client, "r")
        await run.run()
        [warning] = (await run.status())["warnings"]
    assert warning["reason"] == "FIELD_NOT_RESTORED"
    assert "operation 'card' has the field 'charge_id'" in warning["message"]


async def a_caught_error_of_a_stored_result_blocks_the_run(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))
    fallbacks: list[None] = []

    def charging(kind: Any) -> Any:
        @workflow(signals=[Signal("note", int), Signal("go")])
        async def pay(wf: Workflow, _: None) -> None:
            # This warning has the same reason, and must not suppress the blocking notice.
            with contextlib.suppress(PayloadError):
                await wf.signal("note")
            try:
                await wf.step("charge", lambda: "secret", returns=kind)
            except Exception:
                await wf.step("fallback", lambda: fallbacks.append(None))
            await wf.signal("go")

        return pay

    pay = charging(str)
    async with TestNode(pay) as node:
        run = pay.ref(node.client, "r")
        await run.start()
        await run.signal(Signal("note", str), "text")
        await node.settle()
        [warning] = (await run.status())["warnings"]
        assert warning["reason"] == "VALUE_NOT_RESTORED"
        assert warning["message"].startswith("the signal 'note' does not fit its type")

        await node.deploy(charging(int))
        await run.signal("go")
        with pytest.raises(CallError, match=r"RUN_BLOCKED.*step 'charge' does not fit") as blocked:
            await run.result()
        assert "secret" not in str(blocked.value)
        assert "PayloadError" in caplog.text

        await node.deploy(pay)
        await node.advance(timedelta(minutes=10))
        await run.result()
    assert not fallbacks
