"""Preserves the nanoseconds of stored times that a turn has not changed.

Python's time types end at microseconds, but a host in another language may have stored more digits.
"""

import re
from collections.abc import Iterator
from typing import Any

_NANOSECONDS = re.compile(r":\d\d\.\d{6}\d*[1-9]|\.\d{6}\d*[1-9]0*S$")

#: Maps the text that this host writes for a time to the stored text of each of its occurrences.
Spellings = dict[str, list[str]]


def find(seen: Any, stored: Any) -> Spellings:
    """Returns the truncated times in a value or in its lists. Objects have their own spellings."""
    if seen == stored:
        return {}
    spellings: Spellings = {}
    for text, original in _pairs(seen, stored):
        spellings.setdefault(text, []).append(original if _is_truncated(text, original) else text)
    return {text: originals for text, originals in spellings.items() if set(originals) != {text}}


def _is_truncated(text: str, original: str) -> bool:
    """Compares the texts, because a set or a validator may have reordered a list."""
    if not _NANOSECONDS.search(original):
        return False
    if original.endswith("S"):  # Pydantic rounds a duration, and writes it with other units
        return text.endswith("S") and abs(_fraction(text) - _fraction(original)) < 1000
    prefix = original.partition(".")[0]
    return text.startswith(prefix) and 0 < _fraction(original) - _fraction(text) < 1000


def _fraction(text: str) -> int:
    """Returns the fraction of a second in nanoseconds."""
    match = re.search(r"\.(\d{1,9})", text)
    return int(match[1].ljust(9, "0")) if match else 0


def _pairs(seen: Any, stored: Any) -> Iterator[tuple[str, str]]:
    if isinstance(seen, str) and isinstance(stored, str):
        yield seen, stored
    elif isinstance(seen, list) and isinstance(stored, list) and len(seen) == len(stored):
        for pair in zip(seen, stored, strict=True):
            yield from _pairs(*pair)


def restore(plain: Any, spellings: Spellings) -> Any:
    """Replaces the truncated times in an encoded value. Times within one microsecond look equal, so
    they get their digits in the stored order.
    """
    remaining = {text: iter(originals) for text, originals in spellings.items()}

    def restored(item: Any) -> Any:
        if isinstance(item, list):
            return [restored(one) for one in item]
        return next(remaining[item], item) if isinstance(item, str) and item in remaining else item

    return restored(plain) if spellings else plain
