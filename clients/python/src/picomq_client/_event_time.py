"""Converts the event time that a program gives a record."""

from __future__ import annotations

import math
import numbers
from datetime import datetime, timedelta, timezone

from ._durations import check_aware

#: A `datetime` with its zone, or seconds since 1970, as `time.time` and `Record.event_time` give them.
EventTime = datetime | float

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
#: As seconds, this is in the year 5138. As milliseconds, it is in 1973.
SECONDS_END = 1e11


def event_time_milliseconds(time: EventTime | None) -> int | None:
    """Drops any fraction of a millisecond."""
    if time is None:
        return None
    if isinstance(time, datetime):
        check_aware("event_time", time)
        milliseconds = (time - EPOCH) // timedelta(milliseconds=1)
    else:
        # Rounding to microseconds first keeps a whole millisecond from becoming the one before it.
        milliseconds = round(_checked_seconds(time) * 1_000_000) // 1000
    if milliseconds < 0:
        raise ValueError(f"event_time is {time}, which is before 1970; put such a time in the value or a header")
    return milliseconds


def _checked_seconds(time: object) -> float:
    if isinstance(time, bool) or not isinstance(time, numbers.Real) or not math.isfinite(time):
        remedy = "parse it with datetime.fromisoformat" if isinstance(time, str) else "pass a datetime, or seconds since 1970"
        raise TypeError(f"event_time is {time!r}; {remedy}")
    seconds = float(time)
    if seconds >= SECONDS_END:
        raise ValueError(f"event_time is {time}, which looks like milliseconds or a finer unit; pass seconds since 1970, or a datetime")
    return seconds
