"""Formats stack traces to send to the node."""

import re
import traceback

#: The size at which a node truncates a stack trace.
TRACE_BYTES_MAX = 8 * 1024
#: The number of chained exceptions kept in an oversized trace: the root cause and the last ones.
EXCEPTIONS_MAX = 6
CUT = b"[...]\n"

_NEXT_EXCEPTION = re.compile(rb"^(?=The above exception was|During handling of the above)", re.M)
#: Matches the frames of a traceback, which are indented, unlike the message after them.
_FRAMES = re.compile(rb"^Traceback \(most recent call last\):\n(?: .*\n)*", re.M)


def stack_trace(error: BaseException) -> str:
    """Formats a traceback as Python does. If it is too long for the node, keeps the innermost
    frames and the start of the message of each chained exception.
    """
    try:
        # Protobuf strings cannot contain lone surrogates.
        text = "".join(traceback.format_exception(error)).encode("utf-8", "backslashreplace")
    except Exception:  # formatting runs application code, which must not fail the turn
        return ""
    if len(text) > TRACE_BYTES_MAX:
        parts = _NEXT_EXCEPTION.split(text)
        parts = parts[:1] + parts[1:][1 - EXCEPTIONS_MAX :]
        text = b"".join(_shortened(part, TRACE_BYTES_MAX // len(parts)) for part in parts)
    return text.decode("utf-8", "ignore")


def _shortened(part: bytes, size: int) -> bytes:
    if len(part) <= size:
        return part
    match = _FRAMES.search(part)
    end = match.end() if match else 0
    frames, message = part[:end], part[end:]
    room = max(size // 2, size - len(frames))
    if len(message) > room:
        message = message[: room - len(CUT)] + CUT
    room = size - len(message)
    if len(frames) > room:
        frames = CUT + frames[len(frames) - room + len(CUT) :].partition(b"\n")[2]
    return frames + message
