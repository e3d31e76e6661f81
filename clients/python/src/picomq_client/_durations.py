"""Converts the seconds of this package to the milliseconds of the server."""

from __future__ import annotations

import math
import numbers
from datetime import datetime, timedelta

Seconds = float | timedelta

DAY = 86_400
#: The longest delay of a send, a retry or a snooze.
DELAY_MAX = 30 * DAY


def to_seconds(name: str, duration: Seconds) -> float:
    """Returns the duration as a float. `name` is what an error calls it."""
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if isinstance(duration, bool) or not isinstance(duration, numbers.Real):
        raise TypeError(f"{name} is {duration!r}; pass a number of seconds or a timedelta")
    if math.isnan(duration):
        raise ValueError(f"{name} is NaN; pass a number of seconds or a timedelta")
    return float(duration)


def checked_seconds(name: str, duration: Seconds, lowest: float = 0, highest: float = math.inf) -> float:
    """Like `to_seconds`, but raises `ValueError` for a duration that is out of range."""
    seconds = to_seconds(name, duration)
    if not lowest <= seconds <= highest:
        expected = f"at least {lowest}" if math.isinf(highest) else f"from {lowest} to {highest}"
        raise ValueError(f"{name} is {seconds:g} seconds; pass {expected} seconds")
    return seconds


def clamped_seconds(name: str, duration: Seconds, highest: float) -> float:
    """Like `to_seconds`, but moves a duration that is out of range, such as the time until a past date, to the nearest bound."""
    return min(max(0.0, to_seconds(name, duration)), highest)


def optional_seconds(milliseconds: int | None) -> float | None:
    """Converts a member of a response that may be absent."""
    return None if milliseconds is None else milliseconds / 1000


def to_milliseconds(seconds: float) -> int:
    """Rounds up, so that nothing happens early. Rounding to microseconds first keeps 1.1 s from becoming 1,101 ms."""
    return math.ceil(round(seconds * 1000, 3))


def unix_milliseconds(name: str, time: datetime) -> int:
    """Converts a time that the caller has given. `name` is what an error calls it."""
    if not isinstance(time, datetime):
        raise TypeError(f"{name} is {time!r}; pass a datetime, such as datetime.now(timezone.utc) - timedelta(days=7)")
    check_aware(name, time)
    return int(time.timestamp() * 1000)


def check_aware(name: str, time: datetime) -> None:
    """Raises `ValueError` for a time without a zone, which could be in UTC or in local time."""
    if time.utcoffset() is None:
        remedy = "add .replace(tzinfo=timezone.utc) if it is in UTC, or .astimezone() if it is in this machine's time"
        raise ValueError(f"{name} is {time}, which has no time zone; {remedy}")
