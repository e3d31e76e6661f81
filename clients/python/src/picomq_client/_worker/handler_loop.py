"""The event loop on which a worker runs coroutines: the program's, which may stop or close at any time, or else one of its own."""

from __future__ import annotations

import asyncio

from .._concurrency.background_loop import BackgroundLoop


class HandlerLoop:
    def __init__(self, of_program: asyncio.AbstractEventLoop | None) -> None:
        self._of_program = of_program
        self._own = BackgroundLoop()

    def get(self) -> asyncio.AbstractEventLoop:
        return self._of_program or self._own.get()

    def is_running(self) -> bool:
        """A loop that has stopped may run again, as it does between two calls of `run_until_complete`."""
        return self._of_program is None or self._of_program.is_running()

    def is_closed(self) -> bool:
        return self._of_program is not None and self._of_program.is_closed()

    def close_own(self) -> None:
        self._own.close()
