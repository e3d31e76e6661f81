"""The user's part of an attempt: its hook, its handler and its steps, until they have ended or the worker has *abandoned* them.

Python cannot end a thread. So at a timeout, or if the event loop has closed, another thread takes the attempt over.

Invariants:
- Either `run` or `take_late_ending` gives the result, never both.
- A handler that has seen its job cancelled has not succeeded, even if it returns. One that never saw it cannot have obeyed it.
- It lasts until the steps that are running are stored, and they may overrule the handler's outcome (`Delivery.drain`).
- An abandoned handler starts no step. The value of a step that is running is still stored, unless it was cancelled.
- It succeeds only if it has done all its work: nothing has told it to stop, and its hook has ended normally while the lease was held.
- Its `PermanentError` counts whenever its return would, because a retry would repeat its effects. Any other error stays a timeout.
- If its ending does not count, its hook sees the timeout, and so does not commit.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any, NoReturn

from .._concurrency.loops import LOOP_CLOSED, Ending
from .._concurrency.variables import set_variable
from .._concurrency.watched_pool import unfinished_calls
from .._errors import LeaseLost
from .._json import Document
from .._log import log
from .cancellation import Cancellation
from .command_defaults import command_defaults
from .handler_loop import HandlerLoop
from .invocation import Invocation
from .job import Job
from .leases import Lease, Leases
from .options import WorkSettings
from .outcomes import is_final, summarize
from .output import Output
from .reporter import Reporter
from .routes import Routes
from .signals import is_request_to_exit
from .steps.delivery import Delivery
from .steps.running_steps import handler_lease
from .steps.state import DeliveryDeps


@dataclass(frozen=True)
class AttemptDeps:
    """All of a worker's attempts in one queue share these."""

    routes: Routes
    leases: Leases
    reporter: Reporter
    settings: WorkSettings
    loop: HandlerLoop
    #: Stops the worker, which then raises this.
    on_exit: Callable[[BaseException], None]
    #: Whether the worker is going to raise an error.
    is_exiting: Callable[[], bool]
    #: Whether the worker's next exchange is likely to be able to carry a small result.
    carries_results: Callable[[], bool]


class Abandoned(BaseException):
    """Raised by `Handling.run` if another thread has taken the attempt over."""


class NeverStarted(Exception):
    """The event loop has not started the handler's task within the timeout, which is not this job's fault."""


class Handling:
    def __init__(self, deps: AttemptDeps, lease: Lease, output: Output | None) -> None:
        self.has_ended = False
        self.is_result_stored = False
        self._deps = deps
        self._lease = lease
        self._output = output
        self._cancellation = Cancellation(lease.stop_handler, lambda: deps.leases.check(lease))
        self._invocation = Invocation(deps.settings.handlers[lease.queue], deps.settings.around, deps.loop.get)
        self._started_at = math.inf
        self._pool_calls: set[Future[Any]] = set()
        self._lock = threading.Lock()
        self._steps: Delivery | None = None
        #: What the steps raise once the worker has interrupted the handler.
        self._halt: LeaseLost | None = None
        self._abandoned_for: Exception | None = None
        self._late_ending: Ending[object] | None = None
        #: Whether the attempt has its outcome, so that a return is too late.
        self._is_decided = False

    def create_job(self, message: Document) -> Job:
        """Call it on the thread that will call `run`."""
        thread = threading.current_thread()
        transport = self._deps.routes.transport
        job: Job = Job(
            transport,
            self._lease,
            message,
            self._cancellation,
            self._output,
            lambda: self._open_steps(thread),
            self._deps.reporter.report_step_failure,
            self._step_errors,
        )
        if command_defaults.create_step_guard is not None and self._deps.settings.around is not None:
            job._step_guard = command_defaults.create_step_guard(job)
        return job

    def uses_loop(self) -> bool:
        return self._invocation.loop is not None

    def run(self, job: Job) -> object:
        """Returns the job's result, or raises what decides its outcome."""
        self._started_at = time.monotonic()
        set_variable(unfinished_calls, self._pool_calls)
        set_variable(handler_lease, self._lease)
        ending = Ending.of(lambda: self._invocation.run(job, self._conclude, self._note_hook_error))
        with self._lock:
            if (ending.error is None or is_final(ending.error)) and self.may_still_succeed():
                self._late_ending = ending
            has_succeeded_late = self._late_ending is not None and ending.error is None
            self.has_ended = True
        if self._abandoned_for is None:
            return ending.unwrap()
        if ending.error is None or (self._invocation.has_returned_late and not is_final(ending.error)):
            self._warn_of_late_return(has_succeeded=has_succeeded_late)
        raise Abandoned from ending.error

    def failed_step_of(self, error: BaseException) -> str | None:
        return None if self._steps is None else self._steps.failed_step_of(error)

    def has_failed(self, step: str) -> bool:
        return self._steps is not None and self._steps.has_failed(step)

    def reopen_failures(self, error: BaseException) -> None:
        """Call it if the job is about to die of this error. After a timeout, a compensation may have had its effect without a record."""
        if self._steps is not None and self._abandoned_for is None:
            self._steps.reopen_failures(error)

    def wait_for_step_reports(self) -> None:
        """Call it outside the hook. An `on_error` that raises for a step's error then stops the worker before the job's next delivery."""
        if self._steps is not None:
            self._steps.failure_reports.wait()

    def prepare_snooze(self) -> None:
        if self._steps is not None:
            self._steps.prepare_snooze()

    def _step_errors(self) -> list[BaseException]:
        return [] if self._steps is None else self._steps.step_errors()

    def take_step_errors(self) -> list[BaseException]:
        """Call it once the outcome is known. It also returns the errors that the handler has caught."""
        return [] if self._steps is None else self._steps.take_errors()

    def cancel_if_lease_is_lost(self) -> None:
        """This does not follow `job.cancelled`, which also becomes true when the job goes to sleep."""
        if self._lease.loss is not None:
            reason = LeaseLost(f"job {self._lease.ref} was cancelled, or its lease has run out")
            self._invocation.cancel(reason, self._interrupt)
            # The handler's task has ended then, but those of its steps have not.
            if self.uses_loop() and self._steps is not None and self._steps.is_draining():
                self._interrupt(reason)

    def abandon_if_stuck(self) -> bool:
        """Returns True, at most once, if the caller must call `take_over`."""
        reason: Exception
        if self._has_lost_loop():
            reason = RuntimeError(LOOP_CLOSED)
        elif self._has_timed_out():
            reason = TimeoutError(f"the handler timed out after {self._deps.settings.timeout:g} s")
        else:
            return False
        with self._lock:
            if self.has_ended or self._abandoned_for is not None:
                return False
            self._abandoned_for = reason
            return True

    def take_over(self) -> NoReturn:
        """Tells an abandoned handler to stop, and raises what decides its outcome, unless it still returns."""
        reason = self._abandoned_for
        assert reason is not None
        if self.uses_loop():
            self._deps.loop.probe()
        if (ending := self._invocation.ending_inside_hook()) is not None:
            # An error of the handler comes first.
            ending.unwrap()
            raise TimeoutError("the handler has returned, but around has not ended in time")
        if self._steps is not None:
            self._steps.note_timeout(reason)
        traceback = self._invocation.current_traceback()
        overruling = _copy_of(reason)
        self._invocation.overrule(overruling)
        is_waiting_for_loop = self.uses_loop() and not self._invocation.has_task_started
        self._invocation.cancel(overruling, self._interrupt)
        self._interrupt(reason)
        if self._steps is not None:
            self._steps.wait_for_sends()
        if is_waiting_for_loop:
            raise NeverStarted
        raise reason.with_traceback(traceback)

    def is_abandoned(self) -> bool:
        return self._abandoned_for is not None

    def holds_thread(self) -> bool:
        """Whether the handler or its hook still runs, or a call that it has passed to `asyncio.to_thread` on the worker's own loop."""
        return not self.has_ended or bool(self._pool_calls)

    def may_still_succeed(self) -> bool:
        """Whether an abandoned handler would succeed if it returned now."""
        if not isinstance(self._abandoned_for, TimeoutError) or self.has_ended or self._is_decided:
            return False
        if self._invocation.has_failed() or self._cancellation.was_seen:
            return False
        self._deps.leases.check(self._lease)
        return self._lease.loss is None and (self._steps is None or not self._steps.has_refused_call)

    def is_undecided(self) -> bool:
        """Whether `take_late_ending` may yet overrule a timeout."""
        return self.may_still_succeed() or self._late_ending is not None

    def take_late_ending(self) -> Ending[object] | None:
        """Returns the result or the `PermanentError` of an abandoned handler, if that counts. A later one does not."""
        with self._lock:
            self._is_decided = True
            ending = self._late_ending
            self._late_ending = None
            return ending

    def _warn_of_late_return(self, *, has_succeeded: bool) -> None:
        """This goes to the log, because the worker may have ended, and `on_error` must not be called then."""
        if has_succeeded:
            consequence = "the job succeeds all the same; raise the timeout if it is normal to take this long"
        elif isinstance(self._abandoned_for, TimeoutError) and not self._cancellation.was_seen:
            consequence = (
                "the attempt has failed all the same, so a retry repeats what it did outside steps; "
                "raise the timeout, or check job.cancelled before an effect such as a commit"
            )
        else:
            return
        seconds = time.monotonic() - self._started_at
        text = "queue %s: the handler of job %s has returned after its timeout, in %.1f s; %s"
        log.warning(text, self._lease.queue, self._lease.ref, seconds, consequence)

    def _has_lost_loop(self) -> bool:
        """Its tasks, and the steps in them, will then never end."""
        return self.uses_loop() and self._deps.loop.is_closed()

    def _has_timed_out(self) -> bool:
        """A job that has slept gets a new timeout with its new delivery. So a wait during which it stayed here restarts the timeout too."""
        timeout = self._deps.settings.timeout
        if timeout is None or time.monotonic() - self._started_at < timeout:
            return False
        return self._steps is None or self._steps.seconds_since_waiting() >= timeout

    def _interrupt(self, reason: BaseException) -> None:
        with self._lock:
            self._halt = self._halt or LeaseLost(str(reason))
            if self._steps is not None:
                self._steps.interrupt(self._halt)
        self._lease.stop_handler.set()

    def _conclude(self, get_result: Callable[[], object]) -> object:
        """Returns or raises what the hook sees."""
        try:
            result = self._with_steps(get_result)
        except BaseException as error:
            if self._abandoned_for is None or (is_final(error) and self.may_still_succeed()):
                raise
            raise _copy_of(self._abandoned_for) from error
        if self._abandoned_for is not None and not self.may_still_succeed():
            raise _copy_of(self._abandoned_for)
        return result

    def _with_steps(self, get_result: Callable[[], object]) -> object:
        try:
            result = get_result()
            if self._lease.may_have_messages:
                self._open_steps(threading.current_thread()).load()
            if self._steps is not None:
                self._steps.note_return()
            self._store_result_before_losers_end(result)
        except BaseException as error:
            if self._steps is not None:
                self._steps.note_error(error)
            # A halt would take this exception's place.
            if is_request_to_exit(error):
                self._deps.on_exit(error)
                # The signal has interrupted only the wait for a coroutine, whose steps would hold up the exit.
                self._invocation.cancel(LeaseLost("the worker was interrupted"), self._interrupt)
            raise
        finally:
            if self._steps is not None:
                halt = self._steps.halt if self._has_lost_loop() else self._steps.drain()
                # The handler knows nothing of the worker's halt unless that has refused one of its calls.
                is_unnoticed = halt is self._halt and self.may_still_succeed()
                if halt is not None and not is_unnoticed:
                    # It takes the place of the exception that has only carried it through the handler.
                    raise halt from halt.__cause__
        if self._cancellation.was_seen:
            raise LeaseLost("the handler has returned after its job was cancelled, or its lease had run out")
        if self._steps is not None and not self.is_result_stored:
            self._steps.raise_unawaited_failure()
        return result

    def _note_hook_error(self, error: BaseException) -> None:
        if is_request_to_exit(error):
            self._deps.on_exit(error)
        else:
            text = f"around has failed after the handler of job {self._lease.ref}, whose own error counts: {summarize(error)}"
            self._lease.warn(text, cause=error)

    def _store_result_before_losers_end(self, result: object) -> None:
        """A user who has stopped a step is waiting for the result. Only the acknowledgement, which frees the key, waits for that step."""
        if self._output is None or self._steps is None or self._cancellation.was_seen or self._abandoned_for is not None:
            return
        if self._steps.end_if_only_losers_run():
            self.is_result_stored = self._output.finish(self._output.encode_result(result)) == "finished"

    def _open_steps(self, handler_thread: threading.Thread) -> Delivery:
        deps = self._deps
        with self._lock:
            if self._steps is None:
                sleep_after, stop = deps.settings.sleep_after, deps.settings.stop
                self._steps = Delivery(
                    DeliveryDeps(deps.routes, deps.leases, self._lease, self._output, self._cancellation, handler_thread, sleep_after, stop)
                )
                if self._halt is not None:
                    self._steps.interrupt(self._halt)
            return self._steps


def _copy_of(reason: Exception) -> Exception:
    """The handler's thread raises a copy, because raising an exception changes its traceback."""
    return type(reason)(*reason.args)
