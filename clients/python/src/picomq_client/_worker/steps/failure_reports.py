"""Reports what the functions of a delivery's steps have raised, in order, and beside the handler.

The step must not wait for `on_error`, which may need a pooled connection that the job's hook holds until the handler has ended.
"""

from __future__ import annotations

import contextvars
import threading
from collections.abc import Callable

from ..._concurrency.threads import start_in_thread


class FailureReports:
    def __init__(self) -> None:
        self._last_ended = threading.Event()
        self._last_ended.set()

    def start(self, report: Callable[[], None]) -> None:
        """The caller holds the delivery's lock. The report gets its context, which has the scope for Sentry."""
        context = contextvars.copy_context()
        previous_ended = self._last_ended
        ended = threading.Event()

        def run() -> None:
            try:
                previous_ended.wait()
                context.run(report)
            finally:
                ended.set()

        start_in_thread(run)
        self._last_ended = ended

    def wait(self) -> None:
        self._last_ended.wait()
