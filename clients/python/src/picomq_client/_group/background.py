"""Runs a member's reads and waits on other threads, so that one which hangs holds up no other."""

from __future__ import annotations

import contextlib
import queue
import time
from collections.abc import Callable
from typing import Generic, TypeVar

from .._concurrency.loops import Ending
from .._concurrency.scope import Scope, current_scope, entered
from .._concurrency.threads import start_in_thread

T = TypeVar("T")


class Wakeup:
    """Wakes the thread that waits for any of several calls. It may also wake when none has ended."""

    def __init__(self) -> None:
        self._wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()

    def send(self) -> None:
        self._wakeups.put(None)

    def wait(self, seconds: float) -> None:
        """Also ends if the thread's scope is cancelled."""
        with (
            (current_scope() or Scope()).on_cancel(self.send),
            contextlib.suppress(queue.Empty),
        ):
            self._wakeups.get(timeout=max(seconds, 0))


class BackgroundCall(Generic[T]):
    def __init__(self, function: Callable[[], T], ended: Wakeup) -> None:
        self.started_at = time.monotonic()
        #: None while the call runs.
        self.ending: Ending[T] | None = None
        self._scope = Scope()

        def run() -> None:
            with entered(self._scope):
                self.ending = Ending.of(function)
            ended.send()

        start_in_thread(run)

    def cancel(self) -> None:
        self._scope.cancel()
