"""Formats and parses times and durations as ISO 8601, compatibly with the other SDKs."""

import re
from datetime import UTC, datetime, time, timedelta, timezone

_BEYOND_MICROSECONDS = re.compile(r"\.\d{6}(\d*[1-9])")
_DURATION = re.compile(
    r"([+-])?P(?:([+-]?\d+)W)?(?:([+-]?\d+)D)?"
    r"(?:T(?:([+-]?\d+)H)?(?:([+-]?\d+)M)?(?:([+-]?\d+)(?:\.(\d{1,9}))?S)?)?"
)


class _ZoneName(str):
    """The name of a parsed datetime's time zone, which also holds the digits beyond microseconds.

    A datetime has no room for them, and libraries such as sqlite3 reject subclasses of datetime.
    Time zones compare equal regardless of their names.
    """

    #: The datetime to which the digits belong. One that is derived from it shares its time zone.
    owner: datetime
    digits: str


def format_datetime(value: datetime) -> str:
    """Formats a datetime as Java and JavaScript do: Z for UTC, and 0, 3 or 6 fraction digits. A
    parsed datetime keeps any further digits.
    """
    name = value.tzname() if type(value.tzinfo) is timezone else None
    if isinstance(name, _ZoneName) and name.owner == value:
        whole, _, rest = value.isoformat(timespec="microseconds").partition(".")
        text = f"{whole}.{rest[:6]}{name.digits}{rest[6:]}"
    else:
        text = value.isoformat(timespec="auto" if value.microsecond % 1000 else _timespec(value))
    return text[:-6] + "Z" if text.endswith("+00:00") else text


def _timespec(value: datetime) -> str:
    return "milliseconds" if value.microsecond else "seconds"


def parse_datetime(text: str) -> datetime:
    """Parses a datetime. Digits beyond microseconds are kept only if it has a time zone."""
    value = datetime.fromisoformat(text)
    extra = _BEYOND_MICROSECONDS.search(text)
    offset = value.utcoffset()
    if extra is None or offset is None:
        return value
    name = _ZoneName(value.tzname())
    name.owner = value
    name.digits = extra[1]
    return value.replace(tzinfo=timezone(offset, name))


def same_instant(one: object, other: object) -> bool:
    """Returns whether two aware datetimes are the same instant. `==` returns False across time
    zones during the repeated hour at the end of daylight saving time.
    """
    if not isinstance(one, datetime) or not isinstance(other, datetime):
        return False
    if one.utcoffset() is None or other.utcoffset() is None:
        return False
    return one.astimezone(UTC) == other.astimezone(UTC)


def parse_time(text: str) -> time:
    """Parses a time of day. Digits beyond microseconds are dropped."""
    return time.fromisoformat(text)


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
    match = _DURATION.fullmatch(value) if isinstance(value, str) else None
    if match is None or not any(match.groups()[1:]):
        raise ValueError("use ISO 8601 without years or months, such as PT1H30M")
    sign, weeks, days, hours, minutes, seconds, fraction = match.groups()
    if (fraction or "")[6:].strip("0"):
        raise ValueError("a timedelta cannot hold nanoseconds; round the value, or declare a str")
    micros = int((fraction or "").ljust(6, "0")[:6])
    if seconds and seconds.startswith("-"):
        micros = -micros
    duration = timedelta(
        weeks=int(weeks or 0),
        days=int(days or 0),
        hours=int(hours or 0),
        minutes=int(minutes or 0),
        seconds=int(seconds or 0),
        microseconds=micros,
    )
    return -duration if sign == "-" else duration
