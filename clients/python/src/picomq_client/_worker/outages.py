"""Reports the beginning of each outage once, however many requests it fails."""

from __future__ import annotations

import threading
from collections.abc import Callable

from .._errors import PicoError


class Outages:
    def __init__(self, report: Callable[[PicoError], None], quiet_seconds: float) -> None:
        self._report = report
        self._quiet_seconds = quiet_seconds
        self._lock = threading.Lock()
        self._is_reported = False

    def note_success(self) -> None:
        self._is_reported = False

    def note_failure(self, error: PicoError, failing_seconds: float) -> None:
        """`failing_seconds` have passed since this request first failed."""
        with self._lock:
            if self._is_reported or failing_seconds < self._quiet_seconds:
                return
            self._is_reported = True
        self._report(error)
