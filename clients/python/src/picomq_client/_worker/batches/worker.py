"""The loop behind `work_batch`. It is that of `work`, but its jobs wait in `Gathering`, and a thread runs a whole batch of them."""

from __future__ import annotations

import asyncio
import math
import time

from ..._http.transport import Transport
from ..._json import Document
from ..attempt import Attempt
from ..leases import Lease
from ..outcomes import Outcome
from ..queues.replies import ReceivedJob
from ..worker import RECEIVE_MAX, TICK_SECONDS, Poll, Worker
from .batch_attempt import BatchAttempt
from .gathering import Gathering, WaitingBatch
from .member import Member
from .options import BatchSettings

#: How long an interrupted worker waits for the release of the jobs that it has not started.
RELEASE_SECONDS_MAX = 2
RELEASE_CHECK_SECONDS = 0.01
#: A worker that asks for jobs has room for one more batch, but the other jobs of the same response may fill all further ones.
RETRIES_PER_RECEIVE = 1


class BatchWorker(Worker):
    _runs_steps = False

    def __init__(self, transport: Transport, settings: BatchSettings, loop: asyncio.AbstractEventLoop | None) -> None:
        super().__init__(transport, settings, loop)
        self._handler = settings.batch_handler
        self._gathering = Gathering(settings)
        #: The monotonic time for which a thread has last been started to call `_advance`.
        self._timer_at = math.inf

    def _note_exit(self) -> None:
        """The process may end next, and the calling thread may be the only one that runs batches."""
        with self._lock:
            self.request_stop()
            if self._has_ended.is_set() or not self._release_waiting_jobs():
                return
            self._advance()
        deadline = time.monotonic() + RELEASE_SECONDS_MAX
        while time.monotonic() < deadline:
            with self._lock:
                if not self._outcomes and self._exchange_count == 0:
                    return
            time.sleep(RELEASE_CHECK_SECONDS)

    def _release_waiting_jobs(self) -> bool:
        """Returns whether there were any."""
        members = self._gathering.take_all()
        for member in members:
            self._free_slot(member)
            self._add_outcome(Outcome("release", member.lease))
        return bool(members)

    def _admit(self, lease: Lease, message: Document) -> bool:
        return self._gathering.accepts(message) and super()._admit(lease, message)

    def _start_attempt(self, job: ReceivedJob, lease: Lease) -> None:
        self._gathering.add(Member(self._attempt_deps[job.queue], job.message, lease))

    def _carries_results(self) -> bool:
        """A batch ends as a whole, once its own threads have stored all its results."""
        return False

    def _usable_slots(self, free_slots: int) -> int:
        slots = max(0, min(free_slots - self._gathering.empty_slots, RECEIVE_MAX))
        return self._gathering.slots_to_fill(slots, are_last=not self._quota.can_grant_slots())

    def _receive_options(self, slots: int, wait_ms: int) -> Document:
        return {**super()._receive_options(slots, wait_ms), "retriesMax": RETRIES_PER_RECEIVE}

    def _must_end_poll(self) -> bool:
        gathering = self._gathering
        return super()._must_end_poll() or gathering.is_completing() or self._free_slots < gathering.empty_slots

    def _create_poll(self) -> Poll:
        if not self._gathering.is_completing():
            return super()._create_poll()
        self._gathering.begin_completing_poll()
        # It does not wait, so the server has nothing to interrupt.
        return Poll(self._take_slots(), is_interrupted=True, is_immediate=True)

    def _advance(self) -> None:
        if not self._has_ended.is_set():
            self._advance_batches()
        super()._advance()

    def _advance_batches(self) -> None:
        gathering = self._gathering
        if self._poll is None:
            gathering.end_completing_poll()
        is_ending = self._is_stopping() or self._retirement.has_begun()
        if is_ending or self._isolation.is_paused() or self._quota.is_used_up():
            gathering.stop_filling()
        can_start_handlers = self._loop.is_running() and not self._loop.is_blocked() and not self._overruns.are_too_many()
        # After an error, as when the queue is deleted or the token revoked, the outcomes of another batch could not be reported.
        if can_start_handlers and self._failure is None:
            is_receiving = self._poll is not None or self._exchange_count > 0 or bool(self._outcomes) or self._wanted_slots() > 0
            for batch in gathering.take_startable(is_receiving=is_receiving):
                self._start_batch(batch)
        else:
            gathering.note_delay()
        if is_ending:
            self._release_waiting_jobs()
        self._set_timer(gathering.due_at())

    def _set_timer(self, due_at: float) -> None:
        """The worker's ticks are too coarse for a short wait. A long one gets its thread only after the last tick before its end."""
        if due_at == self._timer_at or not 0 < due_at - time.monotonic() <= 2 * TICK_SECONDS:
            return
        self._timer_at = due_at

        def advance_when_due() -> None:
            time.sleep(max(0, due_at - time.monotonic()))
            with self._lock:
                self._advance()

        self._start_task(advance_when_due)

    def _start_batch(self, batch: WaitingBatch) -> None:
        deps = self._attempt_deps[batch.members[0].lease.queue]
        attempt = BatchAttempt(deps, self._handler, batch.members, has_waited=batch.has_waited)
        self._attempts.update(batch.members)
        self._start_on_thread(attempt)

    def _watch(self, attempt: Attempt) -> None:
        if isinstance(attempt, BatchAttempt):
            attempt.follow_leases()
        super()._watch(attempt)

    def _finish_attempt(self, attempt: Attempt, outcome: Outcome) -> None:
        """The outcome of a batch as a whole means nothing, here and in `_end_attempt`."""
        assert isinstance(attempt, BatchAttempt)
        self._attempts.remove(attempt)
        for member, own_outcome in attempt.outcomes.items():
            super()._finish_attempt(member, own_outcome)
        self._gathering.note_end(len(attempt.members))
        self._advance()

    def _free_slot(self, attempt: Attempt) -> None:
        """It gets a whole batch only after a timeout, as `_end_attempt` does."""
        if not isinstance(attempt, BatchAttempt):
            super()._free_slot(attempt)
            return
        self._gathering.note_end(len(attempt.members))
        for member in attempt.members:
            self._retirement.note_timeout(member)
            super()._free_slot(member)

    def _end_attempt(self, attempt: Attempt, outcome: Outcome) -> None:
        if not isinstance(attempt, BatchAttempt):
            super()._end_attempt(attempt, outcome)
            return
        self._attempts.remove(attempt)
        for member, own_outcome in attempt.outcomes.items():
            super()._end_attempt(member, own_outcome)
