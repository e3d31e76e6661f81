"""Extends a worker's leases in one queue, and asks whether its jobs have been cancelled.

Both have requests of their own, which receive nothing. So they never wait for a download, or for a limit on reads.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from .._concurrency.threads import start_in_thread
from .._errors import PicoError
from .._log import log
from .leases import Lease, Leases
from .routes import Routes

CHECK_INTERVAL_SECONDS = 1.0
RECEIPTS_MAX = 10_000


class Keeper:
    """`on_rejected` gets the error of an extension that no retry can change. After any failure, a later tick tries again."""

    def __init__(self, routes: Routes, leases: Leases, on_rejected: Callable[[PicoError], None]) -> None:
        self._on_rejected = on_rejected
        self._routes = routes
        self._leases = leases
        self._extending = threading.Lock()
        self._checking = threading.Lock()
        self._checked_at = time.monotonic()

    def tick(self, watched: list[Lease]) -> None:
        """`watched` are the jobs that a cancel should stop before their next extension."""
        if self._leases.due_for_extension(self._routes.queue):
            self._start_unless_running(self._extending, self._extend)
        if not watched:
            self._checked_at = time.monotonic()
        elif time.monotonic() - self._checked_at >= CHECK_INTERVAL_SECONDS:
            self._checked_at = time.monotonic()
            self._start_unless_running(self._checking, lambda: self._check(watched[:RECEIPTS_MAX]))

    def _start_unless_running(self, running: threading.Lock, request: Callable[[], None]) -> None:
        def run() -> None:
            if not running.acquire(blocking=False):
                return
            try:
                request()
            except Exception as error:
                log.debug(
                    "queue %s: failed to extend or check leases: %s", self._routes.queue, error, exc_info=not isinstance(error, PicoError)
                )
            finally:
                running.release()

        if not running.locked():
            start_in_thread(run)

    def _extend(self) -> None:
        def attempt() -> None:
            # Each retry takes the leases that have become due meanwhile.
            leases = self._leases.due_for_extension(self._routes.queue)[:RECEIPTS_MAX]
            if not leases:
                return
            sent_at = time.monotonic()
            response = self._routes.settle({"extend": [{"receipt": lease.receipt, "leaseMs": lease.milliseconds} for lease in leases]})
            self._leases.confirm_extensions(leases, set(response["stale"]), sent_at)

        try:
            self._routes.retries.repeat(attempt)
        except PicoError as error:
            # During a stop, the retries of an outage end too.
            if self._routes.retries.stopped_at is not None:
                raise
            self._on_rejected(error)

    def _check(self, leases: list[Lease]) -> None:
        """Unlike an extension, this makes the server store nothing."""
        stale = set(self._routes.settle({"check": [lease.receipt for lease in leases]})["stale"])
        for lease in leases:
            if lease.receipt in stale:
                self._leases.note_stale(lease)
