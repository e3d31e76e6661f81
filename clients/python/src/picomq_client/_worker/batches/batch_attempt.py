"""One call of a handler of `work_batch`, and the outcome that it gives to each job.

To the worker it is one attempt, with one thread, one timeout and one use of the hook `around`. Each job also has its own (`member.py`).

Invariants:
- No job has its outcome before the handler has ended or timed out.
- A timeout fails every job, even one that the handler has passed to `succeed`, unless the handler still completes without having noticed.
- If the hook fails after the handler has returned, no job succeeds, since the hook may have been committing their work.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence

from ..._concurrency.loops import Ending
from ..._concurrency.threads import start_in_thread
from ..._errors import PicoError
from ..._json import Document
from ..attempt import FLUSH_SECONDS_MAX, START_WAIT_SECONDS_MAX, Attempt
from ..callbacks import is_async
from ..handling import Abandoned, AttemptDeps, Handling
from ..invocation import Invocation
from ..job import Job
from ..lease_hold import hold_lease
from ..leases import Lease
from ..outcomes import Outcome, is_final, only_error_of
from ..output import EncodedResult
from .job_batch import JobBatch
from .member import Member
from .options import BatchHandler

#: How long a batch waits for the check of its leases. That matters only in an outage.
CHECK_SECONDS_MAX = 1
#: The most threads that store the results of one batch, and the most that report the starts of its jobs.
RESULT_THREADS_MAX = 16
NO_RESULT_GIVEN = "call batch.succeed(job, result) for each job, because the value that a handler of work_batch returns is ignored"


class _BatchLease(Lease):
    """Stands for the leases of all jobs. The queue does not know it, so it never runs out."""

    def has_passed(self, share: float) -> bool:
        return False


class _BatchHandling(Handling):
    def __init__(self, deps: AttemptDeps, lease: Lease, members: Sequence[Member]) -> None:
        super().__init__(deps, lease, None)
        # The members themselves would make a cycle.
        self._cancellations = [member.job.cancelled for member in members]
        self.batch = JobBatch([], self._cancellation)
        self.has_handler_returned = False
        self.has_returned_value = False

    def run_batch(self, handler: BatchHandler, jobs: list[Job]) -> None:
        """The hook gets the first job."""
        batch = JobBatch(jobs, self._cancellation)
        self.batch = batch

        def call(_: Job) -> object:
            return handler(list(jobs), batch)

        async def call_async(job: Job) -> object:
            return call(job)

        self._invocation = Invocation(call_async if is_async(handler) else call, self._deps.settings.around, self._deps.loop.get)
        self.run(jobs[0])

    def may_still_succeed(self) -> bool:
        """A handler that has seen the cancel of one job may have left out the others too."""
        return super().may_still_succeed() and not any(cancellation.was_seen for cancellation in self._cancellations)

    def _conclude(self, get_result: Callable[[], object]) -> object:
        try:
            self.has_returned_value = super()._conclude(get_result) is not None
            self.has_handler_returned = True
        finally:
            self.batch._end()
        return None


class BatchAttempt(Attempt):
    def __init__(self, deps: AttemptDeps, handler: BatchHandler, members: Sequence[Member], *, has_waited: bool) -> None:
        """If the jobs have waited, it first asks the server whether any of them was cancelled meanwhile."""
        first = members[0]
        limits = {name: any(member.message.get(name) for member in members) for name in ("ordered", "holdsKey", "holdsSlot")}
        message: Document = {**first.message, **limits, "headers": []}
        super().__init__(deps, message, _BatchLease(first.lease.queue, message))
        self.lease.on_problem = first.lease.on_problem
        self.members = members
        #: What the worker must send for each job. These first values count only if the worker is interrupted.
        self.outcomes: dict[Member, Outcome] = {member: Outcome("retry", member.lease, "the worker was interrupted") for member in members}
        self._batch_handling = _BatchHandling(deps, self.lease, members)
        self.handling = self._batch_handling
        self._handler = handler
        self._has_waited = has_waited
        #: The members that still had their leases at the start.
        self._started: list[Member] = []
        #: The number of jobs that the handler has got.
        self._job_count = 0
        self._has_reported_starts = False
        #: In an outage, these keep the jobs from each waiting out the same time limit in turn.
        self._has_abandoned_result = False
        self._has_flush_timed_out = False
        for member in members:
            member.join(self.handling)

    def is_watched(self) -> bool:
        return False

    def report_start_if_due(self) -> None:
        if not self._has_reported_starts and self._is_start_due():
            self._has_reported_starts = True
            _report_starts(member for member in self.members if member.lease.is_first_delivery and member.lease.loss is None)

    def follow_leases(self) -> None:
        """The batch has lost its lease once all its jobs have. `cancel_coroutines` then ends its handler."""
        self.lease.is_refused = all(member.lease.is_refused for member in self.members)
        if all(member.lease.loss is not None for member in self.members):
            self.lease.loss = self.members[0].lease.loss

    def run(self) -> Outcome | None:
        """Fills in `outcomes`. Returns None if the handler was abandoned meanwhile, so that `take_over` does that."""
        jobs = self._prepare_jobs()
        self._job_count = len(jobs)
        ending = Ending.of(lambda: self._batch_handling.run_batch(self._handler, jobs) if jobs else None)
        if ending.error is not None:
            self._errors.append(ending.error)
        if isinstance(ending.error, Abandoned):
            self._leave_abandoned_attempt()
            return None
        self._assign_endings(ending.error)
        self._run_members()
        self._free_locals()
        return Outcome("ack", self.lease)

    def take_over(self, free_slot: Callable[[], None], would_delay_stop: Callable[[], bool]) -> Outcome:
        ending: Ending[object] = Ending.of(self.handling.take_over)
        assert ending.error is not None
        self._errors.append(ending.error)
        ending.error = self._error_for_all(ending.error)
        outcomes = {}
        for member in self._started:
            member.lease.stop_handler.set()
            member.ending = ending
            with _keeping_traceback(ending.error):
                outcomes[member] = member.report_timeout()
        free_slot()
        if any(outcome.kind != "release" for outcome in outcomes.values()):
            hold_lease(self.lease, self._message, self.handling, would_delay_stop)
        if (late_ending := self.handling.take_late_ending()) is not None:
            self._assign_endings(late_ending.error)
            self._run_members()
        else:
            for member, outcome in outcomes.items():
                with self._sharing_flush_limit(member):
                    member.end_after_timeout(outcome)
            self.outcomes.update(outcomes)
        self._leave_abandoned_attempt()
        return Outcome("retry", self.lease)

    def _prepare_jobs(self) -> list[Job]:
        """Returns the jobs that the handler gets."""
        if self._has_waited:
            self._check_leases()
        for member in self.members:
            self._deps.leases.check(member.lease)
            if member.lease.loss is not None:
                self.outcomes[member] = Outcome("release", member.lease)
                continue
            self._started.append(member)
        # The requests for stored results then run at the same time.
        _report_starts(member for member in self._started if not member.lease.is_first_delivery)
        deadline = time.monotonic() + START_WAIT_SECONDS_MAX
        return [member.job for member in self._started if member.needs_handler(max(0, deadline - time.monotonic()))]

    def _check_leases(self) -> None:
        """If the request fails, the batch runs with what the extensions have shown."""
        leases = {member.lease.receipt: member.lease for member in self.members}
        has_ended = threading.Event()

        def check() -> None:
            try:
                with contextlib.suppress(PicoError):
                    for receipt in self._deps.routes.settle({"check": list(leases)})["stale"]:
                        self._deps.leases.note_stale(leases[receipt])
            finally:
                has_ended.set()

        start_in_thread(check)
        has_ended.wait(CHECK_SECONDS_MAX)

    def _assign_endings(self, error: BaseException | None) -> None:
        given = self._batch_handling.batch._end()
        has_hook_failed = error is not None and self._batch_handling.has_handler_returned
        common: Ending[object] = Ending()
        common.value = None
        common.error = None if error is None else self._error_for_all(error)
        if error is None and self._batch_handling.has_returned_value:
            common.value = EncodedResult(None, NO_RESULT_GIVEN)
            self._warn_of_missing_results([member for member in self._started if member.job not in given])
        for member in self._started:
            ending = given.pop(member.job, common)
            member.ending = common if has_hook_failed and ending.error is None else ending
            if ending.error is not None:
                self._errors.append(ending.error)

    @staticmethod
    def _warn_of_missing_results(members: list[Member]) -> None:
        """One warning is enough for a batch."""
        if first := next((member for member in members if member.output is not None), None):
            first.lease.warn(f"job {first.lease.ref} succeeds without a result; {NO_RESULT_GIVEN}")

    def _error_for_all(self, error: BaseException) -> BaseException:
        if self._job_count == 1 or not is_final(error):
            return error
        ordinary = RuntimeError(
            f"a PermanentError for {self._job_count} jobs is an ordinary failure; use batch.fail to say which job is at fault"
        )
        ordinary.__cause__ = only_error_of(error)
        return ordinary.with_traceback(error.__traceback__)

    def _run_members(self) -> None:
        """Failures stay on this thread, because they may share an exception, and raising it changes its traceback."""
        with_results: deque[Member] = deque()
        others: list[Member] = []
        for member in self._started:
            (with_results if member.output is not None and member.ending.error is None else others).append(member)
        thread_count = min(len(with_results) - 1, RESULT_THREADS_MAX)
        ended_threads = threading.Semaphore(0)

        def store_results() -> None:
            try:
                with contextlib.suppress(IndexError):
                    while True:
                        self._store_result_of(with_results.popleft())
            finally:
                ended_threads.release()

        for _ in range(thread_count):
            start_in_thread(store_results)
        for member in others:
            with self._sharing_flush_limit(member):
                self._run_member(member)
        store_results()
        for _ in range(thread_count + 1):
            ended_threads.acquire()

    def _store_result_of(self, member: Member) -> None:
        if self._has_abandoned_result:
            self.outcomes[member] = member.give_up_result()
            return
        self._run_member(member)
        if member.is_result_given_up_at_stop:
            self._has_abandoned_result = True

    @contextlib.contextmanager
    def _sharing_flush_limit(self, member: Member) -> Iterator[None]:
        if self._has_flush_timed_out:
            member.flush_seconds = 0
        started_at = time.monotonic()
        yield
        if time.monotonic() - started_at >= FLUSH_SECONDS_MAX:
            self._has_flush_timed_out = True

    def _run_member(self, member: Member) -> None:
        with _keeping_traceback(member.ending.error):
            outcome = member.run()
        assert isinstance(outcome, Outcome), "only the batch as a whole is abandoned, and no exchange carries its results"
        self.outcomes[member] = outcome


def _report_starts(members: Iterable[Member]) -> None:
    """It does not wait for the requests."""
    outputs = deque(member.output for member in members if member.output is not None)

    def write_starts() -> None:
        with contextlib.suppress(IndexError):
            while True:
                outputs.popleft().write_start()

    for _ in range(min(len(outputs), RESULT_THREADS_MAX)):
        start_in_thread(write_starts)


@contextlib.contextmanager
def _keeping_traceback(error: BaseException | None) -> Iterator[None]:
    """Each job raises the error again, which would add the same frames to its traceback a thousand times."""
    traceback = None if error is None else error.__traceback__
    yield
    if error is not None:
        error.__traceback__ = traceback
