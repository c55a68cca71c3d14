"""Formats and parses times and durations as ISO 8601, compatibly with the other SDKs."""

from __future__ import annotations

import re
from datetime import datetime, time, timedelta, timezone

_FRACTION = re.compile(r"\.(\d+)")
_DURATION = re.compile(
    r"([+-])?P(?:([+-]?\d+)D)?(?:T(?:([+-]?\d+)H)?(?:([+-]?\d+)M)?(?:([+-]?\d+)(?:\.(\d{1,9}))?S)?)?"
)


def format_datetime(value: datetime) -> str:
    """Formats a datetime as Java and JavaScript do: Z for UTC, and 0, 3 or 6 fraction digits."""
    text = value.isoformat(timespec="auto" if value.microsecond % 1000 else _timespec(value))
    return text[:-6] + "Z" if text.endswith("+00:00") else text


def _timespec(value: datetime) -> str:
    return "milliseconds" if value.microsecond else "seconds"


def parse_datetime(text: str) -> datetime:
    """Parses a datetime. Digits beyond microseconds are dropped."""
    return datetime.fromisoformat(_micros(text))


def same_instant(one: object, other: object) -> bool:
    """Returns whether two aware datetimes are the same instant. `==` returns False across time
    zones during the repeated hour at the end of daylight saving time.
    """
    if not isinstance(one, datetime) or not isinstance(other, datetime):
        return False
    if one.utcoffset() is None or other.utcoffset() is None:
        return False
    return one.astimezone(timezone.utc) == other.astimezone(timezone.utc)


def parse_time(text: str) -> time:
    """Parses a time of day. Digits beyond microseconds are dropped."""
    return time.fromisoformat(_micros(text))


def _micros(text: str) -> str:
    # Python before 3.11 does not accept Z, and accepts only 3 or 6 fraction digits.
    text = text[:-1] + "+00:00" if text.endswith("Z") else text
    return _FRACTION.sub(lambda found: "." + found[1][:6].ljust(6, "0"), text)


def format_duration(value: timedelta) -> str:
    """Formats a duration as Java does: `PT1H30M`."""
    micros = value // timedelta(microseconds=1)
    if not micros:
        return "PT0S"
    seconds, fraction = divmod(abs(micros), 1_000_000)
    minutes, seconds = divmod(seconds, 60)
    hours, minutes = divmod(minutes, 60)
    text = "PT" if micros > 0 else "-PT"
    text += f"{hours}H" if hours else ""
    text += f"{minutes}M" if minutes else ""
    if seconds or fraction:
        text += f"{seconds}." + f"{fraction:06}".rstrip("0") if fraction else str(seconds)
        text += "S"
    return text


def parse_duration(value: object) -> timedelta:
    """Parses an ISO 8601 duration, or a number of seconds as older SDK versions stored it."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return timedelta(seconds=value)
    found = _DURATION.fullmatch(value) if isinstance(value, str) else None
    if found is None or not any(found.groups()[1:]):
        raise ValueError("use ISO 8601, such as PT1H30M")
    sign, days, hours, minutes, seconds, fraction = found.groups()
    micros = int((fraction or "").ljust(6, "0")[:6])
    if seconds and seconds.startswith("-"):
        micros = -micros
    whole = timedelta(
        days=int(days or 0),
        hours=int(hours or 0),
        minutes=int(minutes or 0),
        seconds=int(seconds or 0),
        microseconds=micros,
    )
    return -whole if sign == "-" else whole
