"""A FIFO semaphore whose waits can be cancelled."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator

from .scope import Scope, current_scope


def wait_for_event(event: threading.Event, deadline: float) -> None:
    """Waits until the event is set or the deadline has passed. Cancelling the thread's scope sets the event, and raises `Aborted`."""
    scope = current_scope() or Scope()
    with scope.on_cancel(event.set):
        event.wait(min(deadline - time.monotonic(), threading.TIMEOUT_MAX))
    scope.raise_if_cancelled()


class Slots:
    def __init__(self, count: int) -> None:
        self._count = count
        self._lock = threading.Lock()
        #: In the order of arrival. The first `count` hold a slot.
        self._callers: list[threading.Event] = []

    @contextlib.contextmanager
    def holding(self, deadline: float) -> Iterator[bool]:
        """Holds a slot for the block. Yields False if none became free before the deadline."""
        has_slot = threading.Event()
        with self._lock:
            self._callers.append(has_slot)
            if len(self._callers) <= self._count:
                has_slot.set()
        try:
            wait_for_event(has_slot, deadline)
            yield has_slot.is_set()
        finally:
            with self._lock:
                self._callers.remove(has_slot)
                if len(self._callers) >= self._count:
                    self._callers[self._count - 1].set()
