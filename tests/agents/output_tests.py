"""Output functions, which run as steps."""

from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest
from pydantic_ai import ModelRetry, TextOutput

from callboard import CallError, Signal, Workflow
from callboard.pydantic_ai import idempotency_key, run_agent
from callboard.testing import TestNode
from support import Script, Start, durable, final, replies, start_workflow

pytestmark = pytest.mark.anyio


@dataclass
class Draft:
    day: date


@dataclass
class Receipt:
    day: date


@pytest.mark.parametrize("is_text", [False, True])
async def test_a_replay_restores_the_output_and_does_not_run_the_function(
    node: TestNode, is_text: bool
) -> None:
    calls: dict[str, list[str]] = {}

    def send_mail(to: str) -> Draft | Receipt:
        calls.setdefault(to, []).append(idempotency_key())
        if to == "nobody":
            raise ModelRetry("no such user")
        return Receipt(date(2027, 1, 2))

    names = ["nobody", "bob"]
    script = Script(*([to if is_text else ("c", "final_result", {"to": to})] for to in names))
    agent = durable(script, output_type=TextOutput(send_mail) if is_text else send_mail)

    async def send_and_wait(wf: Workflow) -> bool:
        reply = await run_agent(wf, agent, "?", stream=replies)
        await wf.signal("go")
        return reply.result is not None and reply.result.output == Receipt(date(2027, 1, 2))

    run = await start_workflow(node, send_and_wait)
    assert (await final(run.stream)).status == "ended"
    await run.replace_host()
    await run.ref.signal(Signal("go"), None)
    assert await run.result()
    assert ([len(calls[to]) for to in names], script.calls) == ([1, 1], [0, 1])


async def test_an_output_that_cannot_be_restored_fails_the_run(start: Start) -> None:
    calls: list[str] = []

    def send_mail(to: str) -> Any:
        calls.append(to)
        return Receipt(date(2027, 1, 2))

    script = Script([("c", "final_result", {"to": "bob"})])
    run = await start(durable(script, output_type=send_mail))
    with pytest.raises(CallError, match=r"AGENT_FAILED: .* Receipt cannot be stored; annotate"):
        await run.result()
    assert calls == ["bob"]
