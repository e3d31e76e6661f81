"""Bounds the handlers that run on after their timeouts.

They have given up their slots, but still hold threads, and perhaps database connections. Without a bound, they would use up a connection
pool, and every healthy job would fail. So the worker pauses while there are more of them than it has slots. Each counts only for a while,
so that handlers that never end cannot stop all work. The caller holds the worker's lock.
"""

from __future__ import annotations

import time

from .attempt import Attempt

#: A handler that obeys its timeout also needs a moment to end, which deserves no warning.
WARNING_SECONDS = 1
COUNTED_SECONDS = 60


class Overruns:
    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        #: When each has timed out.
        self._attempts: dict[Attempt, float] = {}
        self._warns_at: float | None = None

    def __len__(self) -> int:
        return len(self._attempts)

    def add(self, attempt: Attempt) -> None:
        self._attempts[attempt] = time.monotonic()
        if self._recent_count() == self._concurrency + 1:
            self._warns_at = time.monotonic() + WARNING_SECONDS

    def discard(self, attempt: Attempt) -> None:
        self._attempts.pop(attempt, None)

    def are_too_many(self) -> bool:
        return len(self._attempts) > self._concurrency and self._recent_count() > self._concurrency

    def _recent_count(self) -> int:
        oldest = time.monotonic() - COUNTED_SECONDS
        return sum(timed_out_at > oldest for timed_out_at in self._attempts.values())

    def take_warning(self) -> str | None:
        """Returns a text once for each pause."""
        if not self.are_too_many() or self._warns_at is None or time.monotonic() < self._warns_at:
            return None
        self._warns_at = None
        return (
            f"{self._recent_count()} handlers still run after their timeouts, so the worker takes no jobs until that is down to "
            f"{self._concurrency}, or for up to {COUNTED_SECONDS} s; give their calls timeouts, or make them check job.cancelled"
        )
