"""Measures for how long a handler has been quiet. Its own work cannot be seen, so only a pause suggests that it has none left."""

from __future__ import annotations

import time

#: While the quiet matters, it is measured this often.
TICK_SECONDS = 0.05
#: If a tick is later than this, the event loop or the process has stalled, and so has the handler. The rest of that time does not count.
TICK_SECONDS_MAX = 0.075
#: Reports alone break the quiet for this long, or a heartbeat would keep its job awake.
REPORTS_SECONDS_MAX = 5


class Quiet:
    """The caller holds the delivery's lock."""

    def __init__(self) -> None:
        self._seconds = 0.0
        self._measured_at = time.monotonic()
        self._active_at = self._measured_at
        self._open_reports = 0

    def note_activity(self) -> None:
        """Call it at each call and each result."""
        self._active_at = time.monotonic()
        self._restart()

    def begin_report(self) -> None:
        self._open_reports += 1

    def end_report(self) -> None:
        if self._is_reporting():
            self._restart()
        self._open_reports -= 1

    def has_lasted(self, seconds: float) -> bool:
        return self._seconds >= seconds and not self._is_reporting()

    def seconds_until(self, seconds: float) -> float:
        """Returns how much more quiet it takes to last this long, as of the last tick."""
        return seconds - self._seconds

    def seconds_since_activity(self) -> float:
        return time.monotonic() - self._active_at

    def tick(self) -> None:
        now = time.monotonic()
        self._seconds += min(now - self._measured_at, TICK_SECONDS_MAX)
        self._measured_at = now

    def _is_reporting(self) -> bool:
        return self._open_reports > 0 and self.seconds_since_activity() < REPORTS_SECONDS_MAX

    def _restart(self) -> None:
        self._seconds = 0.0
        self._measured_at = time.monotonic()
