"""Keeps the appends of one handle in order while they wait for a node that has rejected one of them, as it does while it stops.

- Normally each append is sent at once, whatever other threads and tasks have in flight.
- From a rejection until no append is left, only the oldest is sent. New appends and a close wait behind the others.
- A program that keeps appending faster than that would never catch up. Its appends overlap even without an outage, and so have no order
  to keep. They are then all sent at once.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from ._concurrency.scope import current_scope
from ._errors import PicoError
from ._http.retries import retrying_for
from ._http.transport import Transport

T = TypeVar("T")

#: After the outage, the backlog must be shorter each time that this many new appends have joined it.
CATCH_UP_APPENDS = 100


class WaitingAppends:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        # A signal handler may append in the middle of its thread's own append.
        self._lock = threading.RLock()
        #: The threads that are in a call, oldest first, each with the event that wakes it if it has had to wait.
        self._calls: dict[int, threading.Event | None] = {}
        self._is_taking_turns = False
        #: The size of the backlog at the last check. None until the outage is over.
        self._backlog: int | None = None
        self._joined_count = 0

    @contextlib.contextmanager
    def call(self) -> Iterator[None]:
        """Holds this thread's place for the block. A nested call shares that place, or it would wait for itself."""
        thread = threading.get_ident()
        if thread in self._calls:
            yield
            return
        try:
            with self._lock:
                self._calls[thread] = None
                self._joined_count += 1
            yield
        finally:
            with self._lock:
                self._calls.pop(thread, None)
                if not self._calls:
                    self._end_turns()
                elif (oldest := next(iter(self._calls.values()))) is not None:
                    oldest.set()

    def repeat(self, attempt: Callable[[], T]) -> T:
        """Like `Transport.repeat`, with each attempt in its turn. It must run within `call`."""

        def attempt_in_turn() -> T:
            self._wait_for_turn()
            is_in_turn = self._is_taking_turns
            try:
                result = attempt()
            except PicoError as error:
                if error.status == 503 and not error.outcome_unknown:
                    with self._lock:
                        self._is_taking_turns = True
                        self._backlog = None
                raise
            if is_in_turn:
                self._note_progress()
            return result

        # The wait counts, or else each append of the backlog would add the whole limit to a long outage.
        started_at = time.monotonic()
        self._wait_for_turn()
        waited = time.monotonic() - started_at
        return self._transport.repeat(attempt_in_turn, retrying_for(self._transport.retry_for - waited))

    def _wait_for_turn(self) -> None:
        thread = threading.get_ident()
        with self._lock:
            if not self._is_taking_turns or next(iter(self._calls)) == thread:
                return
            turn = self._calls[thread]
            if turn is None or turn.is_set():
                turn = self._calls[thread] = threading.Event()
        scope = current_scope()
        if scope is None:
            turn.wait()
            return
        with scope.on_cancel(turn.set):
            turn.wait()
        scope.raise_if_cancelled()

    def _note_progress(self) -> None:
        with self._lock:
            if self._backlog is not None and self._joined_count < CATCH_UP_APPENDS:
                return
            if self._backlog is None or len(self._calls) < self._backlog:
                self._backlog = len(self._calls)
                self._joined_count = 0
            else:
                self._end_turns()

    def _end_turns(self) -> None:
        self._is_taking_turns = False
        self._backlog = None
        for turn in list(self._calls.values()):
            if turn is not None:
                turn.set()
