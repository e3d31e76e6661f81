"""Converts the event time that a program gives a record."""

from __future__ import annotations

import math
import numbers
import time
from collections.abc import Iterable
from datetime import datetime, timedelta, timezone

from ._durations import DAY, Seconds, check_aware, checked_seconds, optional_seconds

#: A `datetime` with its zone, or seconds since 1970, as `time.time` and `Record.event_time` give them.
EventTime = datetime | float

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
#: As seconds, this is in the year 5138. As milliseconds, it is in 1973.
SECONDS_END = 1e11
#: The end of 1970. A smaller number is more likely a year, or a date such as 20240301.
SECONDS_MIN = 365 * DAY
#: A minute below the server's default limit, because the two clocks may differ.
AHEAD_SECONDS_MAX = 59 * 60


class _StoredSeconds(float):
    """A time in 1970 that was read from a record, and so is known to be seconds."""


def stored_event_time(milliseconds: int | None) -> float | None:
    """Converts the event time of a record that was read, so that it can be appended again."""
    seconds = optional_seconds(milliseconds)
    return _StoredSeconds(seconds) if seconds is not None and 0 < seconds < SECONDS_MIN else seconds


def check_not_in_future(times_ms: Iterable[int | None], ahead_max: Seconds) -> None:
    """The server would reject only the request that has such a time, after it has stored the requests before it."""
    ahead_seconds = checked_seconds("event_time_ahead_max", ahead_max)
    now = time.time()
    for index, time_ms in enumerate(times_ms):
        if time_ms is not None and time_ms / 1000 > now + ahead_seconds:
            problem = f"the event time of value {index} is {time_ms / 1000 - now:.0f} seconds ahead of this machine's time"
            remedy = "check both clocks, or raise event_time_ahead_max and the setting kafkaTimestampAheadMs"
            raise ValueError(f"{problem}, the limit is {ahead_seconds:.0f}; {remedy}")


def event_time_milliseconds(value: EventTime | None) -> int | None:
    """Drops any fraction of a millisecond."""
    if value is None:
        return None
    if isinstance(value, datetime):
        check_aware("event_time", value)
        milliseconds = (value - EPOCH) // timedelta(milliseconds=1)
    else:
        # Rounding to microseconds first keeps a whole millisecond from becoming the one before it.
        milliseconds = round(_checked_seconds(value) * 1_000_000) // 1000
    if milliseconds < 0:
        raise ValueError(f"event_time is {value}, which is before 1970; put such a time in the value or a header")
    return milliseconds


def _checked_seconds(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, numbers.Real) or not math.isfinite(value):
        remedy = "parse it with datetime.fromisoformat" if isinstance(value, str) else "pass a datetime, or seconds since 1970"
        raise TypeError(f"event_time is {value!r}; {remedy}")
    seconds = float(value)
    if seconds >= SECONDS_END:
        raise ValueError(f"event_time is {value}, which looks like milliseconds or a finer unit; pass seconds since 1970, or a datetime")
    if 0 < seconds < SECONDS_MIN and not isinstance(value, _StoredSeconds):
        raise ValueError(f"event_time is {value}, which looks like a date or a year; pass a datetime, as you must for a time in 1970")
    return seconds
