"""The host against a scripted node, over real gRPC."""

import asyncio
import json
import signal
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from callboard import (
    ActorError,
    Client,
    Code,
    Context,
    Host,
    HostError,
    JsonActor,
    ReadContext,
    action,
)
from callboard.protocol.callboard.host.v1.host_pb2 import (
    CancelTurn,
    Drained,
    Draining,
    Limits,
    NodeFrame,
    Registered,
    Topology,
    Welcome,
)
from callboard.protocol.callboard.type.v1.type_pb2 import CallError, NodeAddress
from cart import Cart, Stock
from fake_node import FakeNode, hosted, json_payload
from loop import LOOP
from real_node import POLL


class Gate:
    """Holds actions in their threads until the test opens it."""

    def __init__(self) -> None:
        self.open = opened = threading.Event()
        #: The contexts of the actions that have reached the gate.
        self.reached: asyncio.Queue[Context[list[str]]] = asyncio.Queue()
        reached = self.reached

        def arrive(ctx: Context[list[str]]) -> None:
            ctx.state.append("begun")
            LOOP.call_soon_threadsafe(reached.put_nowait, ctx)

        class Slow(JsonActor[list[str]]):
            @action
            def work(self, ctx: Context[list[str]]) -> int:
                arrive(ctx)
                opened.wait()
                return 1

            @action
            def watch(self, ctx: Context[list[str]], raises: bool) -> None:
                arrive(ctx)
                while not ctx.cancelled and not opened.wait(POLL):
                    pass
                if raises:
                    raise ActorError(Code.CANCELLED, "STOPPED", "nobody waits")

            @action(read_only=True)
            async def show(self, ctx: ReadContext[list[str]]) -> list[str]:
                return ctx.state

        self.actor = Slow


@pytest.fixture
def gate() -> Iterator[Gate]:
    """Provides a gate and always opens it afterwards, because a blocked thread would
    prevent exit.
    """
    made = Gate()
    yield made
    made.open.set()


async def a_type_is_registered_with_its_actions_and_read_only_marks() -> None:
    async with FakeNode() as node, Host(Cart, Stock, server=node.address) as host:
        session = await node.sessions.get()
        register = await session.welcome()
        await host.ready()
        cart = next(one for one in register.types if one.name == "Cart")
        assert [one.name for one in cart.actions if one.read_only] == ["items"]
        assert not register.descriptor_set
        session.end()


async def every_turn_of_a_run_sees_the_state_of_the_previous_turn() -> None:
    async with hosted(Cart) as session:
        pen = b'{"name":"pen","count":6}'
        session.run("Cart", "c", ("put", pen), ("put", pen), ("items", b""))
        first, second, third = [await session.result() for _ in range(3)]
        assert first.state.data == b'{"items":{"pen":6},"opened":0}'
        assert dict(first.tags.values) == {"last": "pen"}
        assert second.error.reason == "TOO_MANY" and second.error.from_actor
        assert third.reply.data == b'{"pen":6}'
        assert not third.HasField("state")


async def all_results_of_one_loop_cycle_share_a_message() -> None:
    async with hosted(Cart) as session:
        before = session.messages
        for number in range(200):
            session.run("Cart", f"c{number}", ("put", b'{"name":"pen"}'))
        for _ in range(200):
            await session.result()
        assert session.messages - before < 20


async def a_cancelled_thread_sees_it_and_the_turn_is_answered_once(gate: Gate) -> None:
    async with hosted(gate.actor) as session:
        [turn] = session.run("Slow", "s", ("watch", b"true"))
        await gate.reached.get()
        await session.heard()
        session.send(NodeFrame(cancel=CancelTurn(turn_id=turn)))
        assert (await session.result()).error.reason == "STOPPED"
        await session.heard()


async def a_cancelled_thread_that_returns_early_commits_nothing(gate: Gate) -> None:
    async with hosted(gate.actor) as session:
        [turn] = session.run("Slow", "s", ("watch", b"false"))
        await gate.reached.get()
        session.send(NodeFrame(cancel=CancelTurn(turn_id=turn)))
        assert (await session.result()).HasField("cancelled")


async def a_turn_past_its_timeout_is_answered_even_if_its_thread_goes_on(gate: Gate) -> None:
    async with hosted(Cart, gate.actor) as session:
        session.run("Slow", "s", ("work", b""), timeout_ms=60)
        session.run("Cart", "d", ("hang", b""), timeout_ms=60)
        answers = [await session.result(), await session.result()]
        assert {one.error.reason for one in answers} == {"DEADLINE_EXCEEDED"}
        gate.open.set()
        session.run("Slow", "s", ("show", b""), state=json_payload('["ink"]'))
        assert (await session.result()).reply.data == b'["ink"]'


async def a_reply_over_the_limit_fails_its_turn() -> None:
    async with hosted(Cart, limits=Limits(payload_bytes_max=16, state_bytes_max=20)) as session:
        state = json_payload('{"items":{"a long name of a thing":1},"opened":0}')
        session.run("Cart", "c", ("items", b""), ("put", b'{"name":"x"}'), state=state)
        assert (await session.result()).error.reason == "PAYLOAD_TOO_LARGE"
        assert (await session.result()).error.reason == "PAYLOAD_TOO_LARGE"
        session.run("Cart", "d", ("put", b'{"name":"pen"}'))
        assert (await session.result()).error.reason == "STATE_TOO_LARGE"


async def a_request_that_would_wait_for_its_own_turn_is_refused() -> None:
    async with FakeNode() as node, Client(node.address) as client:

        class Link(JsonActor[dict[str, Any]]):
            @action
            async def ask(self, ctx: Context[dict[str, Any]], what: str) -> Any:
                if what == "call":
                    return await client.call("Link", ctx.self.key, "ask")
                return await getattr(client.actors, what)("Link", ctx.self.key)

        async with Host(Link, server=node.address):
            session = await node.accept()
            for what in ("delete", "deactivate", "checkpoint", "call"):
                session.run("Link", "l", ("ask", json.dumps(what).encode()))
                error = (await session.result()).error
                assert (error.reason, "Use" in error.message) == ("CALL_CYCLE", True)
            session.end()


async def a_state_that_cannot_be_read_fails_the_turn_and_is_not_replaced() -> None:
    async with hosted(Cart) as session:
        session.run("Cart", "c", ("put", b'{"name":"x"}'), state=json_payload('{"items":7}'))
        result = await session.result()
        assert result.HasField("error") and not result.HasField("state")


async def a_draining_node_gets_its_results_while_a_new_session_opens(gate: Gate) -> None:
    async with FakeNode() as node, Host(gate.actor, server=node.address):
        old = await node.accept()
        old.run("Slow", "s", ("work", b""), timeout_ms=0)
        await gate.reached.get()
        old.send(NodeFrame(draining=Draining(grace_ms=600_000)))
        new = await node.accept()
        gate.open.set()
        assert (await old.result()).reply.data == b"1"
        new.run("Slow", "s", ("show", b""))
        assert (await new.result()).HasField("reply")
        old.end()
        new.end()


async def a_broken_session_is_opened_again_and_its_turns_are_dropped(gate: Gate) -> None:
    async with FakeNode() as node, Host(gate.actor, server=node.address):
        first = await node.accept()
        first.run("Slow", "s", ("work", b""), timeout_ms=0)
        dropped = await gate.reached.get()
        first.end()
        second = await node.accept()
        assert dropped.cancelled
        second.run("Slow", "s", ("show", b""))
        assert (await second.result()).reply.data == b"[]"
        second.end()


async def a_rejected_registration_is_raised_to_code_that_awaits_the_host() -> None:
    async with FakeNode() as node:
        host = Host(Cart, server=node.address)
        async with host:
            session = await node.sessions.get()
            await session.next("hello")
            session.send(NodeFrame(welcome=Welcome(protocol_major=1)))
            await session.next("register")
            error = CallError(code=9, reason="INCOMPATIBLE_TYPE", message="state type changed")
            session.send(NodeFrame(registered=Registered(register_id=1, error=error)))
            with pytest.raises(HostError, match="INCOMPATIBLE_TYPE"):
                await host.ready()


async def a_draining_host_finishes_its_turns_and_half_closes_the_stream(gate: Gate) -> None:
    async with FakeNode() as node:
        host = Host(gate.actor, server=node.address, drain_timeout=120)
        async with host:
            session = await node.accept()
            await host.ready()
            session.run("Slow", "s", ("work", b""), timeout_ms=0)
            await gate.reached.get()
            draining = asyncio.create_task(host.drain())
            assert not (await session.next("drain")).drain.permanent
            session.send(NodeFrame(drained=Drained()))
            await session.heard()
            gate.open.set()
            assert (await session.result()).reply.data == b"1"
            await session.closed()
            session.end()
            await draining


async def a_host_drains_on_a_signal_and_exits_with_zero() -> None:
    program = Path(__file__).with_name("cart_host.py")
    async with FakeNode() as node, node.program(program) as process:
        session = await node.accept()
        process.send_signal(signal.SIGTERM)
        await session.finish_drain()
        assert await process.wait() == 0


def _addresses(*nodes: FakeNode) -> list[NodeAddress]:
    return [NodeAddress(node_id=n, address=one.address) for n, one in enumerate(nodes, 1)]


async def a_host_splits_its_credits_among_all_nodes() -> None:
    async with FakeNode() as one, FakeNode() as two, Host(Cart, server=one.address, credits=90):
        nodes = _addresses(one, two)
        first = await one.sessions.get()
        assert (await first.welcome(node_id=1, nodes=nodes)).types
        second = await two.sessions.get()
        hello = (await second.next("hello")).hello
        assert hello.credits == 45
        second.send(NodeFrame(welcome=Welcome(protocol_major=1, node_id=2)))
        await second.next("register")
        second.send(NodeFrame(registered=Registered(register_id=1)))
        assert (await first.next("credit")).credit.turns == 45
        second.run("Cart", "c", ("put", b'{"name":"pen"}'))
        assert (await second.result()).HasField("reply")
        first.send(NodeFrame(topology=Topology(nodes=nodes[:1], view_version=4)))
        await second.next("drain")
        assert (await first.next("credit")).credit.turns == 90
        second.send(NodeFrame(drained=Drained()))
        await second.closed()
        second.end()
        first.run("Cart", "c", ("put", b'{"name":"pen"}'))
        assert (await first.result()).HasField("reply")
        first.end()


async def a_host_keeps_running_if_only_one_node_rejects_its_types() -> None:
    async with FakeNode() as one, FakeNode() as two, Host(Cart, server=one.address) as host:
        first = await one.accept(node_id=1, nodes=_addresses(one, two))
        await host.ready()
        for _ in range(2):
            second = await two.sessions.get()
            await second.next("hello")
            second.send(NodeFrame(welcome=Welcome(protocol_major=1, node_id=2)))
            await second.next("register")
            error = CallError(code=9, reason="INCOMPATIBLE_TYPE", message="older", retry=1)
            second.send(NodeFrame(registered=Registered(register_id=1, error=error)))
            second.end()
        first.run("Cart", "c", ("put", b'{"name":"pen"}'))
        assert (await first.result()).HasField("reply")
        first.end()


def a_sidecar_host_accepts_only_one_address() -> None:
    with pytest.raises(ValueError, match="sidecar"):
        Host(Cart, server="a:1,b:1", mode="sidecar")
    with pytest.raises(ValueError, match="mode"):
        Host(Cart, mode="alone")  # type: ignore[arg-type]


def a_host_with_no_actors_or_duplicate_names_is_rejected() -> None:
    with pytest.raises(TypeError, match="at least one"):
        Host()
    with pytest.raises(TypeError, match="same actor type name"):
        Host(Cart, Cart)
