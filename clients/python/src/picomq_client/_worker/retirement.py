"""Ends a worker that has a hung handler, if a supervisor will replace its process. Only the end of a process ends a thread.

The worker first takes no more jobs, and stops once only hung handlers are left. An immediate stop would give up the leases of handlers
that are merely late, and free the hung handler's key while its thread runs on.
"""

from __future__ import annotations

import math
from typing import Literal

from .attempt import Attempt
from .lease_hold import term_of
from .options import WorkSettings
from .overruns import Overruns
from .supervisor_link import current_link


class Retirement:
    """The caller holds the worker's lock. All workers of a process retire together."""

    def __init__(self, settings: WorkSettings, overruns: Overruns) -> None:
        self._overruns = overruns
        self._link = current_link()
        if self._link is not None:
            # The queue's own lease is not known yet, so the longest term stands in for it.
            self._link.add_worker((settings.timeout or math.inf) + term_of(settings.lease or math.inf))

    def has_begun(self) -> bool:
        return self._link is not None and self._link.state == "retiring"

    def advance(self, unfinished: set[Attempt]) -> Literal["go on", "stop"]:
        if self._link is None:
            return "go on"
        hung = self._overruns.hung_attempts()
        if hung:
            self._link.retire()
        return "stop" if self.has_begun() and unfinished <= hung else "go on"
