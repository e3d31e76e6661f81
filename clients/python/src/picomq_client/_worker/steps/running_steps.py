"""Finds the step behind a report that lacks the step's context, as one from a thread pool or from a library's own thread does.

Such a report belongs to the running step if there is only one, and the handler's own code has not made the report. A step that another
thread has started does not count: that handler has branches in threads, which report between their steps.
"""

from __future__ import annotations

import contextvars
import threading

from ..leases import Lease
from .attempts import StepAttempt
from .calls import Call

#: Identifies the handler whose thread or tasks the current code belongs to. A thread that the handler starts does not inherit it.
handler_lease: contextvars.ContextVar[Lease | None] = contextvars.ContextVar("picomq_handler_lease", default=None)


class RunningSteps:
    """The steps of one delivery whose functions are running."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._lock = threading.RLock()
        #: None for a step that another thread has started.
        self._attempts: dict[Call, StepAttempt | None] = {}

    def add(self, step: Call, attempt: StepAttempt) -> None:
        with self._lock:
            self._attempts[step] = attempt if handler_lease.get() is self._lease else None

    def remove(self, step: Call) -> None:
        with self._lock:
            del self._attempts[step]

    def find_reporter(self, step_of_context: Call | None) -> tuple[Call, StepAttempt] | None:
        """Call it if the context has no running step. It may have one that has ended, as in a task that reads from a connection."""
        if step_of_context is None and handler_lease.get() is self._lease:
            return None
        with self._lock:
            running = list(self._attempts.items())
        if len(running) != 1:
            return None
        [(step, attempt)] = running
        return (step, attempt) if attempt is not None and step.phase == "running" else None
