"""The order of values, the types of index fields, and the arithmetic of time."""

import calendar
import contextlib
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

EPOCH = datetime.fromtimestamp(0, UTC)
NULL = (0,)


def rank(value: Any) -> tuple:
    """Returns a key that compares and sorts like the value. Its first element is the kind."""
    match value:
        case None:
            return NULL
        case bool():
            return (1, value)
        case int() | float() | Decimal():
            return (2, Decimal(str(value)))
        case datetime():
            return (3, value, value.utcoffset())
        case str():
            return (4, value)
        case list():
            return (5, *map(rank, value))
        case _:
            return (6, *((name, rank(field)) for name, field in sorted(value.items())))


def as_text(value: Any) -> str | None:
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, str | int | float | Decimal) else None


def as_nocase(value: Any) -> str | None:
    text = as_text(value)
    return text and text.casefold()


def as_decimal(value: Any) -> Decimal | None:
    with contextlib.suppress(ArithmeticError):
        return Decimal(str(value))
    return None


def as_timestamp(value: Any) -> datetime | None:
    if type(value) is int:
        return EPOCH + timedelta(milliseconds=value)
    with contextlib.suppress(TypeError, ValueError):
        time = value if isinstance(value, datetime) else datetime.fromisoformat(value)
        return time.replace(tzinfo=time.tzinfo or UTC).astimezone(UTC)
    return None


def bucket(unit: str, time: datetime, zone_name: str) -> datetime:
    """Returns the first instant of a bucket, with the offset that the zone has at that instant."""
    is_offset = zone_name[0] in "+-"
    zone = datetime.strptime(zone_name, "%z").tzinfo if is_offset else ZoneInfo(zone_name)
    local = time.astimezone(zone).replace(second=0, microsecond=0)
    # An hour keeps `fold`, because a repeated hour is two buckets. A repeated midnight is one.
    day = local.replace(hour=0, minute=0, fold=0)
    start = {
        "minute": local,
        "hour": local.replace(minute=0),
        "day": day,
        "week": day - timedelta(days=day.weekday()),
        "month": day.replace(day=1),
        "quarter": day.replace(day=1, month=(day.month - 1) // 3 * 3 + 1),
        "year": day.replace(day=1, month=1),
    }[unit]
    # The round trip moves a skipped midnight to the first time that exists.
    start = start.astimezone(UTC).astimezone(zone)
    return start.replace(tzinfo=timezone(start.utcoffset()))


def moved(time: datetime, months: int, duration: timedelta) -> datetime:
    year, month = divmod(time.year * 12 + time.month - 1 + months, 12)
    day = min(time.day, calendar.monthrange(year, month + 1)[1])
    return time.replace(year=year, month=month + 1, day=day) + duration
