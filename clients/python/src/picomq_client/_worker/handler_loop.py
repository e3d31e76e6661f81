"""The event loop on which a worker runs coroutines: the program's, which may stop or close at any time, or else one of its own."""

from __future__ import annotations

import asyncio
import time

from .._concurrency.background_loop import BackgroundLoop
from .._concurrency.loops import schedule_unless_closed
from .._log import log

BLOCKED_WARNING_SECONDS = 1


class HandlerLoop:
    def __init__(self, of_program: asyncio.AbstractEventLoop | None) -> None:
        self._of_program = of_program
        self._own = BackgroundLoop()
        #: The monotonic time of a probe that the loop has not answered yet.
        self._probed_at: float | None = None
        self._has_warned = False

    def get(self) -> asyncio.AbstractEventLoop:
        return self._of_program or self._own.get()

    def is_running(self) -> bool:
        """A loop that has stopped may run again, as it does between two calls of `run_until_complete`."""
        return self._of_program is None or self._of_program.is_running()

    def probe(self) -> None:
        """The loop counts as blocked until it has run a callback."""
        if self._probed_at is None:
            self._has_warned = False
            self._probed_at = time.monotonic()
            schedule_unless_closed(self.get(), self._answer_probe)

    def _answer_probe(self) -> None:
        self._probed_at = None

    def is_blocked(self) -> bool:
        return self._probed_at is not None

    def warn_if_blocked(self) -> None:
        """This goes to the log, because `on_error` may need the loop."""
        probed_at = self._probed_at
        if probed_at is None or self._has_warned or time.monotonic() - probed_at < BLOCKED_WARNING_SECONDS:
            return
        self._has_warned = True
        log.warning(
            "the event loop is still blocked after a handler's timeout, so the worker takes no jobs until it runs again; "
            "make blocking calls in a plain handler or through asyncio.to_thread, and give them timeouts"
        )

    def is_closed(self) -> bool:
        return self._of_program is not None and self._of_program.is_closed()

    def close_own(self) -> None:
        self._own.close()
