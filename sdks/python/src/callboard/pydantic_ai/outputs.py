"""Runs an output function in a step, and restores its result with the original type."""

import contextlib
import functools
import inspect
import typing
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pydantic_ai.durable_exec import JSON_CODEC, durable_unit_scope
from pydantic_ai.exceptions import ModelRetry, ToolRetryError, UserError
from pydantic_ai.messages import ModelRequestPart
from pydantic_ai.output import NativeOutput, PromptedOutput, TextOutput, ToolOutput

from ..signatures import annotation
from .steps import Json


async def call_output_function(call: Callable[[], Awaitable[object]], output_type: Any) -> Json:
    """Returns the step's result. A request for another answer is a result too."""
    try:
        with durable_unit_scope():
            value = await call()
    except ModelRetry as retry:
        return {"retry": retry.message}
    except ValidationError as error:
        return {"retry": error.json(include_url=False, include_context=False)}
    except ToolRetryError as retry:
        return {"feedback": JSON_CODEC.dump(ModelRequestPart, retry.tool_retry)}
    for name, kind in _result_types(output_type).items():
        # Only a round trip shows which of several output types the value has.
        with contextlib.suppress(Exception):
            adapter = TypeAdapter(kind)
            text = adapter.dump_json(value, by_alias=True, round_trip=True, warnings="error")
            restored = adapter.validate_json(text)
            if type(restored) is type(value) and restored == value:
                return {"type": name, "json": text.decode()}
    raise UserError(
        f"the output function's result of type {type(value).__name__} cannot be stored; "
        "annotate the function with a return type that Pydantic converts to JSON and back"
    )


def restore_output(stored: Json, output_type: Any) -> Any:
    """Returns or raises what the output function did."""
    if "retry" in stored:
        raise ModelRetry(stored["retry"])
    if "feedback" in stored:
        raise ToolRetryError(JSON_CODEC.load(ModelRequestPart, stored["feedback"]))
    kind = _result_types(output_type).get(stored["type"])
    if kind is None:
        raise TypeError(f"the run has stored an output of type {stored['type']}, which is gone")
    return TypeAdapter(kind).validate_json(stored["json"])


def _result_types(output_type: Any) -> dict[str, Any]:
    """Returns the possible types of the output. Their names do not depend on their modules."""
    named: dict[str, Any] = {}
    for kind in (*_walk(output_type), Any):
        name = _name(kind)
        while name in named:
            name += "_"
        named[name] = kind
    return named


def _name(kind: Any) -> str:
    return str(getattr(kind, "__name__", type(kind).__name__))


def _walk(spec: Any) -> Iterator[Any]:
    if isinstance(spec, Sequence) and not isinstance(spec, str):
        for one in spec:
            yield from _walk(one)
    elif isinstance(spec, (NativeOutput, PromptedOutput)):
        yield from _walk(spec.outputs)
    elif isinstance(spec, ToolOutput):
        yield from _walk(spec.output)
    elif isinstance(spec, TextOutput):
        yield from _walk(spec.output_function)
    elif isinstance(spec, functools.partial):
        yield from _walk(spec.func)
    elif inspect.isfunction(spec) or inspect.ismethod(spec):
        with contextlib.suppress(NameError):  # Plain JSON needs no annotation.
            yield from _walk(annotation(spec, "return"))
    elif typing.get_origin(spec) is typing.Union:
        yield from _walk(typing.get_args(spec))
    elif spec is not None:
        yield spec
