"""The text and the tool events of a stream, also when the model makes mistakes."""

import math
from dataclasses import dataclass
from typing import Any

import pytest
from pydantic_ai import CallDeferred, DeferredToolRequests, ModelRetry, Tool
from pydantic_ai.capabilities import Hooks
from pydantic_ai.exceptions import RetryModelRequest

from callboard import CallError, Code, StreamContent, Workflow
from callboard.pydantic_ai import approval, run_agent
from callboard.streamcalls import StreamCalls
from callboard.testing import TestNode
from support import Script, Start, durable, events, final, replies, requested, start_workflow

pytestmark = pytest.mark.anyio


@dataclass
class Trip:
    city: str


def double(n: float) -> str:
    return str(2 * n)


def defer() -> None:
    raise CallDeferred


def results(content: StreamContent) -> dict[str, dict[str, Any]]:
    """Returns the results by id, and checks that each call has exactly one."""
    calls = [one["id"] for one in events(content, "tool_call")]
    found = events(content, "tool_result")
    assert sorted(one["id"] for one in found) == sorted(calls) == sorted(set(calls))
    return {one["id"]: one for one in found}


async def test_a_rejected_answer_leaves_the_text(node: TestNode) -> None:
    script = Script(["Wait.", ("c", "double", {"n": 1})], ["bad", " answer"], ["good answer"])
    agent = durable(script, double)

    @agent.output_validator
    def check(output: str) -> str:
        if "bad" in output:
            raise ModelRetry("no")
        return output

    async def scoped(wf: Workflow) -> str:
        return (await run_agent(wf.scope("s"), agent, "?", stream=replies)).text

    run = await start_workflow(node, scoped)
    assert await run.result() == (await final(run.stream)).text == "Wait.\n\ngood answer"


async def test_a_response_that_a_hook_rejects_leaves_the_text(start: Start) -> None:
    script = Script(["Hi"])
    hooks = Hooks[None]()

    @hooks.on.after_model_request
    async def reject(_: Any, *, request_context: Any, response: Any) -> Any:
        if len(script.calls) == 1:
            raise RetryModelRequest
        return response

    run = await start(durable(script, capabilities=[hooks]))
    assert (await run.result())["text"] == (await final(run.stream)).text == "Hi"
    assert script.calls == [0, 0]


async def test_each_call_gets_one_result(start: Start) -> None:
    script = Script(
        [("a", "double", {"n": "x"}), ("b", "unknown", {}), ("c", "double", {"n": 1})],
        [("c", "guarded", {"n": 2}), ("d", "guarded", {"n": 3})],
        [("c", "final_result", {"city": "Oslo"})],
    )
    guarded = Tool(double, name="guarded", requires_approval=True)
    run = await start(durable(script, double, guarded, output_type=Trip))
    assert await requested(run.stream, 2) == ["c#2", "d"]
    await run.replace_host()
    await run.ref.signal(approval, {"id": "c#2", "approved": True})
    await run.ref.signal(approval, {"id": "d", "approved": False, "reason": "No."})
    found = results(await final(run.stream))
    assert "valid number" in found["a"]["error"] and "unknown" in found["b"]["error"]
    assert (found["c"]["result"], found["c#2"]["result"]) == ("2.0", "4.0")
    assert found["d"]["error"] == "No." and "result" in found["c#3"]


async def test_calls_with_one_id_in_one_response_fail_the_stream(start: Start) -> None:
    script = Script([("a", "double", {"n": 1}), ("a", "double", {"n": 2})], ["Done"])
    assert (await final((await start(durable(script, double))).stream)).error == "AGENT_FAILED"


async def test_a_deferred_call_without_a_handler_fails_the_run(start: Start) -> None:
    run = await start(durable(Script([("c", "defer", {})]), defer))
    with pytest.raises(CallError, match="AGENT_FAILED: the call of tool defer was deferred"):
        await run.result()
    assert (await final(run.stream)).error == "AGENT_FAILED"


async def test_a_deferred_call_can_be_the_output(start: Start) -> None:
    script = Script([("c", "defer", {})])
    run = await start(durable(script, defer, output_type=[str, DeferredToolRequests]))
    assert "no result" in results(await final(run.stream))["c"]["error"]


async def test_arguments_that_are_not_json_are_shown_as_text(start: Start) -> None:
    script = Script([("c", "double", {"n": math.nan})], ["Done"])
    run = await start(durable(script, Tool(double, requires_approval=True)))
    await requested(run.stream)
    await run.ref.signal(approval, {"id": "c", "approved": True})
    assert (await run.result())["approvals"][0]["arguments"] == '{"n": NaN}'
    [call] = events(await final(run.stream), "tool_call")
    assert (call["arguments"], script.calls) == ('{"n": NaN}', [0, 1])


async def test_a_failed_write_does_not_repeat_a_completed_model_call(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = StreamCalls.write

    async def fail_once(self: StreamCalls, stream: Any, argument: bytes) -> bool:
        if b'"tool_call"' in argument and script.calls == [0]:
            raise CallError(Code.INTERNAL, "INTERNAL", "the disk is full")
        return await write(self, stream, argument)

    monkeypatch.setattr(StreamCalls, "write", fail_once)
    script = Script([("c", "double", {"n": 1})], ["Done"])
    run = await start(durable(script, double))
    assert ((await run.result())["text"], script.calls) == ("Done", [0, 1])
