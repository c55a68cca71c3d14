"""Finds what a value loses on its way to or from a child, or through a restart. Any caller can
start a run and read its result, so these are plain JSON, without the details of a step's result.
"""

import functools
import inspect
import sys
from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice, starmap
from typing import Any

from .codec import Codec, JsonCodec
from .unstablefields import differs
from .valuedetails import PLAIN_TYPES, is_model, parts_of, zone_of
from .workflowdef import WorkflowDef

#: These limits bound the work for each input.
_ITEMS_MAX = 100
_MODULES_CACHED_MAX = 256

_Warn = Callable[[str, str], None]


def check_input(workflow: WorkflowDef[Any, Any], value: object, warn: _Warn) -> None:
    """Warns of the first loss of an input."""
    if loss := _find(workflow, workflow.input, value):
        warn("FIELD_NOT_STORED", f"the input of {workflow.name} is sent as JSON, and loses {loss}")


def check_result(workflow: WorkflowDef[Any, Any], value: object, warn: _Warn) -> None:
    """Reports the first loss of a result. The node warns the run's parents."""
    if loss := _find(workflow, workflow.result, value):
        subject = f"the result of the child {workflow.name}"
        warn("RESULT_NOT_STORED", f"{subject} is sent as JSON, and loses {loss}")


def _find(workflow: WorkflowDef[Any, Any], codec: Codec[Any], value: object) -> str | None:
    if type(value) in PLAIN_TYPES or workflow.function is None or not isinstance(codec, JsonCodec):
        return None
    try:
        return _compare(codec, value, _reads_unset(workflow.function.__module__))
    except Exception:  # The sender or the receiver gets the error of a value that does not fit.
        return None


def _compare(codec: JsonCodec[Any], value: object, counts_unset: bool) -> str | None:
    decoded = codec.decode_text(codec.encode(value))
    for part, copy in _pairs(value, decoded):
        if loss := _lost_detail(part, copy, counts_unset):
            return loss
    losses = filter(None, starmap(_lost_type, _pairs(value, decoded)))
    loss = next(losses, None)
    # A declared type can allow the difference, as a `Sequence` does for a tuple.
    return None if loss is None or _is_exact(codec, value) else loss


def _pairs(value: Any, decoded: Any) -> Iterator[tuple[Any, Any]]:
    yield value, decoded
    if _is_record(value) and not _is_record(decoded):
        return  # The receiver expects JSON.
    decoded_parts = parts_of(decoded)
    for key, part in islice(parts_of(value).items(), _ITEMS_MAX):
        if type(part) not in PLAIN_TYPES and key in decoded_parts:
            yield from _pairs(part, decoded_parts[key])


def _lost_detail(value: Any, decoded: Any, counts_unset: bool) -> str | None:
    kind = type(value)
    if (zone := zone_of(value)) not in (None, "UTC", zone_of(decoded)):
        return f"the time zone {zone}, except for its offset; pass the zone's name too"
    if kind is not type(decoded) and _is_record(decoded) and isinstance(value, type(decoded)):
        return f"the subclass {kind.__name__}; declare a union with a field that names the class"
    if isinstance(decoded, deque) and getattr(value, "maxlen", None) not in (None, decoded.maxlen):
        return "the maxlen of a deque; set it again after decoding, or use a list"
    if is_model(value) and kind is type(decoded):
        if any(differs(value, decoded, name) for name in value.__pydantic_private__ or ()):
            return f"the private attributes of {kind.__name__}; use ordinary fields"
        if counts_unset and value.model_fields_set != decoded.model_fields_set:
            return f"which fields of {kind.__name__} are unset; pass a dict of the other fields"
    return None


def _lost_type(value: Any, decoded: Any) -> str | None:
    remedy = "declare that type, for example in a dataclass"
    if type(decoded) not in (str, int, float, list, dict) or _is_record(value):
        return None
    if type(value) is not type(decoded):
        return f"the type {type(value).__name__}, which becomes {type(decoded).__name__}; {remedy}"
    for key in islice(value if isinstance(value, dict) else (), _ITEMS_MAX):
        if key not in decoded and not isinstance(key, str):
            return f"the type {type(key).__name__} of a dict's keys, which become str; {remedy}"
    return None


def _is_exact(codec: JsonCodec[Any], value: object) -> bool:
    try:
        codec.encode_exactly(value)
    except Exception:  # It also runs the serializers of the application.
        return False
    return True


def _is_record(value: object) -> bool:
    return is_model(value) or hasattr(type(value), "__dataclass_fields__")


@functools.lru_cache(_MODULES_CACHED_MAX)
def _reads_unset(module: str) -> bool:
    """Most models have unset fields, and most code cannot tell them from their defaults."""
    try:
        source = inspect.getsource(sys.modules[module])
    except KeyError, OSError, TypeError:
        return False
    return "exclude_unset" in source or "model_fields_set" in source
