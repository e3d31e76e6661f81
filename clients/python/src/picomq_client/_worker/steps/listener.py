"""Lets a job hear of its signals, messages and children's ends during its pause before a sleep, and go on in the same delivery.

That is only a shortcut: after any failure the job goes to sleep, and is woken as usual. `docs/reference/calls.md` has the protocol.

A signal or the end of a call also leaves a *wake* on the server, which cuts the job's next snooze short. A request that listens removes
that wake if it names all of the job's records.

Invariants:
- A request names only records that the worker has acted on. Otherwise the job could sleep for a call that has ended, and never be woken.
- A delivery has one such request in flight during its pauses. It runs beside those of `StepLog`, so it delays no step.
- After any response but `open`, the job listens again only if it has got more records.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable

from ..._concurrency.threads import start_in_thread
from ..._json import Document
from ..leases import Lease
from ..routes import Routes
from .log import StepLog

#: The server holds a request for this long at most.
WAIT_MS_MAX = 1000


class Listener:
    """Callers hold `lock`, and so does this class while it calls `is_running`. It is not held during a request."""

    def __init__(self, routes: Routes, lease: Lease, log: StepLog, lock: threading.Condition, is_running: Callable[[], bool]) -> None:
        self._routes = routes
        self._lease = lease
        self._log = log
        self._lock = lock
        self._is_running = is_running
        self._is_in_flight = False
        #: With this many records, a request would only get the last response again.
        self._answered_count: int | None = None
        #: The server has no wake for this many records.
        self._confirmed_count = 0
        #: The number of records with which the job has decided to sleep.
        self._count_at_sleep: int | None = None

    def listen(self, seconds_left: float, *, waits_for_signal: bool) -> None:
        """Call it at each tick of a pause. One that has only sleeps listens too after a wake, because that removes it."""
        log = self._log
        if seconds_left <= 0 or self._is_in_flight or log.count == self._answered_count or not self._is_wanted():
            return
        may_be_woken = waits_for_signal or log.count_at_wake > 0 or log.records.children.has_open_call()
        if may_be_woken and self._routes.listen_slots.acquire(blocking=False):
            known_count = log.count
            wait_ms = min(math.ceil(seconds_left * 1000), WAIT_MS_MAX)
            start_in_thread(lambda: self._wait_for_news(known_count, wait_ms))
            self._is_in_flight = True

    def note_sleep(self) -> None:
        """Call it when the job goes to sleep, and when its handler ends. The worker does not act on the records that come later."""
        if self._count_at_sleep is None:
            self._count_at_sleep = self._log.count

    def remove_wake(self) -> None:
        """Call it before a snooze, and without the lock, because it blocks. If it fails, the job only wakes too early once."""
        with self._lock:
            known_count = self._count_at_sleep or 0
            has_wake = self._confirmed_count < self._log.count_at_wake <= known_count
        if has_wake and self._lease.loss is None:
            self._request(known_count, 0)

    def _is_wanted(self) -> bool:
        """A stopping worker does not listen, because it would have to wait for the rest of the handler."""
        return self._is_running() and self._routes.retries.stopped_at is None

    def _wait_for_news(self, known_count: int, wait_ms: int) -> None:
        response = self._request(known_count, wait_ms)
        self._routes.listen_slots.release()
        with self._lock:
            self._is_in_flight = False
            if response.get("status") == "open":
                self._confirmed_count = known_count
                return
            self._answered_count = known_count
            if not self._is_wanted():
                return
            if response.get("status") == "stale" or response.get("more"):
                self._log.read_news()
            elif response.get("steps") or "offer" in response:
                self._log.add_news(known_count, response)

    def _request(self, known_count: int, wait_ms: int) -> Document:
        """Returns an empty response after any failure. If its cause lasts, the job's other requests report it."""
        try:
            return self._routes.listen(self._lease.ref, self._lease.receipt, known_count, wait_ms)
        except Exception:
            return {}
