"""The order of one client's calls to one actor: the queue by itself, and a client of a real node
with a small mailbox.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from callboard import (
    ActorError,
    CallError,
    Client,
    Code,
    Context,
    JsonActor,
    Settings,
    action,
    callorder,
)
from callboard.callqueue import CallQueue, QueuedCall
from callboard.protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest
from callboard.protocol.callboard.type.v1 import type_pb2
from callboard.streamtransport import StreamTransport
from callboard.transport import UnaryTransport
from fake_node import FakeNode
from real_node import TIMEOUT, served, until


class Scene:
    """A queue with a call for each letter, and its clock."""

    def __init__(self, ids: str) -> None:
        self.now = 0.0
        self.timer: tuple[float, Callable[[], object]] | None = None
        self.sends: list[str] = []
        self.queue = CallQueue(self)
        self.calls = [self.add(one) for one in ids]

    def time(self) -> float:
        return self.now

    def call_later(self, delay: float, callback: Callable[[], object]) -> Scene:
        self.timer = (self.now + delay, callback)
        return self

    def cancel(self) -> None:
        self.timer = None

    def add(self, one: str) -> QueuedCall:
        return self.queue.add(one, lambda after: self.sends.append(f"{one}<{after}".rstrip("<")))

    def sent(self, within: float = 0) -> str:
        """Returns the sends since the last check. "b<a" means that b was sent after a."""
        end = self.now + within
        while self.timer is not None and self.timer[0] <= end:
            self.now, task = self.timer
            task()
        self.now, sends, self.sends = end, self.sends, []
        return " ".join(sends)


def calls_are_pipelined_and_name_the_nearest_unanswered_one() -> None:
    scene = Scene("abc")
    scene.queue.answered(scene.calls[2])
    scene.add("d")
    assert (scene.sent(), scene.timer) == ("a b<a c<b d<b", None)


def calls_are_sent_again_in_order_with_a_growing_window() -> None:
    scene = Scene("abcd")
    scene.sent()
    scene.queue.refused(scene.calls[0], 1)
    for call in scene.calls[1:]:
        scene.queue.out_of_order(call)
    scene.add("e")
    assert (scene.sent(0.75), scene.sent(0.25)) == ("", "a")
    scene.queue.answered(scene.calls[0])
    assert scene.sent() == "b c<b"
    scene.queue.answered(scene.calls[1])
    assert scene.sent() == "d<c e<d"


def a_slow_call_does_not_hold_back_the_calls_behind_it() -> None:
    scene = Scene("abcd")
    scene.sent()
    for call in scene.calls:
        scene.queue.refused(call, 0.001)
    assert scene.sent(0.2) == "a b<a c<b d<c"


def a_call_that_is_out_of_order_waits_for_its_predecessor_and_cannot_spin() -> None:
    scene = Scene("ab")
    sends = 0
    for _ in range(5000):
        if scene.sent(0.001):
            sends += 1
            scene.queue.out_of_order(scene.calls[1])
    assert 5 < sends < 15
    scene.queue.answered(scene.calls[0])
    assert scene.sent() == "b"
    scene.queue.out_of_order(scene.calls[1])
    assert scene.sent() == ""


def calls_cancelled_together_are_not_sent_and_their_successors_proceed() -> None:
    scene = Scene("a")
    scene.queue.refused(scene.calls[0], 5)
    second, third = scene.add("b"), scene.add("c")
    for call in (scene.calls[0], second, second):
        scene.queue.abandoned(call)
    assert scene.sent() == "a c"
    scene.queue.refused(third, 5)
    scene.queue.abandoned(third)
    assert (scene.queue.size, scene.timer) == (0, None)


def a_repeated_idempotency_key_is_no_predecessor() -> None:
    assert Scene("abac").sent() == "a b<a a<b c<b"


async def calls_that_wait_in_the_queue_are_limited_and_end_with_their_client(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(callorder, "QUEUED_CALLS_MAX", 2)
    seen: list[str] = []

    async def refuse(request: InvokeRequest) -> type_pb2.CallError:
        seen.append(request.action)
        pause = 60_000 if request.action == "first" else 0
        retry = 2 if pause else 1
        return type_pb2.CallError(code=8, reason="FULL", retry=retry, retry_after_ms=pause)

    async with FakeNode() as node, Client(node.address, timeout=TIMEOUT) as client:
        node.answer = refuse
        first = asyncio.create_task(client.call("T", "a", "first"))
        for _ in range(2):  # after these round trips, the first call has its refusal
            with pytest.raises(CallError, match="FULL"):
                await client.call("T", "b", "other")
        with pytest.raises(CallError, match=r"DEADLINE_EXCEEDED.*not sent"):
            await client.call("T", "a", "late", timeout=0.01)
        second = asyncio.create_task(client.call("T", "a", "second"))
        with pytest.raises(CallError, match="TOO_MANY_CALLS"):
            await asyncio.create_task(client.call("T", "a", "third"))
    for call in (first, second):
        with pytest.raises(CallError, match="closed"):
            await call
    assert sorted(seen) == ["first", "other", "other"]


class Feed(JsonActor[list[int]]):
    settings = Settings(mailbox_limit=20)
    refusals = 0

    @action
    async def event(self, ctx: Context[list[int]], number: int) -> None:
        ctx.state.append(number)

    @action
    async def take(self, ctx: Context[list[int]]) -> int:
        if not ctx.state:
            Feed.refusals += 1
            raise ActorError(Code.UNAVAILABLE, "EMPTY", try_again=True)
        return len(ctx.state)


@pytest.mark.parametrize(("name", "kind"), [("stream", StreamTransport), ("unary", UnaryTransport)])
async def calls_keep_their_order_when_the_mailbox_is_full(
    server: str, name: Any, kind: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts: list[None] = []
    invoke = kind.invoke

    def counted(*arguments: Any) -> Any:
        attempts.append(None)
        return invoke(*arguments)

    monkeypatch.setattr(kind, "invoke", counted)
    numbers = list(range(400))
    async with served(server, Feed), Client(server, transport=name, timeout=TIMEOUT) as client:

        def call(number: int) -> Any:
            make = client.send if number % 3 else client.call
            return make("Feed", name, "event", number, idempotency_key=f"event-{number}")

        await asyncio.gather(*map(call, sorted(numbers + numbers[::50])))
        stored = await until(
            lambda: client.get_state("Feed", name), lambda found: len(found.state or ()) == 400
        )
    assert stored.state == numbers
    assert 420 < len(attempts) < 6 * len(numbers)


async def a_call_that_its_action_asks_to_retry_lets_later_calls_go_first(server: str) -> None:
    async def refusals() -> int:
        return Feed.refusals

    async with served(server, Feed) as client:
        taking = asyncio.create_task(client.call("Feed", "empty", "take"))
        await until(refusals, lambda count: count > 2)
        await client.call("Feed", "empty", "event", 1, timeout=30)
        assert await taking == 1
