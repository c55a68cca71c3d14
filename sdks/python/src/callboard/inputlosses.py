"""Finds what an input loses on its way to a child or through a restart. Any caller can start a run,
so an input is plain JSON, without the details that a step's result keeps.
"""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

from .codec import JsonCodec
from .unstablefields import differs
from .valuedetails import is_model, parts_of, zone_of
from .workflowdef import WorkflowDef

#: These limits bound the work for each input.
_ITEMS_MAX = 100
_MODULES_CACHED_MAX = 256
_PLAIN = (type(None), str, int, float, bool)


def check(workflow: WorkflowDef[Any, Any], value: object, warn: Callable[[str, str], None]) -> None:
    """Warns of the first loss."""
    codec = workflow.input
    if type(value) in _PLAIN or workflow.function is None or not isinstance(codec, JsonCodec):
        return
    try:
        decoded = codec.decode_text(codec.encode(value))
    except Exception:  # The sender or the receiver gets this error.
        return
    if loss := next(_losses(value, decoded, _reads_unset(workflow.function.__module__)), None):
        warn("FIELD_NOT_STORED", f"the input of {workflow.name} is sent as JSON, and loses {loss}")


def _losses(value: Any, decoded: Any, counts_unset: bool) -> Iterator[str]:
    kind = type(value)
    if (zone := zone_of(value)) not in (None, "UTC", zone_of(decoded)):
        yield f"the time zone {zone}, except for its offset; pass the zone's name too"
    elif kind is not type(decoded) and _is_record(decoded) and isinstance(value, type(decoded)):
        yield f"the subclass {kind.__name__}; declare a union with a field that names the class"
    elif is_model(value) and kind is type(decoded):
        private = value.__pydantic_private__ or ()
        if any(differs(value, decoded, name) for name in private):
            yield f"the private attributes of {kind.__name__}; use ordinary fields"
        if counts_unset and value.model_fields_set != decoded.model_fields_set:
            yield f"which fields of {kind.__name__} are unset; pass a dict of the other fields"
    decoded_parts = parts_of(decoded)
    for key, part in islice(parts_of(value).items(), _ITEMS_MAX):
        if type(part) not in _PLAIN and key in decoded_parts:
            yield from _losses(part, decoded_parts[key], counts_unset)


def _is_record(value: object) -> bool:
    return is_model(value) or hasattr(type(value), "__dataclass_fields__")


@functools.lru_cache(_MODULES_CACHED_MAX)
def _reads_unset(module: str) -> bool:
    """Most models have unset fields, and most code cannot tell them from their defaults."""
    try:
        source = inspect.getsource(sys.modules[module])
    except (KeyError, OSError, TypeError):
        return False
    return "exclude_unset" in source or "model_fields_set" in source
