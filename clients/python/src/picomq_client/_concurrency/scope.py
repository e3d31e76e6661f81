"""Cancels a blocking call from another thread."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from .per_process import PerProcess


class Aborted(BaseException):
    """Ends a call whose scope was cancelled. It never reaches the user."""


class Scope:
    """The requests and pauses of the thread that has entered it. Cancelling it ends them with `Aborted`."""

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        #: The event loop that awaits the call, on which the user's callbacks belong.
        self.loop = loop
        self._lock = threading.Lock()
        self._cancelled = threading.Event()
        self._on_cancel: Callable[[], object] | None = None

    def cancel(self) -> None:
        with self._lock:
            self._cancelled.set()
            if self._on_cancel is not None:
                self._on_cancel()

    def raise_if_cancelled(self) -> None:
        if self._cancelled.is_set():
            raise Aborted

    def pause(self, seconds: float) -> None:
        self._cancelled.wait(seconds)
        self.raise_if_cancelled()

    @contextlib.contextmanager
    def on_cancel(self, action: Callable[[], object]) -> Iterator[None]:
        """Calls `action` if the scope is cancelled during the block, and never after the block."""
        with self._lock:
            self.raise_if_cancelled()
            self._on_cancel = action
        try:
            yield
        finally:
            with self._lock:
                self._on_cancel = None


#: `threading.local` is looked up on first use, because all greenlets would share one from before gevent's patching. A context variable
#: would pass to the tasks and handlers that a call starts, which its cancel must not abort.
_thread_state = PerProcess(lambda: threading.local())


def current_scope() -> Scope | None:
    return getattr(_thread_state.get(), "scope", None)


@contextlib.contextmanager
def entered(scope: Scope | None) -> Iterator[None]:
    """Makes `scope` that of this thread for the block. With None, nothing can cancel the block."""
    outer = current_scope()
    state = _thread_state.get()
    state.scope = scope
    try:
        yield
    finally:
        state.scope = outer


def pause(seconds: float) -> None:
    """Sleeps, unless the thread's scope is cancelled."""
    scope = current_scope()
    if scope is None:
        time.sleep(seconds)
    else:
        scope.pause(seconds)
