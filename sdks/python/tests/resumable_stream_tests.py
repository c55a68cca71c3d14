"""What is particular to resumable streams, tools and call history in Python. tests/workflows has
the common behaviour.
"""

import asyncio
import json
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from callboard import (
    ActorError,
    CallError,
    CallHistory,
    Code,
    Context,
    Host,
    HostError,
    JsonActor,
    QueryDef,
    Retry,
    RetryPolicy,
    StreamType,
    StreamWriter,
    Tool,
    Workflow,
    action,
    workflow,
)
from callboard.protocol.callboard.host.v1.host_pb2 import NodeFrame, Welcome
from callboard.streamwriter import BATCH_BYTES_MAX, QUEUE_BYTES_MAX, REPEATS_MAX
from callboard.testing import TestKit
from fake_node import FakeNode
from real_node import served

poems = StreamType("Poem", retention=timedelta(minutes=5))


class Poet(JsonActor[int], queries={"all": QueryDef("SELECT *", tool=Tool("Lists poets."))}):
    @action(tool=Tool(key="{subject}"))
    async def forgets_to_close(self, ctx: Context[int], key: str) -> None:
        """Writes two lines."""
        first = ctx.write_stream(poems, key)
        await first.write("a")
        await ctx.write_stream(poems, key).write("b")
        await first.write({"rhyme": True})
        await first.write("c")

    @action()
    def in_a_thread(self, ctx: Context[int], key: str) -> bool:
        with ctx.write_stream(poems, key) as out:
            out.write("x")
            out.write("y")
        return out.stopped

    @action()
    async def fails(self, ctx: Context[int], key: str) -> None:
        async with ctx.write_stream(poems, key) as out:
            await out.write("never sent")
            raise ActorError(Code.ABORTED, "NO_MUSE")

    @action()
    async def is_silent(self, ctx: Context[int], key: str) -> None:
        async with ctx.write_stream(poems, key) as out:
            await out.write("...")
            await out.wait_stopped()


class Audited(JsonActor[int], call_history=CallHistory(timedelta(hours=1), payloads=True)):
    pass


@workflow(tool=Tool(name="recite"))
async def recital(wf: Workflow, _: None) -> None:
    """Recites a poem."""

    def verse() -> None:
        with wf.write_stream(poems, wf.id) as out:
            out.write(f"attempt {wf.attempt.number}")
        if wf.attempt.number == 1:
            raise RuntimeError("forgot the words")

    async def title() -> None:
        await wf.write_stream(poems, wf.id).write("Title, ")

    with pytest.raises(RuntimeError, match="only inside the body of a step"):
        wf.write_stream(poems, wf.id)
    await wf.step("title", title)
    await wf.step("verse", verse, retry=RetryPolicy(pause=0.001))
    await wf.end_stream("end", poems, wf.id, error="booed")


def a_tool_without_a_description_gets_the_docstring() -> None:
    definition = Poet.definition.to_proto()
    tools = {one.name: one.tool for one in definition.actions if one.HasField("tool")}
    assert tools == {"forgets_to_close": Tool("Writes two lines.", key="{subject}").to_proto()}
    assert definition.queries[0].tool.description == "Lists poets."
    assert recital.to_proto().workflow.tool == Tool("Recites a poem.", name="recite").to_proto()


@pytest.mark.parametrize("feature", [poems, Audited])
async def an_older_node_is_refused_for_streams_and_call_history(feature: Any) -> None:
    async with FakeNode() as node, Host(Poet, feature, server=node.address) as host:
        session = await node.sessions.get()
        session.send(NodeFrame(welcome=Welcome(protocol_major=1, protocol_minor=3)))
        with pytest.raises(HostError, match=r"streams or call history \((Poem|Audited)\)"):
            await host.ready()


async def a_turn_closes_its_writers_and_keeps_their_parts_apart(server: str) -> None:
    async with served(server, Poet, poems) as client:
        await client.call("Poet", "p", "forgets_to_close", "two")
        content = await poems.ref(client, "two").result()
    assert content.values == ["a", {"rhyme": True}, "c", "b"]
    assert (content.text, content.status) == ("acb", "ended")


async def a_plain_action_writes_from_its_thread(server: str) -> None:
    async with served(server, Poet, poems) as client:
        assert await client.call("Poet", "p", "in_a_thread", "plain") is False
        assert (await poems.ref(client, "plain").result()).text == "xy"
        await poems.ref(client, "early").stop()
        assert await client.call("Poet", "p", "in_a_thread", "early") is True


async def a_silent_writer_learns_of_a_stop(server: str) -> None:
    async with served(server, Poet, poems) as client:
        stream = poems.ref(client, "silent")
        turn = asyncio.create_task(client.call("Poet", "p", "is_silent", "silent"))
        async for content in stream.watch():
            if content.text and content.status == "open":
                await stream.stop()
        await turn
    assert (content.text, content.status) == ("...", "stopped")


async def a_repeated_step_replaces_its_part(server: str) -> None:
    async with served(server, recital, poems) as client:
        stream = poems.ref(client, "recital")
        reader = asyncio.create_task(stream.result())
        await recital.ref(client, "recital").run()
        content = await reader
        assert (content.text, content.error) == ("Title, attempt 2", "booed")
        pages = [page async for page in stream.follow(after=content.position)]
        assert [(page.events, page.status) for page in pages] == [([], "failed")]


async def the_kit_records_streams() -> None:
    kit = TestKit(Poet)
    kit.next_call(fault="before-commit")
    await kit.call("forgets_to_close", "two")
    assert (kit.stream(poems, "two").text, kit.stream(poems, "two").status) == ("acb", "ended")
    with pytest.raises(ActorError, match="NO_MUSE"):
        await kit.call("fails", "failed")
    assert (kit.stream(poems, "failed").values, kit.stream(poems, "failed").status) == ([], "open")
    kit.stop_stream(poems, "stopped")
    assert await kit.call("in_a_thread", "stopped") is True


def writer_to(batches: list[dict[str, Any]], check: Callable[[], None] = lambda: None) -> Any:
    async def send(argument: bytes) -> bool:
        batches.append(json.loads(argument))
        check()
        return False

    return StreamWriter(send, "part", asyncio.get_running_loop())


async def a_fast_writer_waits_and_its_batches_keep_the_size_limit() -> None:
    batches: list[dict[str, Any]] = []
    values = [f"{number:04}" * 250 for number in range(3000)]
    async with writer_to(batches) as out:
        for written, value in enumerate(values):
            sent = sum(len(batch["values"]) for batch in batches)
            assert (written - sent) * len(value) <= QUEUE_BYTES_MAX
            await out.write(value)
        with pytest.raises(CallError, match="PAYLOAD_TOO_LARGE"):
            await out.write("x" * 128 * 1024)
    assert [value for batch in batches for value in batch["values"]] == values
    assert [batch["sequence"] for batch in batches] == list(range(len(batches)))
    sizes = [len(json.dumps(batch["values"], separators=(",", ":"))) for batch in batches]
    assert BATCH_BYTES_MAX - 1100 < max(sizes) <= BATCH_BYTES_MAX


@pytest.mark.parametrize(
    ("reason", "sends"), [("NOT_OWNER", 1 + REPEATS_MAX), ("STREAM_INTERRUPTED", 1)]
)
async def only_a_retryable_write_is_repeated(reason: str, sends: int) -> None:
    batches: list[dict[str, Any]] = []

    def refuse_values() -> None:
        if batches[-1]["values"]:
            raise CallError(Code.UNAVAILABLE, reason, retry=Retry.SAME_ID)

    with pytest.raises(CallError, match=reason):
        async with writer_to(batches, refuse_values) as out:
            await out.write("a")
    assert [batch["sequence"] for batch in batches] == [0] + [1] * sends
