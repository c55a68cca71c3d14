"""Exceptions as text, for the operators of a node."""

from __future__ import annotations

import re
import traceback

#: What a node keeps of a stack trace.
TRACE_BYTES_MAX = 8 * 1024
#: Of a chain that is too long for it, the first cause and the last exceptions are shown.
EXCEPTIONS_MAX = 6
CUT = b"[...]\n"

_NEXT_EXCEPTION = re.compile(rb"^(?=The above exception was|During handling of the above)", re.M)
#: Frames are indented, and the message behind them is not.
_FRAMES = re.compile(rb"^Traceback \(most recent call last\):\n(?: .*\n)*", re.M)


def stack_trace(error: BaseException) -> str:
    """The traceback as Python prints it. Where that is more than a node keeps, each exception of
    the chain keeps its innermost frames and the beginning of its message.
    """
    try:
        # No protobuf string holds lone surrogates.
        text = "".join(traceback.format_exception(error)).encode("utf-8", "backslashreplace")
    except Exception:  # attributes of an exception are the user's code; the turn has its answer
        return ""
    if len(text) > TRACE_BYTES_MAX:
        parts = _NEXT_EXCEPTION.split(text)
        parts = parts[:1] + parts[1:][1 - EXCEPTIONS_MAX :]
        text = b"".join(_shortened(part, TRACE_BYTES_MAX // len(parts)) for part in parts)
    return text.decode("utf-8", "ignore")


def _shortened(part: bytes, size: int) -> bytes:
    if len(part) <= size:
        return part
    found = _FRAMES.search(part)
    end = found.end() if found else 0
    frames, message = part[:end], part[end:]
    room = max(size // 2, size - len(frames))
    if len(message) > room:
        message = message[: room - len(CUT)] + CUT
    room = size - len(message)
    if len(frames) > room:
        frames = CUT + frames[len(frames) - room + len(CUT) :].partition(b"\n")[2]
    return frames + message
