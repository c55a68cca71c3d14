"""The steps of model calls and tool calls, and the values that they write to the stream."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from pydantic_ai.exceptions import FallbackExceptionGroup, ModelAPIError
from pydantic_ai.messages import (
    AgentStreamEvent,
    ModelRequestPart,
    ModelResponse,
    PartDeltaEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
    ToolCallPart,
    ToolReturnPart,
)
from pydantic_core import to_json

from .. import jsonvalue
from ..errors import UnfitError
from ..streamwriter import VALUE_BYTES_MAX, StreamWriter
from .errors import LOG, model_error
from .steps import Json, Steps
from .transcript import Transcript

#: JSON needs at most 12 bytes for a character, so a text of this length fits into one value.
_TEXT_LENGTH_MAX = VALUE_BYTES_MAX // 16
_PAYLOAD_FIELDS = ("arguments", "result", "error", "reason")
_NO_RESULT = "The call has no result in this reply."


@dataclass
class _Tokens:
    out: StreamWriter
    #: Precedes the first token.
    separator: str
    written: list[str] = field(default_factory=list)


_TOKENS: ContextVar[_Tokens | None] = ContextVar("callboard_tokens", default=None)


async def write_tokens(events: AsyncIterable[AgentStreamEvent]) -> AsyncIterator[AgentStreamEvent]:
    """Passes events on. Inside the step of a model call, also writes their text to the stream."""
    tokens = _TOKENS.get()
    async for event in events:
        text = _text_of(event)
        if tokens is not None and text and not tokens.written:
            text = tokens.separator + text
        while tokens is not None and text and not tokens.out.stopped:
            tokens.written.append(text[:_TEXT_LENGTH_MAX])
            await tokens.out.write(tokens.written[-1])
            text = text[_TEXT_LENGTH_MAX:]
        yield event


async def write_event(out: StreamWriter, event: Json) -> None:
    """Writes an event, without its payloads if it is too large for the stream."""
    event = {name: _as_json(value) for name, value in event.items()}
    if len(jsonvalue.dumps(event)) > VALUE_BYTES_MAX:
        event = {name: value for name, value in event.items() if name not in _PAYLOAD_FIELDS}
        event["truncated"] = True
    await out.write(event)


async def publish(steps: Steps, name: str, events: Sequence[Json]) -> None:
    """Writes events in a step of their own. Even without events, it renews the stream's expiry
    and notices a stop.
    """
    stream = steps.stream
    if stream is None or steps.stopped:
        return

    async def write() -> Json:
        async with stream.writer() as out:
            for event in events:
                await write_event(out, event)
        return {"stopped": out.stopped}

    await steps.run_unless_stopped(steps.unique(name), write, {})


async def close_calls(steps: Steps, name: str, parts: Sequence[ModelRequestPart]) -> None:
    """Writes a `tool_result` for each call that no tool step has answered, such as a denied call
    or one with invalid arguments. `parts` are the agent's answers to the calls.
    """
    returns = {part.tool_call_id: part for part in parts if isinstance(part, ToolReturnPart)}
    events = []
    for key, call in steps.transcript.open_calls.items():
        part = returns.get(call.tool_call_id)
        outcome: Json = {"error": _NO_RESULT}
        if part is not None and part.outcome == "success":
            outcome = {"result": part.content}
        elif part is not None:
            error = part.content
            if not isinstance(error, str):
                error = to_json(error, serialize_unknown=True).decode()
            outcome = {"error": error}
        events.append({"type": "tool_result", "id": key, "name": call.tool_name, **outcome})
    steps.transcript.open_calls.clear()
    if events:
        await publish(steps, name, events)


def arguments_of(call: ToolCallPart) -> Any:
    """Returns a call's arguments. They are a text if JSON cannot represent them, as with NaN."""
    arguments = call.args_as_dict()
    return arguments if _is_json(arguments) else _as_json(call.args)


def response_of(result: Any) -> ModelResponse:
    """Unwraps the result of a model call."""
    response: ModelResponse = getattr(result, "response", result)
    return response


async def call_model(
    out: StreamWriter,
    call: Callable[[], Awaitable[Any]],
    dump: Callable[[Any], object],
    transcript: Transcript,
    separator: str,
) -> Json:
    """Calls the model unless the stream is stopped, and aborts the call when it is."""
    stored: Json | None = None
    try:
        async with out:
            if out.stopped:
                return {"stopped": True}
            tokens = _Tokens(out, separator)
            result = await _stream_model(tokens, call)
            if out.stopped:
                return {"stopped": True, "text": "".join(tokens.written)}
            stored = {"value": dump(result)}
            for key, one in transcript.ids_for(response_of(result)).items():
                event = {"id": key, "name": one.tool_name, "arguments": arguments_of(one)}
                await write_event(out, {"type": "tool_call", **event})
    except Exception as error:
        if stored is None:
            raise
        # Another attempt would call the model again.
        LOG.warning("the end of a model's response is missing from its stream: %s", error)
    return stored


async def _stream_model(tokens: _Tokens, call: Callable[[], Awaitable[Any]]) -> Any:
    """Returns the result of the call, or None after a stop."""
    _TOKENS.set(tokens)
    work = asyncio.ensure_future(call())
    stop = asyncio.ensure_future(tokens.out.wait_stopped())
    try:
        await asyncio.wait([work, stop], return_when=asyncio.FIRST_COMPLETED)
    finally:
        work.cancel()
        stop.cancel()
        # The step must not end before the provider's connection is closed.
        await asyncio.gather(work, stop, return_exceptions=True)
    if work.cancelled():
        stop.result()
    if tokens.out.stopped:
        return None
    try:
        return work.result()
    except (ModelAPIError, FallbackExceptionGroup) as error:
        # The text of a fallback model would follow the text of this one, not replace it.
        raise model_error(error, is_recoverable=not tokens.written) from error


async def call_tool(out: StreamWriter, call: Callable[[], Awaitable[Any]], identity: Json) -> Json:
    """Runs a tool unless the stream is stopped. A tool that has begun runs to its end.

    The result's field `closed` tells whether the stream has the call's `tool_result`.
    """
    stored: Json | None = None
    try:
        async with out:
            if out.stopped:
                return {"stopped": True}
            stored = {"value": await call()}
            if (outcome := _outcome_of(stored["value"])) is not None:
                await write_event(out, {"type": "tool_result", **identity, **outcome})
        stored["closed"] = outcome is not None
    except Exception as error:
        if stored is None:
            raise
        # Another attempt would run the tool again.
        LOG.warning("the result of tool %s is missing from its stream: %s", identity["name"], error)
    return stored


def _is_json(value: object) -> bool:
    try:
        jsonvalue.dumps(value)
    except UnfitError:
        return False
    return True


def _as_json(value: object) -> object:
    """Returns the value, or a text in its place if JSON cannot represent it."""
    return value if _is_json(value) else str(value).encode(errors="backslashreplace").decode()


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
