"""Looks at the open requests of a process from time to time, because a frozen node makes none of them fail.

One thread does that for all clients. A request only enters a set and leaves it, and takes no lock.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from ..._concurrency.per_process import PerProcess
from ..connections import Attempt
from .checks import start_thread

TICK_SECONDS = 0.25
#: The thread ends after this many ticks without an open request.
IDLE_TICKS_MAX = 4


@dataclass(eq=False, slots=True)
class OpenRequest:
    url: str
    is_harmless_if_late: bool
    attempt: Attempt
    started_at: float
    #: It is called at each tick, and must not block.
    inspect: Callable[[OpenRequest], None]


class Watch:
    def __init__(self) -> None:
        self._requests: set[OpenRequest] = set()
        #: The thread holds it. Nothing ever waits for it.
        self._running = threading.Lock()

    def add(self, request: OpenRequest) -> None:
        self._requests.add(request)
        self._start_unless_running()

    def remove(self, request: OpenRequest) -> None:
        self._requests.discard(request)

    def open_requests(self) -> set[OpenRequest]:
        return self._requests.copy()

    def _start_unless_running(self) -> None:
        if not self._running.acquire(blocking=False):
            return
        try:
            start_thread(self._run)
        except RuntimeError:
            # The request still has its timeout.
            self._running.release()

    def _run(self) -> None:
        idle_ticks = 0
        try:
            while idle_ticks < IDLE_TICKS_MAX:
                time.sleep(TICK_SECONDS)
                idle_ticks = 0 if self._tick() else idle_ticks + 1
        finally:
            self._running.release()
        # A request that has come since the last tick has started no thread.
        if self._requests:
            self._start_unless_running()

    def _tick(self) -> bool:
        """Returns whether any request is open."""
        requests = self.open_requests()
        for request in requests:
            request.inspect(request)
        return bool(requests)


watch = PerProcess(Watch)
