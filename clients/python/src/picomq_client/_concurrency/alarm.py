"""A timer that runs on an event loop or on a thread."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable

from .loops import schedule_unless_closed
from .threads import start_in_thread


class Alarm:
    """It is for short times, because it cannot be cancelled. So it may also ring when that is no longer needed."""

    def __init__(self, ring: Callable[[], None]) -> None:
        self._ring = ring
        self._due_at = math.inf
        self._loop: asyncio.AbstractEventLoop | None = None

    def ring_within(self, seconds: float, loop: asyncio.AbstractEventLoop | None) -> None:
        """It rings on `loop`, or on a thread if that is None."""
        due_at = time.monotonic() + seconds
        if self._due_at <= due_at and self._loop is loop:
            return
        self._due_at = due_at
        self._loop = loop

        def ring() -> None:
            if self._due_at == due_at:
                self._due_at = math.inf
                self._ring()

        def sleep_and_ring() -> None:
            time.sleep(max(0, seconds))
            ring()

        if loop is None:
            start_in_thread(sleep_and_ring)
        else:
            schedule_unless_closed(loop, lambda: loop.call_later(seconds, ring))
