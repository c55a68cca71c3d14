"""Reads the CALLBOARD_* environment variables."""

import os
import re

_PADDING = re.compile(r"^[\s\ufeff]+|[\s\ufeff]+$")


def variable(name: str) -> str | None:
    """Returns the trimmed, unquoted value of a variable, or None if it is unset or blank.

    Env files leave line ends, blanks and quotes in values: `docker --env-file` keeps the quotes,
    and a shell keeps the carriage return and the byte order mark of a Windows file.
    """
    value = _PADDING.sub("", os.environ.get(name, ""))
    for quote in "\"'":
        if value.count(quote) == 2 and value[0] == value[-1] == quote:
            return _PADDING.sub("", value[1:-1]) or None
    return value or None


def whole_number(name: str, least: int, most: int, *, default: int) -> int:
    """Returns the value of a numeric variable. Raises `ValueError` if it is invalid."""
    text = variable(name)
    if text is None:
        return default
    if not re.fullmatch(r"\+?[0-9]{1,9}", text) or not least <= int(text) <= most:
        raise ValueError(f"{name} must be a whole number from {least} to {most}, not {text!r}")
    return int(text)


def on_or_off(name: str, *, default: bool) -> bool:
    """Returns whether a variable turns a feature on. Raises `ValueError` if it is invalid."""
    text = variable(name)
    if text is None:
        return default
    if text.lower() in ("on", "true", "1", "yes"):
        return True
    if text.lower() in ("off", "false", "0", "no"):
        return False
    raise ValueError(f"{name} must be on or off (or true, false, 1, 0, yes or no), not {text!r}")
