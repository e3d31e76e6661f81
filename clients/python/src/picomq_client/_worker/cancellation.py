"""Tells a handler that it should stop."""

from __future__ import annotations

import contextvars
import math
import threading
import time
from collections.abc import Callable

from .._concurrency.loops import awaitable
from .._concurrency.scope import current_scope
from .._durations import Seconds, to_seconds

#: A wait checks this often whether its own caller has been cancelled.
SCOPE_CHECK_SECONDS = 0.25

#: `on_error` gets the job too, but what it reads has not stopped the handler.
is_in_error_listener: contextvars.ContextVar[bool] = contextvars.ContextVar("picomq_error_listener", default=False)


class Cancellation:
    """Becomes true when a job is cancelled, its lease is lost, or its steps cannot go on in this delivery, as when it goes to sleep.

    Test it with `if job.cancelled`, or use it like a `threading.Event`.

    A handler that has seen it true may have stopped early, so its job does not succeed, even if the handler returns.
    """

    def __init__(self, event: threading.Event, check_lease: Callable[[], None]) -> None:
        self._event = event
        self._check_lease = check_lease
        #: Whether the handler has been told that it is set.
        self.was_seen = False

    def __repr__(self) -> str:
        return f"<Cancellation: {'set' if self._event.is_set() else 'not set'}>"

    def __bool__(self) -> bool:
        return self.is_set()

    def is_set(self) -> bool:
        """Returns whether the handler should stop."""
        # After a call that has held the GIL, the handler may go on before the worker's threads do.
        self._check_lease()
        is_set = self._event.is_set()
        if is_set and not is_in_error_listener.get():
            self.was_seen = True
        return is_set

    def wait(self, timeout: Seconds | None = None) -> bool:
        """Sleeps until it is set, or for `timeout` seconds. Returns whether it is set."""
        deadline = math.inf if timeout is None else time.monotonic() + to_seconds("timeout", timeout)
        scope = current_scope()
        while not self._event.wait(min(deadline - time.monotonic(), SCOPE_CHECK_SECONDS)) and time.monotonic() < deadline:
            if scope is not None:
                scope.raise_if_cancelled()
        if scope is not None:
            scope.raise_if_cancelled()
        return self.is_set()

    wait_async = awaitable(wait)
