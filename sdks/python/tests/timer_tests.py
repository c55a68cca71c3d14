"""Named timers and internal actions: in the test kit, on a real node, and on an older node."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, empty_pb2

from callboard import (
    Actor,
    ActorDef,
    ActorError,
    ActorId,
    CallError,
    Code,
    Context,
    Durability,
    Host,
    HostError,
    JsonActor,
    JsonCodec,
    JsonRef,
    RetryPolicy,
    Settings,
    action,
    proto_action,
)
from callboard.protocol.callboard.host.v1.host_pb2 import NodeFrame, Welcome
from callboard.protocol.callboard.options.v1 import options_pb2
from callboard.testing import START, PendingTimer, TestKit
from fake_node import FakeNode, hosted
from real_node import served, until

HOUR = 3600
Ctx = Context[list[str]]


class Public(JsonActor[list[str]]):
    @action
    async def change(self, ctx: Ctx, changes: list[list[Any]]) -> None:
        """Sets `[name, delay, note]`, and cancels `[name]`."""
        for name, *rest in changes:
            if rest:
                call = ctx.ref(ctx.self.type, ctx.self.key).call("ring", rest[1])
                ctx.set_timer(name, call, delay=rest[0])
            else:
                ctx.cancel_timer(name)


class Alarm(Public):
    @action(internal=True, retry=RetryPolicy(attempts=2))
    async def ring(self, ctx: Ctx, note: str) -> None:
        assert note != "crash"
        ctx.state.append(f"{ctx.timer}:{note}")
        if note == "again":
            await self.change(ctx, [[ctx.timer, 10, "second"]])

    @action
    async def change_and_fail(self, ctx: Ctx, changes: list[list[Any]]) -> None:
        await self.change(ctx, changes)
        raise ActorError(Code.ABORTED, "NO")

    @action
    async def aim(self, ctx: Ctx, at: list[str]) -> None:
        ctx.set_timer("t", ctx.ref("Alarm", at[0]).call(at[1]))

    @action
    async def tell(self, ctx: Ctx) -> None:
        ctx.tell(ctx.ref("Alarm", ctx.self.key).call("ring", "told"))

    @action
    async def remove(self, ctx: Ctx) -> None:
        ctx.delete()

    @action(read_only=True)
    async def timer(self, ctx: Ctx) -> str | None:
        return ctx.timer

    @action(read_only=True)
    async def peek(self, ctx: Ctx) -> None:
        await self.change(ctx, [["t", 1, ""]])


def names(kit: TestKit[Any, Any]) -> list[str]:
    return [timer.name for timer in kit.pending_timers]


async def timers_are_replaced_cancelled_and_discarded_with_their_turn() -> None:
    kit = TestKit(Alarm)
    await kit.call("change", [["a", 50, "old"], ["b", 20, "b"], ["c", 30, "again"], ["unknown"]])
    with pytest.raises(ActorError, match="NO"):
        await kit.call("change_and_fail", [["d", 1, ""], ["c"]])
    assert names(kit) == ["b", "c", "a"]
    assert kit.pending_timers[0] == PendingTimer("b", "ring", "b", START + timedelta(seconds=20))
    await kit.restart()
    await kit.call("change", [["a", 100, "new"], ["b"]])
    await kit.clock.advance(HOUR)
    assert (kit.state, names(kit)) == (["c:again", "c:second", "a:new"], [])
    await kit.call("change", [["a", 1, ""]])
    await kit.call("remove")
    await kit.clock.advance(HOUR)
    assert (kit.state, names(kit), kit.active) == ([], [], False)


async def a_timer_that_is_due_does_not_run_after_an_earlier_call_cancelled_it() -> None:
    kit = TestKit(Alarm)
    await kit.call("change", [["a", 0, ""]])
    await asyncio.gather(kit.call("change", [["a"]]), kit.deliver())
    assert (kit.state, kit.failed) == ([], [])


async def a_timer_whose_action_crashes_is_retried_until_it_runs_out_of_attempts() -> None:
    kit = TestKit(Alarm)
    await kit.call("change", [["a", 1, "crash"]])
    await kit.clock.advance(1)
    assert names(kit) == ["a"]
    await kit.clock.advance(HOUR)
    assert (names(kit), len(kit.failed)) == ([], 1)


class Snapshot(Alarm):
    settings = Settings(durability=Durability.SNAPSHOT)


@pytest.mark.parametrize(
    ("actor", "name", "argument", "cause"),
    [
        (Alarm, "change", [["", 1, ""]], "1 to 128 bytes"),
        (Alarm, "change", [["é" * 65, 1, ""]], "1 to 128 bytes"),
        (Alarm, "change", [["a\n"]], "control characters"),
        (Alarm, "aim", ["other", "ring"], "its own actor, Alarm/test, not Alarm/other"),
        (Alarm, "aim", ["test", "rnig"], "no action rnig"),
        (Alarm, "aim", ["test", "peek"], "its action peek is read-only"),
        (Alarm, "peek", None, "peek is read-only and cannot change timer"),
        (Snapshot, "change", [["a", 1, ""]], "only durable types"),
    ],
)
async def an_invalid_timer_fails_its_turn_and_names_the_cause(
    actor: type[Alarm], name: str, argument: Any, cause: str
) -> None:
    with pytest.raises(CallError, match=cause):
        await TestKit(actor).call(name, argument)


async def the_kit_and_a_node_agree_on_the_limit_of_timers_and_on_internal_actions(
    server: str,
) -> None:
    kit = TestKit(Alarm, "a")
    async with served(server, Alarm) as client:
        for ref in (client.ref("Alarm", "a"), kit.ref):
            await ref.call("change", [[str(number), HOUR, ""] for number in range(1024)])
            with pytest.raises(CallError, match="QUOTA_EXCEEDED"):
                await ref.call("change", [["more", 1, ""]])
            with pytest.raises(CallError, match=r"PERMISSION_DENIED.*internal"):
                await ref.call("ring", "outside")
            assert await ref.call("timer", metadata={"callboard-timer": "forged"}) is None
            await ref.call("tell")
            await ref.call("change", [["more", HOUR, "old"], ["0"]])
            await ref.call("change", [["more", 0.02, "new"]])
        stored = await until(
            lambda: client.get_state("Alarm", "a"), lambda found: len(found.state or ()) == 2
        )
        info = await client.actors.get("Alarm", "a")
        last = info.pending[-1]
        assert (len(info.pending), info.more_pending, last.action) == (100, True, "ring")
        assert last.timer.isdigit() and last.due_at and last.due_at > last.created_at
        assert await client.actors.cancel("Alarm", "a", request_id=last.request_id)
    await kit.clock.advance(1)
    assert sorted(stored.state or ()) == sorted(kit.state) == ["None:told", "more:new"]
    kit.next_call(caller=ActorId("Other", "1"))
    await kit.call("ring", "called")
    assert kit.state[-1] == "None:called"


def the_method_option_of_a_proto_makes_its_action_internal() -> None:
    proto = descriptor_pb2.FileDescriptorProto(name="timer_tests.proto", package="timer_tests")
    proto.dependency.extend([empty_pb2.DESCRIPTOR.name, options_pb2.DESCRIPTOR.name])
    service = proto.service.add(name="Lot")
    empty = ".google.protobuf.Empty"
    for name in ("Close", "Bid"):
        service.method.add(name=name, input_type=empty, output_type=empty)
    options: Any = service.method[0].options
    options.Extensions[options_pb2.DESCRIPTOR.extensions_by_name["action"]].internal = True
    pool: Any = descriptor_pool.Default()
    file = pool.AddSerializedFile(proto.SerializeToString())
    actions = tuple(
        proto_action(name, name.lower(), empty_pb2.Empty, empty_pb2.Empty)
        for name in ("Close", "Bid")
    )

    class Generated(Actor[Any, JsonRef]):
        definition = ActorDef("Lot", JsonCodec(), actions, service="timer_tests.Lot", file=file)

    class Lot(Generated):
        pass

    assert [one.internal for one in Lot.definition.to_proto().actions] == [True, False]


async def a_node_of_protocol_1_0_gets_no_timers_and_no_internal_actions() -> None:
    async with hosted(Public) as session:
        session.run("Public", "a", ("change", b'[["a"]]'))
        result = await session.result()
        assert (result.error.reason, result.HasField("workflow")) == ("PROTOCOL_VERSION", False)
    async with FakeNode() as node:
        serving = asyncio.create_task(Host(Alarm, server=node.address).serve())
        (await node.sessions.get()).send(NodeFrame(welcome=Welcome(protocol_major=1)))
        with pytest.raises(HostError, match=r"Alarm\.ring.*upgrade the node"):
            await serving
