"""Tells a handler for a step's own exception class from a handler for any `CallError`.

Both catch the same object, but expect different values in fields such as `code`. An `except` clause
calls no hook of a class, so the only evidence is whether the handler's function names that class.
"""

import dis
import functools
from collections.abc import Collection
from types import CodeType, FrameType

_CACHED_FUNCTIONS_MAX = 256


def is_of_sdk(frame: FrameType) -> bool:
    """Returns whether the frame runs code of this package."""
    return str(frame.f_globals.get("__name__")).startswith(f"{__package__}.")


def names_class(error: BaseException, reader: FrameType, kinds: Collection[type]) -> bool:
    """Returns whether the function that reads the error, or has caught it, names one of `kinds`."""
    frames = [reader, error.__traceback__.tb_frame] if error.__traceback__ else [reader]
    return any(_names_class(frame, kinds) for frame in frames if not is_of_sdk(frame))


def _names_class(frame: FrameType, kinds: Collection[type]) -> bool:
    names = _loaded_names(frame.f_code)
    if any(kind.__name__ in names for kind in kinds):
        return True
    # A variable can hold the class, or a tuple of classes.
    variables = frame.f_locals
    values = [variables.get(name, frame.f_globals.get(name)) for name in names]
    values += [item for value in values if type(value) is tuple for item in value]
    return any(value is kind for value in values for kind in kinds)


@functools.lru_cache(_CACHED_FUNCTIONS_MAX)
def _loaded_names(code: CodeType) -> frozenset[str]:
    """Omits the variables that only nested functions use, such as the body of the step."""
    captured = (one.argval for one in dis.get_instructions(code) if one.opname == "LOAD_DEREF")
    return frozenset([*code.co_names, *code.co_varnames, *captured])
