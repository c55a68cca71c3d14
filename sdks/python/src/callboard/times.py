"""Converts times and durations to and from the protocol's milliseconds, where 0 means none."""

from datetime import UTC, datetime, timedelta


def to_millis(time: datetime | None) -> int:
    """Converts a time to milliseconds since 1970."""
    if time is None:
        return 0
    if not isinstance(time, datetime):
        raise TypeError(f"a time must be a datetime with a time zone, not {time!r}")
    if time.tzinfo is None:
        raise ValueError(f"{time} has no time zone; set its tzinfo, for example to timezone.utc")
    return round(time.timestamp() * 1000)


def from_millis(millis: int) -> datetime | None:
    """Converts milliseconds since 1970 to a time in UTC."""
    if not millis:
        return None
    try:
        return datetime.fromtimestamp(millis / 1000, UTC)
    except ValueError, OverflowError, OSError:  # beyond the year 9999
        return datetime.max.replace(tzinfo=UTC)


def from_span(millis: int) -> timedelta:
    """Converts milliseconds to a timedelta, saturating at `timedelta.max`."""
    try:
        return timedelta(milliseconds=millis)
    except OverflowError:
        return timedelta.max


def millis(span: timedelta | float) -> int:
    """Converts a timedelta or seconds to milliseconds. A positive duration gives at least 1."""
    seconds = span.total_seconds() if isinstance(span, timedelta) else span
    if not seconds >= 0:
        raise ValueError(f"a duration must be zero or positive, not {span}")
    return max(1, round(seconds * 1000)) if seconds else 0
