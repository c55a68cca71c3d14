"""The steps of an agent's loop: streaming, retries, errors, stop and cancellation."""

import asyncio
import json
from typing import Any

import pytest
from pydantic_ai import Agent, ModelRetry, Tool, ToolReturn, UsageLimits
from pydantic_ai.capabilities import Hooks, ModelFallback
from pydantic_ai.exceptions import (
    ModelAPIError,
    ModelHTTPError,
    ModelQuotaExceededError,
    UnexpectedModelBehavior,
)
from pydantic_ai.models.test import TestModel

from callboard import ActorError, CallError, Code, RetryPolicy, StepOptions
from callboard.pydantic_ai import CallboardDurability, idempotency_key
from callboard.testing import TestNode
from support import PROMPT, TIMEOUT, Script, Start, events, final, finished_steps, journal, until

pytestmark = pytest.mark.anyio

THREE_ATTEMPTS: StepOptions = {"retry": RetryPolicy(attempts=3, pause=0.001)}


def agent_of(script: Script, *tools: Any, **options: Any) -> Agent[None, str]:
    durability = CallboardDurability[None](
        model_step=THREE_ATTEMPTS, tool_step=THREE_ATTEMPTS, **options
    )
    return Agent(script.model, name="a", tools=tools, capabilities=[durability])


class Hang:
    """Code that runs until it is cancelled."""

    def __init__(self) -> None:
        self.aborted = asyncio.Event()

    async def __call__(self) -> None:
        try:
            await asyncio.Future()
        finally:
            self.aborted.set()


class Fail:
    """Code that raises an error in its first calls."""

    def __init__(self, error: Exception, times: int = 1000) -> None:
        self.error = error
        self.times = times

    async def __call__(self) -> None:
        self.times -= 1
        if self.times >= 0:
            raise self.error


async def test_tools_run_in_parallel_and_only_replies_are_stored(
    node: TestNode, start: Start
) -> None:
    both = asyncio.Barrier(2)

    async def weather(city: str) -> ToolReturn[str]:
        await both.wait()
        return ToolReturn(f"sun in {city}", metadata="for the application")

    odd_id = "é/\n" * 200
    calls = [("c1", "weather", {"city": "Oslo"}), (odd_id, "weather", {"city": "Rome"})]
    script = Script(["Let me", " look.", *calls], ["Sunny", "."])
    run = await start(agent_of(script, weather))
    assert (await run.result())["text"] == "Let me look.\n\nSunny."
    content = await final(run.stream)
    assert (content.text, content.status) == ("Let me look.\n\nSunny.", "ended")
    assert events(content, "tool_call") == [
        {"type": "tool_call", "id": key, "name": name, "arguments": arguments}
        for key, name, arguments in calls
    ]
    results = {one["id"]: one["result"] for one in events(content, "tool_result")}
    assert results == {"c1": "sun in Oslo", odd_id: "sun in Rome"}
    steps = await finished_steps(node.client, "Answer", run.id)
    assert len(steps) == 5
    assert {"a/1/model", "a/1/tool:weather:c1", "a/2/model"} < steps.keys()
    assert PROMPT not in json.dumps(await journal(node.client, "Answer", run.id))


async def test_a_retried_model_call_replaces_its_text(start: Start) -> None:
    seen = asyncio.Event()
    script = Script(["One", seen.wait, Fail(ModelHTTPError(503, "m"), times=1), " two"])
    run = await start(agent_of(script))
    await until(run.stream, lambda content: content.text == "One")
    seen.set()
    assert (await final(run.stream)).text == (await run.result())["text"] == "One two"
    assert script.calls == [0, 0]


async def test_a_retried_tool_keeps_its_idempotency_key(start: Start) -> None:
    keys: list[str] = []

    def pay() -> str:
        keys.append(idempotency_key())
        if len(keys) == 1:
            raise OSError("connection lost")
        if len(keys) == 2:
            raise ModelRetry("try another card")
        return "x" * 200_000

    script = Script([("c", "pay", {})], [("c", "pay", {})], ["Paid"])
    run = await start(agent_of(script, pay))
    await run.result()
    assert keys[0] == keys[1] != keys[2]
    assert script.tool_results[-1] == "x" * 200_000
    assert events(await final(run.stream), "tool_result") == [
        {"type": "tool_result", "id": "c", "name": "pay", "error": "try another card"},
        {"type": "tool_result", "id": "c#2", "name": "pay", "truncated": True},
    ]


@pytest.mark.parametrize(
    ("error", "calls"),
    [
        (ModelHTTPError(401, "m", "secret"), 1),
        (ModelHTTPError.for_category(ModelQuotaExceededError, status_code=429, model_name="m"), 1),
        (ModelHTTPError(429, "m"), 3),
    ],
)
async def test_only_a_temporary_error_of_the_provider_is_retried(
    start: Start, error: Exception, calls: int
) -> None:
    script = Script([Fail(error)])
    run = await start(agent_of(script))
    with pytest.raises(CallError, match=r"MODEL_FAILED: .* status 4"):
        await run.result()
    content = await final(run.stream)
    assert (content.status, content.error, len(script.calls)) == ("failed", "MODEL_FAILED", calls)


@pytest.mark.parametrize(
    "error",
    [
        ModelHTTPError(401, "m", {"error": "Incorrect API key sk-SECRET"}),
        ModelAPIError("m", "sk-SECRET"),
        UnexpectedModelBehavior("odd", "sk-SECRET"),
        ValueError("Illegal header value sk-SECRET"),
    ],
)
async def test_only_the_log_has_the_message_of_the_provider(
    node: TestNode, start: Start, error: Exception, caplog: pytest.LogCaptureFixture
) -> None:
    run = await start(agent_of(Script([Fail(error)])))
    with pytest.raises(CallError, match="_FAILED") as raised:
        await run.result()
    stored = await journal(node.client, "Answer", run.id)
    assert "SECRET" not in f"{raised.value} {raised.value.metadata} {stored}"
    assert "sk-SECRET" in caplog.text


async def test_a_retried_run_continues_its_stream(node: TestNode, start: Start) -> None:
    outage = Fail(ModelHTTPError(401, "m"), times=2)
    script = Script(["One", ("c", "noop", {})], [outage, "two"])

    def noop() -> None:
        pass

    run = await start(agent_of(script, noop))
    for _ in range(2):
        with pytest.raises(CallError, match="MODEL_FAILED"):
            await run.result()
        await node.settle()
        assert (await final(run.stream)).status == "failed"
        await node.client.call("Answer", run.id, "retry")
    await run.result()
    await node.settle()
    content = await final(run.stream)
    assert (content.text, content.status, script.calls) == ("One\n\ntwo", "ended", [0, 1, 1, 1])


@pytest.mark.parametrize(("tokens", "status"), [([], "ended"), (["Half"], "failed")])
async def test_a_fallback_model_takes_over_only_before_the_first_token(
    start: Start, tokens: list[str], status: str
) -> None:
    script = Script([*tokens, Fail(ModelHTTPError(404, "m"))])
    durability = CallboardDurability[None](models={"spare": TestModel(custom_output_text="Hi")})
    agent = Agent(script.model, name="a", capabilities=[ModelFallback[None]("spare"), durability])
    content = await final((await start(agent)).stream)
    assert (content.status, "Hi" in content.text) == (status, status == "ended")


async def test_a_usage_limit_fails_the_run(start: Start) -> None:
    def noop() -> None:
        pass

    script = Script([("c", "noop", {})], ["Too late"])
    run = await start(agent_of(script, noop), usage_limits=UsageLimits(request_limit=1))
    with pytest.raises(CallError, match="AGENT_FAILED: UsageLimitExceeded"):
        await run.result()
    assert (await final(run.stream)).error == "AGENT_FAILED"


async def test_an_ended_stream_fails_the_run_before_the_model_is_called(start: Start) -> None:
    script = Script(["Hi"])
    first = await start(agent_of(script))
    await final(first.stream)
    with pytest.raises(CallError, match="STREAM_ENDED"):
        await (await start(agent_of(script), key=first.id)).result()
    assert script.calls == [0]


@pytest.mark.parametrize("reason", ["INVALID_STEP_RESULT", "ACTION_ERROR"])
async def test_a_tool_with_a_huge_result_or_one_attempt_runs_once(
    start: Start, reason: str
) -> None:
    calls: list[str] = []

    def dump() -> str:
        calls.append("dump")
        if reason == "ACTION_ERROR":
            raise OSError("connection lost")
        return "x" * 1024 * 1024

    options = {"retry": RetryPolicy(attempts=1)} if reason == "ACTION_ERROR" else {}
    tool = Tool(dump, metadata={"callboard": options})
    run = await start(agent_of(Script([("c", "dump", {})]), tool))
    assert ((await final(run.stream)).error, calls) == (reason, ["dump"])


async def test_a_failed_tool_lets_a_parallel_one_finish(start: Start) -> None:
    has_failed = asyncio.Event()

    async def broken() -> None:
        has_failed.set()
        raise ActorError(Code.NOT_FOUND, "NO_SUCH_ORDER")

    async def slow() -> str:
        await has_failed.wait()
        await asyncio.sleep(0.5)  # Outlasts the cancellation that the failure causes.
        return "done"

    run = await start(agent_of(Script([("1", "slow", {}), ("2", "broken", {})]), broken, slow))
    with pytest.raises(CallError, match="NO_SUCH_ORDER"):
        await run.result()
    content = await final(run.stream)
    assert [one["result"] for one in events(content, "tool_result")] == ["done"]


async def test_a_stop_aborts_a_silent_model(start: Start) -> None:
    hang = Hang()
    script = Script(["Once", hang])
    run = await start(agent_of(script))
    await until(run.stream, lambda content: content.text)
    await run.stream.stop()
    assert await run.result() == {"text": "Once", "stopped": True, "approvals": []}
    assert (hang.aborted.is_set(), script.calls) == (True, [0])
    assert (await final(run.stream)).status == "stopped"


async def test_a_stop_during_a_tool_prevents_the_next_model_call(start: Start) -> None:
    began = asyncio.Event()
    may_end = asyncio.Event()

    async def work() -> None:
        began.set()
        await may_end.wait()

    script = Script([("c", "work", {})], ["Never"])
    run = await start(agent_of(script, work))
    await asyncio.wait_for(began.wait(), TIMEOUT)
    await run.stream.stop()
    may_end.set()
    assert ((await run.result())["stopped"], script.calls) == (True, [0])


async def test_a_stop_prevents_parallel_tools_that_have_not_begun(start: Start) -> None:
    may_continue = asyncio.Event()
    calls: list[str] = []
    hooks = Hooks[None]()

    @hooks.on.before_tool_execute
    async def hold(_: Any, *, call: Any, tool_def: Any, args: Any) -> Any:
        await may_continue.wait()
        return args

    def work() -> None:
        calls.append("work")

    model = Script([("1", "work", {}), ("2", "work", {})]).model
    run = await start(
        Agent(model, name="a", tools=[work], capabilities=[hooks, CallboardDurability[None]()])
    )
    await until(run.stream, lambda content: len(events(content, "tool_call")) == 2)
    await run.stream.stop()
    may_continue.set()
    assert ((await run.result())["stopped"], calls) == (True, [])


async def test_a_cancellation_aborts_the_model_and_fails_the_stream(start: Start) -> None:
    hang = Hang()
    run = await start(agent_of(Script(["Once", hang])))
    await until(run.stream, lambda content: content.text)
    await run.ref.cancel()
    content = await final(run.stream)
    assert (content.text, content.error, hang.aborted.is_set()) == ("Once", "RUN_CANCELLED", True)


async def test_an_agent_in_a_tool_is_part_of_its_step(node: TestNode, start: Start) -> None:
    expert = Agent(
        TestModel(custom_output_text="42"), name="b", capabilities=[CallboardDurability[None]()]
    )
    kinds: list[str] = []

    async def ask() -> str:
        return (await expert.run("?")).output

    async def handler(_: Any, stream: Any) -> None:
        kinds.extend([event.event_kind async for event in stream])

    script = Script([("c", "ask", {})], ["Done"])
    run = await start(agent_of(script, ask, event_stream_handler=handler))
    assert ((await final(run.stream)).text, script.tool_results) == ("Done", ["42"])
    assert {"part_start", "function_tool_result"} < set(kinds)
    assert all(
        name.startswith("a/") for name in await finished_steps(node.client, "Answer", run.id)
    )
    assert await ask() == "42"
