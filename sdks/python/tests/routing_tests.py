"""Tests of client routing. The conformance suite covers its behaviour when nodes fail."""

import asyncio

import pytest

from callboard import Client
from callboard.callorder import CallOrder, QueueSlot
from callboard.connectionconfig import ConnectionConfig
from callboard.directstreams import DirectStreams
from callboard.errors import CallError, Code, Retry
from callboard.protocol.callboard.gateway.v1.gateway_pb2 import (
    InvokeRequest,
    InvokeResponse,
    InvokeStreamResponse,
    NodeIdentity,
    RouteNode,
    Routes,
    TypeRoutes,
)
from callboard.protocol.callboard.type.v1.type_pb2 import ActorId
from callboard.retries import retried
from callboard.routetable import Owner, RouteTable
from callboard.transport import connection_lost
from fake_node import FakeNode, json_payload
from loop import LOOP
from real_node import until


def _updated(
    table: RouteTable, nodes: dict[int, str], owners: list[int] | None = None, cluster: str = "c"
) -> RouteTable:
    routes = Routes(nodes=[RouteNode(node_id=one, address=at) for one, at in nodes.items()])
    if owners is not None:
        routes.types.append(TypeRoutes(system="default", type="Cart", owners=owners))
    table.update(routes, NodeIdentity(cluster_id=cluster, node_id=1))
    return table


def _owner(table: RouteTable, key: str = "k", system: str = "") -> int | None:
    owner = table.owner_of(ActorId(system=system, type="Cart", key=key))
    return None if owner is None else owner.node_id


def the_owner_follows_from_the_system_the_type_and_the_hash_of_the_key() -> None:
    nodes = {shard + 2: f"node{shard}:1" for shard in range(101)}
    table = _updated(RouteTable(), nodes, list(nodes))
    keys = ["k", "Cart", "", "Zoë 東京 🎭", "x" * 512]
    assert [_owner(table, key) for key in keys] == [27, 39, 39, 67, 66]
    assert _owner(table, system="default") == 27
    assert _owner(table, system="other") is None


def only_another_node_with_an_address_of_its_own_is_called_directly() -> None:
    nodes = {1: "a:1", 2: "b:1", 3: "", 4: "shared:1", 5: "shared:1"}
    assert [one for one in range(7) if _owner(_updated(RouteTable(), nodes, [one]))] == [2]


def an_update_replaces_the_nodes_and_changes_only_the_types_that_it_names() -> None:
    nodes = {2: "b:1"}
    owner = Owner("c", 2, "b:1")
    table = _updated(RouteTable(), nodes, [2])
    assert table.lists(owner)
    assert not _updated(table, nodes, cluster="other").lists(owner)
    assert not _updated(table, {2: "moved:1"}).lists(owner)
    assert _owner(_updated(table, {})) is None
    assert _owner(_updated(table, nodes)) == 2
    assert _owner(_updated(table, nodes, [])) is None


@pytest.mark.parametrize("fault", ["silence", "stream status", "refused token"])
async def calls_go_to_the_owner_until_it_fails(fault: str) -> None:
    async def forwarded(_: InvokeRequest) -> InvokeResponse:
        return InvokeResponse(payload=json_payload("1"))

    async def owned(request: InvokeRequest) -> InvokeResponse:
        if request.action == "fail":
            if fault == "silence":
                owner.routing = None
            else:
                owner.expired.set()
            await asyncio.Event().wait()
        return InvokeResponse(payload=json_payload("2"))

    async with FakeNode() as primary, FakeNode() as owner, Client(primary.address) as client:
        routes = Routes(
            nodes=[RouteNode(node_id=2, address=owner.address)],
            types=[TypeRoutes(system="default", type="Cart", owners=[2])],
        )
        primary.routing = InvokeStreamResponse(routes=routes, identity=NodeIdentity(node_id=1))
        owner.routing = InvokeStreamResponse(identity=NodeIdentity(node_id=2))
        primary.answer, owner.answer = forwarded, owned
        await until(lambda: client.call("Cart", "k", "get"), lambda node: node == 2)
        if fault == "refused token":
            owner.token = "another"
        assert await client.call("Cart", "k", "fail") == 1


class _RetiredStream:
    def takes_calls(self) -> bool:
        return False

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        raise AssertionError("the stream takes no calls")


@pytest.mark.parametrize("already_woken", [False, True])
async def a_retry_waits_until_a_retired_stream_has_drained(already_woken: bool) -> None:
    order = CallOrder()
    deadline = LOOP.time() + 200
    first, second = (QueueSlot(order, InvokeRequest(request_id=one)) for one in "ab")
    pin = first.pin
    assert pin is not None and await first.wait(deadline) and await second.wait(deadline)
    waiting = asyncio.create_task(second.wait(deadline))
    await asyncio.sleep(0)  # starts the task
    if already_woken:
        second.refused(0)
    pin.acquire(_RetiredStream())
    if not already_woken:
        second.refused(0)
    await asyncio.sleep(0)  # runs the task if it was woken
    assert not waiting.done()
    pin.release()
    first.leave(answered=True)
    assert await waiting


async def a_direct_stream_that_cannot_be_opened_is_no_error_and_is_tried_later() -> None:
    tries: list[None] = []

    def token() -> str:
        tries.append(None)
        raise OSError("no token")

    async with FakeNode() as node:
        streams = DirectStreams(ConnectionConfig(node.address, token=token))
        owner = Owner("c", 2, node.address)
        assert (streams.ready(owner), streams.ready(owner), len(tries)) == (None, None, 1)
        LOOP.skip_a_timeout()
        assert (streams.ready(owner), len(tries)) == (None, 2)


@pytest.mark.parametrize(
    ("variable", "option", "expected"),
    [
        *((text, None, True) for text in ("", "on", "True", "1", "yes")),
        *((text, None, False) for text in (" OFF ", "false", "0", "no")),
        ("off", True, True),
        ("on", False, False),
    ],
)
async def the_option_or_the_variable_turns_routing_off(
    variable: str, option: bool | None, expected: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CALLBOARD_ROUTING", variable)
    async with FakeNode() as node, Client(node.address, routing=option) as client:
        await client.call("Cart", "k", "get")
    assert node.routes_wanted == expected


def an_invalid_variable_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CALLBOARD_ROUTING", "maybe")
    with pytest.raises(ValueError, match=r"CALLBOARD_ROUTING must be .* not 'maybe'"):
        Client()


@pytest.mark.parametrize("lost", [False, True])
async def a_refusal_after_a_lost_attempt_does_not_claim_that_nothing_ran(lost: bool) -> None:
    def full(delay: float) -> CallError:
        code = Code.RESOURCE_EXHAUSTED
        text = "the call was not run"
        return CallError(code, "MAILBOX_FULL", text, retry=Retry.SAFE, retry_after=delay)

    errors = [connection_lost("gone") if lost else full(0), full(0), full(1_000)]

    async def attempt(deadline: float, remaining: float) -> None:
        raise errors.pop(0)

    with pytest.raises(CallError, match="MAILBOX_FULL") as caught:
        await retried(attempt, 200, "r")
    assert caught.value.retry == (Retry.SAME_ID if lost else Retry.SAFE)
    assert ("may have run" in str(caught.value)) == lost
    assert ("was not run" in str(caught.value)) != lost
