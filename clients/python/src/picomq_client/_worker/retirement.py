"""Ends a worker that has a hung handler, if a supervisor will replace its process. Only the end of a process ends a thread.

The worker first takes no more jobs, and stops once only hung handlers are left. An immediate stop would give up the leases of handlers
that are merely late.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Iterator
from typing import Literal

from .attempt import Attempt
from .lease_hold import term_of
from .options import WorkSettings
from .outcomes import Outcome
from .supervisor_link import current_link


class Retirement:
    """All workers of a process retire together. The callers of `note_timeout` and `advance` hold the worker's lock."""

    def __init__(self, settings: WorkSettings) -> None:
        self._settings = settings
        self._link = current_link()
        #: From when each attempt that has timed out counts as hung.
        self._hung_at: dict[Attempt, float] = {}

    @contextlib.contextmanager
    def reporting_to_supervisor(self) -> Iterator[None]:
        settings = self._settings
        if self._link is None:
            yield
            return
        # The queue's own lease is not known yet, so the longest term stands in for it.
        with self._link.running_worker((settings.timeout or math.inf) + term_of(settings.lease or math.inf)):
            yield
            if settings.stop is not None and settings.stop.is_set():
                self._link.was_stopped = True

    def note_timeout(self, attempt: Attempt) -> None:
        if self._link is not None:
            self._hung_at[attempt] = time.monotonic() + term_of(attempt.lease.milliseconds / 1000)

    def begin_if_listener_hangs(self, attempt: Attempt) -> Outcome | None:
        """The listener for a job's end gets as long as a handler. After that, this returns the outcome that it holds up."""
        announcement = attempt.announcement
        timeout = self._settings.timeout
        if self._link is None or timeout is None or announcement is None:
            return None
        if time.monotonic() - announcement.started_at < timeout + term_of(attempt.lease.milliseconds / 1000):
            return None
        self._link.is_retiring = True
        return announcement.outcome

    def has_begun(self) -> bool:
        return self._link is not None and self._link.is_retiring

    def advance(self, unfinished: set[Attempt]) -> Literal["go on", "stop"]:
        if self._link is None:
            return "go on"
        self._hung_at = {attempt: hung_at for attempt, hung_at in self._hung_at.items() if attempt.handling.holds_thread()}
        hung = {attempt for attempt, hung_at in self._hung_at.items() if time.monotonic() >= hung_at}
        if hung:
            self._link.is_retiring = True
        return "stop" if self.has_begun() and unfinished <= hung else "go on"
