"""Tests hosts and clients with OpenTelemetry enabled, against a real node."""

import asyncio
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from callboard import ActorError, BlockingClient, Context, JsonActor, Workflow, action, workflow
from callboard.testing import TestKit
from real_node import TIMEOUT, served

TRACEPARENT = f"00-{'1' * 32}-{'2' * 16}-01"
EXPORTER = InMemorySpanExporter()
PROVIDER = TracerProvider()
PROVIDER.add_span_processor(SimpleSpanProcessor(EXPORTER))
TRACER = PROVIDER.get_tracer("the user's")
NOTES: asyncio.Queue[None] = asyncio.Queue()


class Clerk(JsonActor[None]):
    @action()
    async def ask(self, ctx: Context[None]) -> dict[str, str]:
        return dict(ctx.metadata)

    @action()
    async def note(self, ctx: Context[None]) -> None:
        NOTES.put_nowait(None)

    @action()
    async def crash(self, ctx: Context[None]) -> None:
        raise LookupError("out of paper")


class Desk(JsonActor[None]):
    @action()
    async def serve(self, ctx: Context[None]) -> None:
        await asyncio.sleep(0)
        with TRACER.start_as_current_span("inner"):
            await ctx.ref("Clerk", "c").call("ask")
            ctx.broadcast("served", {})
        ctx.tell(ctx.ref("Clerk", "c").call("note"))

    @action()
    def plain(self, ctx: Context[None]) -> None:
        with TRACER.start_as_current_span("inner"):
            ctx.wait(ctx.ref("Clerk", "c").call("ask"))
            ctx.broadcast("served", {})
        with ThreadPoolExecutor() as own:
            own.submit(ctx.tell, ctx.ref("Clerk", "c").call("note")).result()


@pytest.fixture(autouse=True)
def exported() -> None:
    EXPORTER.clear()


@pytest.fixture
def registered(monkeypatch: pytest.MonkeyPatch) -> None:
    """Patches the provider lookup instead of setting the global provider, which can be set only
    once and would affect all other tests.
    """
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: PROVIDER)


def span(name: str) -> Any:
    found: list[ReadableSpan] = [one for one in EXPORTER.get_finished_spans() if one.name == name]
    assert len(found) == 1, name
    return found[0]


@pytest.mark.parametrize("name", ["serve", "plain"])
async def a_trace_covers_the_caller_the_action_its_calls_tells_and_broadcasts(
    server: str, registered: None, name: str
) -> None:
    async with served(server, Desk, Clerk) as client:
        with TRACER.start_as_current_span("outer"):
            await client.call("Desk", "d", name, idempotency_key=name)
        await NOTES.get()
    turn = f"Desk/{name}"
    parents = {turn: "outer", "inner": turn, "Clerk/ask": "inner", "Clerk/note": turn}
    for child, parent in parents.items():
        assert span(child).parent.span_id == span(parent).context.span_id, child
        assert span(child).context.trace_id == span("outer").context.trace_id
    assert span(turn).kind == trace.SpanKind.SERVER
    assert span(turn).attributes == {
        "callboard.system": "default",
        "callboard.actor.type": "Desk",
        "callboard.actor.key": "d",
        "callboard.action": name,
        "callboard.request_id": name,
        "callboard.attempt": 1,
    }

    EXPORTER.clear()
    kit = TestKit(Desk)
    kit.stub("Clerk", {"ask": {}})
    await kit.call(name)
    assert f"{span('inner').context.span_id:016x}" in kit.broadcasts[0].metadata["traceparent"]


async def a_crash_is_recorded_in_a_trace_of_its_own(server: str, registered: None) -> None:
    with TRACER.start_as_current_span("where the host was started"):
        async with served(server, Clerk) as client:
            with trace.use_span(trace.INVALID_SPAN), pytest.raises(ActorError):
                await client.call("Clerk", "c", "crash")
    crash = span("Clerk/crash")
    assert (crash.parent, crash.status.status_code) == (None, trace.StatusCode.ERROR)
    assert crash.attributes["error.type"] == "ACTION_ERROR"
    assert "LookupError: out of paper" in crash.events[0].attributes["exception.stacktrace"]


async def a_blocking_call_carries_the_span_of_its_thread_unless_it_was_given_one(
    server: str, registered: None
) -> None:
    state = trace.TraceState([("shop", "7")])
    remote = trace.NonRecordingSpan(trace.SpanContext(3, 4, True, trace.TraceFlags(1), state))

    def call() -> list[Any]:
        with BlockingClient(server, timeout=TIMEOUT) as blocking, trace.use_span(remote):
            given: list[dict[str, str]] = [{}, {"traceparent": TRACEPARENT}]
            return [blocking.call("Clerk", "c", "ask", metadata=one) for one in given]

    async with served(server, Clerk):
        assert await asyncio.to_thread(call) == [
            {"traceparent": f"00-{3:032x}-{4:016x}-01", "tracestate": "shop=7"},
            {"traceparent": TRACEPARENT},
        ]


async def only_the_users_own_spans_are_made_without_a_global_provider() -> None:
    kit = TestKit(Desk)
    kit.stub("Clerk", {"ask": {}})
    await kit.call("serve", metadata={"traceparent": TRACEPARENT})
    assert [one.name for one in EXPORTER.get_finished_spans()] == ["inner"]
    assert span("inner").parent.span_id == int("2" * 16, 16)
    assert kit.effects[0].metadata == {"traceparent": TRACEPARENT}


@pytest.mark.parametrize("when", ["on_start", "on_end"])
async def a_span_processor_that_raises_does_not_fail_the_turn(
    monkeypatch: pytest.MonkeyPatch, when: str
) -> None:
    provider = TracerProvider()
    processor = SpanProcessor()
    setattr(processor, when, lambda *_, **__: 1 / 0)
    provider.add_span_processor(processor)
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    assert await TestKit(Clerk).call("ask") == {}


def a_program_without_opentelemetry_does_not_import_it() -> None:
    program = """
import asyncio, sys
from callboard import JsonActor, Workflow, action, workflow
from callboard.testing import TestKit

class One(JsonActor[None]):
    @action()
    async def ask(self, ctx):
        ctx.broadcast("asked", {})

asyncio.run(TestKit(One).call("ask"))
assert "opentelemetry" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True)


async def an_attempt_of_a_step_is_a_span_in_the_trace_of_its_run(
    server: str, registered: None
) -> None:
    @workflow
    async def traced(wf: Workflow, _: None) -> None:
        await wf.step("work", lambda: TRACER.start_span("inner").end())

    async with served(server, traced) as client:
        with TRACER.start_as_current_span("outer"):
            await traced.ref(client, "r").run()
    assert span("traced/work").context.trace_id == span("outer").context.trace_id
    assert span("inner").parent.span_id == span("traced/work").context.span_id
