"""The workflow Script, which tests/workflows/README.md specifies."""

import asyncio
import contextlib
import io
import itertools
import json
import os
import time
import uuid
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from callboard import ActorError, Code, Limit, RetryPolicy, Tool, Workflow, workflow
from writer import tokens, write_values

Fields = dict[str, Any]
DIRECTORY = Path(os.getenv("SCRIPT_DIRECTORY", ""))
#: Each execution needs another id, and a random one would give its run a warning.
PROCESS = uuid.uuid4().hex
EXECUTION_NUMBERS = itertools.count()


@dataclass
class Execution:
    """The state that all branches of one call of the function share."""

    id: str = field(default_factory=lambda: f"{PROCESS}-{next(EXECUTION_NUMBERS)}")
    notes: list[Any] = field(default_factory=list)


EXECUTION: ContextVar[Execution] = ContextVar("execution")


class Declined(ActorError):
    def __init__(self, amount: int) -> None:
        super().__init__(Code.FAILED_PRECONDITION, "DECLINED")
        self.amount = amount


@workflow(name="Script", tool=Tool())
async def script(wf: Workflow, program: list[Fields]) -> list[Any]:
    """Runs a program."""
    EXECUTION.set(Execution())
    return await run(program, "", wf)


async def run(program: list[Fields], prefix: str, wf: Workflow) -> list[Any]:
    return [await perform(instruction, prefix, wf) for instruction in program]


async def perform(it: Fields, prefix: str, wf: Workflow) -> Any:
    name = it.get("name", "")
    path = prefix + name
    notes = EXECUTION.get().notes
    match it["op"]:
        case "step":
            line = {"name": path, "seen": len(notes)}
            arguments = [it["argument"]] if "argument" in it else []
            # A deploy that adds an undo must not change what the step has captured.
            behaviour = {key: value for key, value in it.items() if key != "undo"}
            return await wf.step(
                name,
                partial(body, wf, behaviour, line, "step", None),
                *([notes] if it.get("observe") else arguments),
                undo=partial(body, wf, it["undo"], line, "undo") if "undo" in it else None,
                retry=RetryPolicy(it.get("attempts", 0), it.get("pause_ms", 0) / 1000),
                timeout=it.get("timeout_ms", 0) / 1000,
                limit=limit(**it["limit"]) if "limit" in it else None,
            )
        case "sleep" if "until_ms" in it:
            await wf.sleep_until(name, datetime.fromtimestamp(it["until_ms"] / 1000, UTC))
        case "sleep":
            await wf.sleep(name, it["ms"] / 1000)
        case "now":
            return round((await wf.now(name)).timestamp() * 1000)
        case "signal" if "timeout_ms" in it:
            received = await wf.signal(name, timeout=it["timeout_ms"] / 1000)
            return received.value if received else "timeout"
        case "signal":
            return (await wf.signal(name)).value
        case "sender":
            signal = await wf.signal(name)
            return {"value": signal.value, "sender": signal.sender or ""}
        case "end_stream":
            await wf.end_stream(name, tokens, it["key"], it.get("error"))
        case "call":
            call = partial(wf.ref(it["type"], it["key"]).call, argument=it["argument"])
            undo = (lambda _: call(it["undo"]) if it["undo"] else None) if "undo" in it else None
            return await wf.call(name, call(it["action"]), undo=undo)
        case "tell":
            await wf.tell(name, wf.ref(it["type"], it["key"]).call(it["action"], it["argument"]))
        case "child":
            return await wf.child(name, script, it["do"], id=it.get("id", ""))
        case "all":
            return await asyncio.gather(*(run(one, prefix, wf) for one in it["branches"]))
        case "first":
            return await first([run(one, prefix, wf) for one in it["branches"]])
        case "note":
            noted = await run(it["do"], prefix, wf)
            notes.append([path, noted])
            record(wf, {"name": path, "value": noted}, "note")
            return noted
        case "finally":
            try:
                return await run(it["do"], prefix, wf)
            finally:
                record(wf, {"name": path, "value": None}, "left")
        case "release":
            wf.release(name)
        case "status":
            wf.set_status(it["value"])
        case "catch_own":
            try:
                return await run(it["do"], prefix, wf)
            except Declined as declined:
                return {"declined": declined.amount}
        case "race":
            programs = it["branches"].items()
            branches = {key: partial(run, program, f"{path}/{key}/") for key, program in programs}
            winner, value = await wf.race(name, **branches)
            return {"winner": winner, "value": value}
        case "limit":
            await wf.limit(name, limit(**it["limit"]))
        case "patched":
            return await run(it["new" if await wf.patched(name) else "old"], prefix, wf)
        case "version":
            return await run(it["programs"][os.environ["CALLBOARD_HOST_VERSION"]], prefix, wf)
        case "scope":
            return await run(it["do"], f"{path}/", wf.scope(name))
        case "shielded":
            return await run(it["do"], prefix, wf.shielded())
        case "repeat":
            result = None
            for index in range(it["times"]):
                result = await run(it["do"], f"{path}-{index}/", wf.scope(f"{name}-{index}"))
            return result
        case "catch":
            try:
                return await run(it["do"], prefix, wf)
            except BaseException as error:
                return {"caught": getattr(error, "reason", "OTHER")}
        case "restart":
            await wf.restart(it["do"])
        case "fail":
            raise ActorError(Code.ABORTED, it["reason"])
        case "throw":
            raise RuntimeError("boom")
        case other:
            raise ValueError(f"unknown instruction {other}")


async def first(branches: list[Any]) -> Fields:
    tasks = [asyncio.create_task(branch) for branch in branches]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
    index = min(map(tasks.index, done))
    return {"index": index, "value": tasks[index].result()}


def limit(period_ms: int = 0, **fields: Any) -> Limit:
    return Limit(period=period_ms / 1000, **fields)


async def body(wf: Workflow, it: Fields, line: Fields, event: str, value: Any, *_: Any) -> Any:
    attempt = wf.attempt
    line = line | {"value": value, "attempt": attempt.number, "key": attempt.idempotency_key}
    if event == "step":
        line["checkpoint"] = attempt.checkpoint
    else:
        line["step_key"] = attempt.step_key
    record(wf, line, event)
    if "write" in it:
        await write_values(wf.write_stream(tokens, it["write"]["key"]), it["write"])
    if "checkpoint" in it:
        attempt.heartbeat(it["checkpoint"])
    if it.get("counts") and attempt.number == 1:
        for item in itertools.count(1):
            attempt.heartbeat(item)
            if attempt.aborted.is_set():
                break
            record(wf, line, "counted")
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.01)
    if attempt.number <= it.get("exit", 0):
        os._exit(1)
    if "ms" in it:
        end = time.monotonic() + it["ms"] / 1000
        while time.monotonic() < end:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(end - time.monotonic())
        record(wf, line, "ended" if event == "step" else "undone")
    try:
        while "until" in it and not (DIRECTORY / it["until"]).exists():
            if attempt.aborted.is_set():
                raise asyncio.CancelledError
            await asyncio.sleep(0.01)
    except asyncio.CancelledError:
        record(wf, line, "aborted")
        raise
    if it.get("hang"):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)
        await asyncio.sleep(3600)
    if wf.attempt.number <= it.get("throws", 0):
        raise RuntimeError("boom")
    if "fail" in it:
        raise ActorError(Code.ABORTED, it["fail"])
    if "decline" in it:
        raise Declined(it["decline"])
    if it.get("nested"):
        await wf.sleep("nested", 0.001)
    if it.get("lossy"):
        it["is_changed"] = True
    if "bytes" in it:
        return "x" * it["bytes"]
    return object() if it.get("unencodable") else it.get("value")


def record(wf: Workflow, fields: Fields, event: str) -> None:
    line = fields | {"run": wf.id, "event": event, "execution": EXECUTION.get().id}
    # The function also records notes outside steps, where `open` would give its run a warning.
    with io.FileIO(DIRECTORY / "events", "ab") as events:
        events.write(f"{json.dumps(line)}\n".encode())
