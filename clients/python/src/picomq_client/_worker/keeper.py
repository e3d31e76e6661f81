"""Extends a worker's leases, and asks whether its jobs have been cancelled.

Both have requests of their own, which receive nothing. So they never wait for a download, or for a limit on reads.

The extensions of several queues share a request. A queue that this does not reach gets requests of its own, so that its retries hold up
no other queue.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TypeVar

from .._concurrency.threads import start_in_thread
from .._errors import PicoError
from .._json import Document
from .._log import log
from .extension_copies import send_with_copies
from .leases import Lease, Leases
from .queues.shared_route import Refused, SharedRoute
from .retry_rules import RetryRules
from .routes import Routes

T = TypeVar("T")

CHECK_INTERVAL_SECONDS = 1.0
RECEIPTS_MAX = 10_000


class _Lane:
    """Runs one request at a time, on a thread."""

    def __init__(self, purpose: str) -> None:
        self._purpose = purpose
        self._running = threading.Lock()

    def is_busy(self) -> bool:
        return self._running.locked()

    def start_unless_busy(self, request: Callable[[], None]) -> None:
        def run() -> None:
            if not self._running.acquire(blocking=False):
                return
            try:
                request()
            except Exception as error:
                log.debug("failed to %s: %s", self._purpose, error, exc_info=not isinstance(error, PicoError))
            finally:
                self._running.release()

        if not self.is_busy():
            start_in_thread(run)


class Keeper:
    """`on_rejected` gets the error of an extension that no retry can change. After any failure, a later tick tries again."""

    def __init__(
        self,
        queues: Mapping[str, Routes],
        shared: SharedRoute,
        retries: RetryRules,
        leases: Leases,
        on_rejected: Callable[[PicoError], None],
    ) -> None:
        self._queues = queues
        self._shared = shared
        self._retries = retries
        self._leases = leases
        self._on_rejected = on_rejected
        self._shared_lane = _Lane("extend leases")
        self._extension_lanes = {queue: _Lane(f"extend leases of queue {queue}") for queue in queues}
        self._check_lanes = {queue: _Lane(f"check leases of queue {queue}") for queue in queues}
        #: For each queue that has watched jobs, the time of its last check, or else of the first such job.
        self._checked_at: dict[str, float] = {}

    def tick(self, watched: list[Lease]) -> None:
        """`watched` are the jobs that a cancel should stop before their next extension."""
        if due := self._due_without_request():
            if self._shared.is_usable():
                self._shared_lane.start_unless_busy(partial(self._repeat, self._extend_together))
            else:
                self._start_separate_extensions(due)
        self._start_due_checks(watched)

    def _due_without_request(self) -> list[Lease]:
        return [lease for lease in self._leases.due_for_extension() if not self._extension_lanes[lease.queue].is_busy()]

    def _repeat(self, attempt: Callable[[], None]) -> None:
        """Each attempt takes the leases that have become due meanwhile."""
        try:
            self._retries.repeat_extension(attempt)
        except PicoError as error:
            # During a stop, the retries of an outage end too.
            if self._retries.stopped_at is not None:
                raise
            self._on_rejected(error)

    def _extend_together(self) -> None:
        leases = self._due_without_request()[:RECEIPTS_MAX]
        if not leases or not self._shared.is_usable():
            return
        try:
            reply, sent_at = self._send_extension(partial(self._shared.settle, leases=leases), leases)
        except Refused:
            self._start_separate_extensions(leases)
            return
        self._leases.confirm_extensions((lease for lease in leases if lease.receipt not in reply.failed), reply.stale, sent_at)
        self._start_separate_extensions(lease for lease in leases if lease.receipt in reply.failed)

    def _start_separate_extensions(self, leases: Iterable[Lease]) -> None:
        for queue in {lease.queue for lease in leases}:
            self._extension_lanes[queue].start_unless_busy(partial(self._repeat, partial(self._extend_at, queue)))

    def _extend_at(self, queue: str) -> None:
        leases = [lease for lease in self._leases.due_for_extension() if lease.queue == queue][:RECEIPTS_MAX]
        if not leases:
            return
        response, sent_at = self._send_extension(self._queues[queue].settle, leases)
        self._leases.confirm_extensions(leases, set(response["stale"]), sent_at)

    def _send_extension(self, send: Callable[[Document], T], leases: list[Lease]) -> tuple[T, float]:
        """The shortest lease sets the pace even if it is not in this request, because its extension may be waiting for this one to end."""
        return send_with_copies(self._leases.shortest_seconds, partial(send, _extension_of(leases)))

    def _start_due_checks(self, watched: list[Lease]) -> None:
        now = time.monotonic()
        by_queue: dict[str, list[Lease]] = {}
        for lease in watched:
            by_queue.setdefault(lease.queue, []).append(lease)
        self._checked_at = {queue: self._checked_at.get(queue, now) for queue in by_queue}
        for queue, leases in by_queue.items():
            if now - self._checked_at[queue] >= CHECK_INTERVAL_SECONDS:
                self._checked_at[queue] = now
                self._check_lanes[queue].start_unless_busy(partial(self._check, queue, leases[:RECEIPTS_MAX]))

    def _check(self, queue: str, leases: list[Lease]) -> None:
        """Unlike an extension, this makes the server store nothing."""
        stale = set(self._queues[queue].settle({"check": [lease.receipt for lease in leases]})["stale"])
        for lease in leases:
            if lease.receipt in stale:
                self._leases.note_stale(lease)


def _extension_of(leases: list[Lease]) -> Document:
    return {"extend": [{"receipt": lease.receipt, "leaseMs": lease.milliseconds} for lease in leases]}
