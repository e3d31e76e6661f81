"""Bounds the handlers that run on after their timeouts.

They have given up their slots, but still hold threads, and perhaps database connections. Without a bound, they would use up a connection
pool, and every healthy job would fail. With it, at most twice `concurrency` handlers run at a time. The caller holds the worker's lock.
"""

from __future__ import annotations

import time

from .attempt import Attempt

#: A handler that obeys its timeout also needs a moment to end, which deserves no warning.
WARNING_SECONDS = 1


class Overruns:
    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self._attempts: set[Attempt] = set()
        self._warns_at: float | None = None

    def __len__(self) -> int:
        return len(self._attempts)

    def add(self, attempt: Attempt) -> None:
        self._attempts.add(attempt)
        if len(self._attempts) == self._concurrency + 1:
            self._warns_at = time.monotonic() + WARNING_SECONDS

    def discard(self, attempt: Attempt) -> None:
        self._attempts.discard(attempt)

    def are_too_many(self) -> bool:
        return len(self._attempts) > self._concurrency

    def take_warning(self) -> str | None:
        """Returns a text once for each pause."""
        if not self.are_too_many() or self._warns_at is None or time.monotonic() < self._warns_at:
            return None
        self._warns_at = None
        return (
            f"{len(self._attempts)} handlers still run after their timeouts, so the worker takes no jobs until that is down to "
            f"{self._concurrency}; give their calls timeouts, or make them check job.cancelled; if they never end, restart the worker"
        )
