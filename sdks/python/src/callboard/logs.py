"""The SDK's loggers, which escape control characters.

Actor keys, action names and error messages come from callers. Without escaping, a caller could
forge log lines or send escape sequences to the reader's terminal.
"""

import logging
import re
import traceback
from collections.abc import MutableMapping
from typing import TYPE_CHECKING, Any

#: The characters to escape: Unicode line separators, text direction overrides, and all control
#: characters except the tab.
_UNSAFE = re.compile("[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
#: The prefix of each traceback line, so that a line cannot be mistaken for a log record.
_MARGIN = "  | "


if TYPE_CHECKING:
    _Adapter = logging.LoggerAdapter[logging.Logger]
else:
    _Adapter = logging.LoggerAdapter


class FieldsAdapter(_Adapter):
    """Merges a turn's fields into a log record's `extra`. The standard `LoggerAdapter` would
    overwrite `extra` instead.
    """

    def process(
        self, msg: Any, kwargs: MutableMapping[str, Any]
    ) -> tuple[Any, MutableMapping[str, Any]]:
        return msg, {**kwargs, "extra": {**(self.extra or {}), **(kwargs.get("extra") or {})}}


def logger(name: str) -> logging.Logger:
    """Returns the named logger, with a filter that escapes its records for all handlers."""
    instance = logging.getLogger(name)
    instance.addFilter(_escape_record)
    return instance


def escaped(text: str) -> str:
    """Replaces control characters, including line breaks, with escape sequences."""
    return _UNSAFE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def _escape_record(record: logging.LogRecord) -> bool:
    try:
        message = record.getMessage()
    except Exception:
        return True  # let the handler report the bad format, without failing the action
    if _UNSAFE.search(message):
        record.msg, record.args = escaped(message), ()
    if record.exc_info and record.exc_info[1] is not None:
        # Formatters print exc_text if it is set. Error trackers still get exc_info.
        record.exc_text = _traceback(record.exc_info[1])
    return True


def _traceback(error: BaseException) -> str:
    lines: list[str] = []
    for part in traceback.format_exception(error):
        # Stack frames are indented and may span lines. Keep an exception's message on one line.
        text = part.removesuffix("\n")
        lines += text.split("\n") if part.startswith((" ", "\n")) else [text]
    return "\n".join(_MARGIN + escaped(line) for line in lines)
