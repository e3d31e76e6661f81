"""A worker's leases, from the delivery of a job until the queue has its outcome.

It also remembers each success until the queue has accepted it. A handler that holds the GIL beyond its lease would otherwise succeed too
late in every attempt.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable
from typing import Literal

from .._errors import JobWarning, LeaseLost
from .._json import Document
from .._log import log

#: A lease is extended once this share of it has passed, which leaves the rest to outlast a failover.
EXTEND_SHARE = 1 / 4
SUCCESSES_MAX = 20_000


class Lease:
    """One delivery of a job. Only `Leases` changes its state."""

    def __init__(self, queue: str, message: Document) -> None:
        self.queue = queue
        #: Passes a problem and the job to `on_error`, and returns whether it will get them. It is set from the start of the attempt until
        #: the queue has its outcome.
        self.on_problem: Callable[[BaseException], bool] | None = None
        self.ref: str = message["ref"]
        self.receipt: str = message["receipt"]
        self.milliseconds: int = message["leaseMs"]
        #: The attempt as the queue counts it now.
        self.attempt: int = message["attempt"]
        #: None if the job has no limit.
        self.attempts_max: int | None = message["attemptsMax"]
        #: Whether the attempt has ended with an error that no retry can change, and the queue will accept the rejection.
        self.is_rejected = False
        self.is_first_delivery = self.attempt == 1 and not message.get("redelivered")
        self.arrived_at = time.monotonic()
        self.started_at = self.arrived_at
        #: The job's steps and the server's time, if they came with the message. `StepLog` takes them.
        self.delivered_steps: Document | None = message.get("steps")
        #: Whether the server has said that the job has steps, and has been delivered before.
        self.takes_replayed: bool = message.get("takesReplayed", False)
        #: Whether the server has said that the job's steps may have messages that it has taken.
        self.may_have_messages: bool = message.get("mayHaveMessages", False)
        #: `writing` lasts from the end of the handler until its output is stored, and `settling` until the queue has the outcome.
        self.phase: Literal["running", "writing", "settling"] = "running"
        #: Whether the server has said that the lease is over.
        self.is_refused = False
        #: Whether a request that has failed may have stored the result and acknowledged the job. A stale receipt is then no loss.
        self.may_have_succeeded = False
        #: Whether a write of the result has failed. It may have been stored nevertheless, and the job then succeeds without its lease.
        self.may_have_result = False
        #: Whether a fair worker still counts the job among those that run.
        self.counts_as_running = True
        #: A lease that the server ends before its time belongs to a job that was `removed`.
        self.loss: Literal["expired", "removed"] | None = None
        #: Tells the handler to stop. It is set if the lease is lost while the handler runs, at a timeout, and by `Delivery` after a halt.
        self.stop_handler = threading.Event()

    def is_last_attempt(self) -> bool:
        if self.is_rejected:
            return True
        return self.attempts_max is not None and self.attempt >= self.attempts_max

    def has_passed(self, share: float) -> bool:
        return time.monotonic() >= self.started_at + share * self.milliseconds / 1000

    def warn(self, text: str, cause: BaseException | None = None, level: int = logging.WARNING) -> None:
        """Reports a `JobWarning`, whose text should name the job. The caller may hold any lock."""
        warning = JobWarning(text)
        warning.__cause__ = cause
        self.report_problem(warning, level)

    def report_problem(self, problem: BaseException, level: int = logging.WARNING) -> None:
        """Without a job, the problem is only logged, because `on_error` would take it for an outage."""
        on_problem = self.on_problem
        if on_problem is None or not on_problem(problem):
            log.log(level, "queue %s: %s", self.queue, str(problem), exc_info=problem.__cause__)


class Leases:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._held: set[Lease] = set()
        #: The attempt in which each job has succeeded, by its reference.
        self._successes: OrderedDict[str, int] = OrderedDict()
        #: The length of the shortest lease that the worker has had.
        self.shortest_seconds = math.inf

    def __len__(self) -> int:
        return len(self._held)

    def add(self, queue: str, message: Document) -> Lease:
        lease = Lease(queue, message)
        with self._lock:
            self._held.add(lease)
            self.shortest_seconds = min(self.shortest_seconds, lease.milliseconds / 1000)
        return lease

    def remove(self, leases: Iterable[Lease]) -> None:
        """Call it once the request with their outcomes has succeeded, or has been given up."""
        with self._lock:
            for lease in leases:
                self._held.discard(lease)
                # This refers to the job, and the job to its lease. Without that cycle, the body is freed immediately.
                lease.on_problem = None

    def has_succeeded(self, lease: Lease) -> bool:
        """Whether an earlier attempt has succeeded in this worker. A redrive starts again at attempt 1, and so runs the job again."""
        with self._lock:
            if lease.attempt > self._successes.get(lease.ref, lease.attempt):
                return True
            self._successes.pop(lease.ref, None)
            return False

    def end_handler(self, lease: Lease) -> None:
        with self._lock:
            self._move_to(lease, "writing")

    def finish(self, lease: Lease, is_success: bool) -> None:
        """Call it when the outcome is known."""
        with self._lock:
            self._move_to(lease, "settling")
            if is_success:
                self._successes[lease.ref] = lease.attempt
            if len(self._successes) > SUCCESSES_MAX:
                self._successes.popitem(last=False)

    def note_progress(self, lease: Lease) -> None:
        """Call it if the delivery has stored a step. The queue then counts it as the job's first attempt."""
        lease.attempt = 1

    def check(self, lease: Lease) -> None:
        """Notices whether the lease of a running handler has run out."""
        with self._lock:
            if lease.phase == "running" and lease.has_passed(1):
                self._lose(lease)

    def due_for_extension(self) -> list[Lease]:
        """Also checks each lease. One that has run out is still extended, because a node that takes the queue over restarts its leases."""
        with self._lock:
            due = [lease for lease in self._held if not lease.is_refused and lease.has_passed(EXTEND_SHARE)]
        for lease in due:
            self.check(lease)
        return due

    def note_stale(self, lease: Lease) -> None:
        """Call it if the server has said that the lease is over. That is to be expected once its outcome is on the way."""
        with self._lock:
            lease.is_refused = True
            if lease.phase != "settling":
                self._lose(lease)

    def confirm_extensions(self, leases: Iterable[Lease], stale: Collection[str], sent_at: float) -> None:
        for lease in leases:
            if lease.receipt in stale:
                self.note_stale(lease)
            else:
                lease.started_at = sent_at

    def confirm_acks(self, leases: Iterable[Lease], stale: Collection[str], is_repeat: bool) -> None:
        """In a repeated request, an acknowledgement may be stale because it has worked."""
        with self._lock:
            for lease in leases:
                if lease.receipt not in stale:
                    self._successes.pop(lease.ref, None)
                elif not is_repeat:
                    self._lose(lease)

    def _move_to(self, lease: Lease, phase: Literal["writing", "settling"]) -> None:
        was_running = lease.phase == "running"
        lease.phase = phase
        if was_running and lease.has_passed(1):
            self._lose(lease)

    def _lose(self, lease: Lease) -> None:
        if lease.loss is not None or lease.may_have_succeeded:
            return
        lease.loss = "expired" if lease.has_passed(1) else "removed"
        if lease.phase == "running":
            lease.stop_handler.set()
        if lease.loss == "removed":
            lease.warn(f"job {lease.ref} has lost its lease early, probably because it was cancelled or purged", level=logging.INFO)
            return
        remedy = "if the server was up, a call may have held the GIL that long; raise the lease"
        # Neither is certain, because a node that takes the queue over restarts its leases.
        fate = "may become a dead letter, since that was its last attempt" if lease.is_last_attempt() else "may run again"
        text = f"the lease of job {lease.ref} has run out after {lease.milliseconds / 1000:g} s, so the job {fate}; {remedy}"
        lease.report_problem(LeaseLost(text))
