"""Passes a worker's errors and warnings to its `on_error`, or logs them if it has none.

Only the final failure of a job is logged as an error, and only that goes to Sentry. So an error tracker has one event for each dead letter.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import logging
import threading
from collections import deque
from collections.abc import Callable

from .._concurrency.loops import call_on_loop
from .._concurrency.threads import start_in_thread
from .._concurrency.variables import set_variable
from .._errors import LeaseLost, PicoError, RetryLater
from .._log import log
from . import error_tracker
from .cancellation import is_in_error_listener
from .contexts import Contexts
from .job import Job
from .leases import Lease
from .options import ErrorListener
from .steps.attempts import StepAttempt, current_attempt

#: If `on_error` is this many reports behind, the others are logged.
WAITING_MAX = 20_000


class Reporter:
    """`stop_worker` gets what `on_error` raises."""

    def __init__(
        self,
        on_error: ErrorListener | None,
        contexts: Contexts,
        get_loop: Callable[[], asyncio.AbstractEventLoop],
        stop_worker: Callable[[BaseException], None],
    ) -> None:
        self._on_error = on_error
        self._get_loop = get_loop
        self._stop_worker = stop_worker
        self._contexts = contexts
        self._lock = threading.Lock()
        #: The first one is being reported.
        self._waiting: deque[tuple[BaseException, Job | None]] = deque()

    def is_idle(self) -> bool:
        return not self._waiting

    def report_failure(self, error: BaseException, job: Job, *, may_still_succeed: bool) -> None:
        """The caller holds no lock. It waits for `on_error`, so that one that raises stops the worker before the job's next attempt."""
        if self._on_error is None:
            self.log_failure(error, job, may_still_succeed=may_still_succeed)
        else:
            self._contexts.run(error_tracker.in_current_scope(functools.partial(self._call, error, job)))

    def report_step_failure(self, error: BaseException, attempt: StepAttempt, job: Job) -> None:
        """Like `report_failure`, for what a step's function has raised. That is never the job's final failure."""
        if self._on_error is not None:
            self._contexts.run(error_tracker.in_current_scope(functools.partial(self._call, error, job, attempt)))
            return
        text = "queue %s: attempt %d of the step %r of job %s failed"
        subject = (job.queue, attempt.number, attempt.step, job.ref)
        if isinstance(error, RetryLater) and not attempt.is_last:
            log.warning(f"{text}, and asks for a retry in %g s: %s", *subject, error.delay, error)
        else:
            log.warning(f"{text} permanently" if attempt.is_last else f"{text}, and the step will be retried", *subject, exc_info=error)

    def log_failure(self, error: BaseException, job: Job, *, is_removed: bool = False, may_still_succeed: bool = False) -> None:
        """A job that was cancelled or purged is neither retried nor a dead letter."""
        subject = (job.queue, job.attempt, job.ref)
        is_last_attempt = job._lease.is_last_attempt()
        if isinstance(error, RetryLater) and not is_last_attempt:
            log.warning("queue %s: attempt %d of job %s failed, and asks for a retry in %g s: %s", *subject, error.delay, error)
            return

        text = "queue %s: attempt %d of job %s failed"
        if not is_removed:
            text += ", and the job becomes a dead letter" if is_last_attempt else ", and the job will be retried"
            if may_still_succeed:
                text += ", unless its handler still completes"
        original = error_tracker.original_of(error)
        is_final = is_last_attempt and not is_removed and not may_still_succeed
        if is_final:
            error_tracker.capture(original, job)
        level = logging.ERROR if is_final else logging.WARNING
        if original is error:
            log.log(level, text, *subject, exc_info=error)
        else:
            log.log(level, f"{text}: %s", *subject, str(error), exc_info=original)

    def confirm_failure(self, error: BaseException, job: Job) -> None:
        """Call it if a handler that might still have succeeded has not."""
        if self._on_error is None and job._lease.is_last_attempt() and job._lease.loss != "removed":
            self.log_failure(error, job)

    def confirm_lost_lease(self, lease: Lease) -> LeaseLost | None:
        """Call it if an attempt has failed without an error of its own. Returns what it has reported, if that ends the job."""
        if self._on_error is not None or lease.loss != "expired" or not lease.is_last_attempt():
            return None
        if lease.may_have_result or lease.may_have_succeeded:
            fate = "it has succeeded if a request that failed has stored the result, and otherwise it becomes a dead letter"
            log.warning("queue %s: the lease of job %s ran out while its result was being written; %s", lease.queue, lease.ref, fate)
            return None
        error = LeaseLost("the lease of the job's last attempt ran out before its handler had ended; raise the lease")
        error_tracker.capture(error, lease)
        text = "queue %s: attempt %d of job %s failed, and the job becomes a dead letter"
        log.error(text, lease.queue, lease.attempt, lease.ref, exc_info=error)
        return error

    def report_outage(self, error: PicoError) -> None:
        """This logs nothing, because the client logs an outage once for all its calls."""
        self.report_soon(error, None)

    def report_soon(self, error: BaseException, job: Job | None) -> bool:
        """Returns whether `on_error` will get it. That happens on another thread, since it may be slow, or use the job."""
        with self._lock:
            if self._on_error is None or len(self._waiting) >= WAITING_MAX:
                return False
            if not self._waiting:
                start_in_thread(self._call_for_waiting)
            self._waiting.append((error, job))
            return True

    def _call_for_waiting(self) -> None:
        while True:
            with self._lock:
                error, job = self._waiting[0]
            self._contexts.run(functools.partial(self._call, error, job))
            with self._lock:
                self._waiting.popleft()
                if not self._waiting:
                    return

    def _call(self, error: BaseException, job: Job | None, attempt: StepAttempt | None = None) -> None:
        assert self._on_error is not None
        set_variable(current_attempt, attempt)
        set_variable(is_in_error_listener, True)
        try:
            returned = self._on_error(error, job)
            if inspect.isawaitable(returned):
                call_on_loop(self._get_loop(), lambda: returned)
        except BaseException as failure:
            # This mistake shows only in the first outage, and would then stop all workers of a deployment together.
            if job is None and _is_attribute_of_none(failure):
                log.exception("on_error has failed in an outage (%s), and the worker goes on; check whether the job is None", error)
                return
            if failure is not error:
                log.error("on_error has raised %r, which stops the worker, while it was reporting this error", failure, exc_info=error)
            self._stop_worker(failure)


def _is_attribute_of_none(error: BaseException) -> bool:
    return isinstance(error, AttributeError) and error.name is not None and error.obj is None
