"""The steps of model calls and tool calls, and the values that they write to the stream."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from pydantic_ai.exceptions import FallbackExceptionGroup, ModelAPIError
from pydantic_ai.messages import (
    AgentStreamEvent,
    ModelResponse,
    PartDeltaEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
    ToolCallPart,
)

from .. import jsonvalue, logs
from ..streamwriter import VALUE_BYTES_MAX, StreamWriter
from .errors import model_error
from .steps import Json

LOG = logs.logger("callboard.host")

#: JSON needs at most 12 bytes for a character, so a text of this length fits into one value.
_TEXT_LENGTH_MAX = VALUE_BYTES_MAX // 16
_PAYLOAD_FIELDS = ("arguments", "result", "error", "reason")


@dataclass
class _Tokens:
    out: StreamWriter
    written: list[str] = field(default_factory=list)


_TOKENS: ContextVar[_Tokens | None] = ContextVar("callboard_tokens", default=None)


async def write_tokens(events: AsyncIterable[AgentStreamEvent]) -> AsyncIterator[AgentStreamEvent]:
    """Passes events on. Inside the step of a model call, also writes their text to the stream."""
    tokens = _TOKENS.get()
    async for event in events:
        text = _text_of(event)
        while tokens is not None and text and not tokens.out.stopped:
            tokens.written.append(text[:_TEXT_LENGTH_MAX])
            await tokens.out.write(tokens.written[-1])
            text = text[_TEXT_LENGTH_MAX:]
        yield event


async def write_event(out: StreamWriter, event: Json) -> None:
    """Writes an event, without its payloads if it is too large for the stream."""
    if len(jsonvalue.dumps(event)) > VALUE_BYTES_MAX:
        event = {name: value for name, value in event.items() if name not in _PAYLOAD_FIELDS}
        event["truncated"] = True
    await out.write(event)


def describe_call(call: ToolCallPart) -> Json:
    """Returns the fields that identify a tool call in the stream."""
    try:
        arguments: Any = call.args_as_dict()
    except ValueError:  # The agent asks the model to correct them.
        arguments = call.args
    return {"id": call.tool_call_id, "name": call.tool_name, "arguments": arguments}


def response_of(result: Any) -> ModelResponse:
    """Unwraps the result of a model call."""
    response: ModelResponse = getattr(result, "response", result)
    return response


async def call_model(
    out: StreamWriter, call: Callable[[], Awaitable[Any]], dump: Callable[[Any], object]
) -> Json:
    """Calls the model unless the stream is stopped, and aborts the call when it is."""
    async with out:
        if out.stopped:
            return {"stopped": True}
        tokens = _Tokens(out)
        _TOKENS.set(tokens)
        work = asyncio.ensure_future(call())
        stop = asyncio.ensure_future(out.wait_stopped())
        try:
            await asyncio.wait([work, stop], return_when=asyncio.FIRST_COMPLETED)
        finally:
            work.cancel()
            stop.cancel()
            # The step must not end before the provider's connection is closed.
            await asyncio.gather(work, stop, return_exceptions=True)
        if work.cancelled():
            stop.result()
        if out.stopped:
            return {"stopped": True, "text": "".join(tokens.written)}
        try:
            result = work.result()
        except (ModelAPIError, FallbackExceptionGroup) as error:
            # The text of a fallback model would follow the text of this one, not replace it.
            raise model_error(error, is_recoverable=not tokens.written) from error
        for tool_call in response_of(result).tool_calls:
            await write_event(out, {"type": "tool_call", **describe_call(tool_call)})
        return {"value": dump(result)}


async def call_tool(out: StreamWriter, call: Callable[[], Awaitable[Any]], identity: Json) -> Json:
    """Runs a tool unless the stream is stopped. A tool that has begun runs to its end."""
    stored: Json | None = None
    try:
        async with out:
            if out.stopped:
                return {"stopped": True}
            stored = {"value": await call()}
            if (outcome := _outcome_of(stored["value"])) is not None:
                await write_event(out, {"type": "tool_result", **identity, **outcome})
    except Exception as error:
        if stored is None:
            raise
        # Another attempt would run the tool again.
        LOG.warning("the result of tool %s is missing from its stream: %s", identity["name"], error)
    return stored


def _text_of(event: AgentStreamEvent) -> str:
    if isinstance(event, PartStartEvent) and isinstance(event.part, TextPart):
        return event.part.content
    if isinstance(event, PartDeltaEvent) and isinstance(event.delta, TextPartDelta):
        return event.delta.content_delta
    return ""


def _outcome_of(stored: Json) -> Json | None:
    """Reads an encoded `CallToolResult`. A deferred call has no outcome yet."""
    if "result" in stored:
        result = stored["result"]
        # The other fields of a `ToolReturn` are not meant for readers.
        match stored["kind"], result:
            case ("tool_return", {"kind": "tool-return"}) | ("tool_return_with_raw_content", _):
                return {"result": result["return_value"]}
        return {"result": result}
    error = stored.get("message") or stored.get("title")
    return None if error is None else {"error": error}
