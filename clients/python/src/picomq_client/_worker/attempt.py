"""Takes one delivery from the start of its handler to its outcome.

Invariants:
- A handler that has seen its job cancelled has not succeeded, even if it returns. One that never saw it cannot have obeyed it.
- A coroutine is run to its end before its job succeeds.
- A job with output is acknowledged only after its result is stored, or if it never can be. Its lease is kept until then.
- An attempt with steps lasts until those that are running are stored, and they may overrule the handler's outcome (`Delivery.drain`).
"""

from __future__ import annotations

import asyncio
import functools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from .._errors import LeaseLost, PermanentError, RetryLater, Snooze
from .._json import Document
from .cancellation import Cancellation
from .invocation import Invocation, UnusableHook
from .job import Job
from .leases import Lease, Leases
from .options import WorkOptions
from .outcomes import Outcome, describe_failure, only_error_of, summarize
from .output import Output
from .reporter import Reporter
from .routes import Routes
from .signals import is_request_to_exit
from .steps.delivery import Delivery, DeliveryDeps

#: A handler that has written nothing for this long gets a request that only reports its start.
START_DELAY_SECONDS = 0.1
#: A later attempt runs after this long, even if the server has not said whether an earlier one left a result.
START_WAIT_SECONDS_MAX = 10
#: The outcome of a failed attempt waits this long for its reports. The server takes none afterwards.
FLUSH_SECONDS_MAX = 10
OUTPUT_HEADER = {"name": "pico-output", "value": "true"}


@dataclass(frozen=True)
class AttemptDeps:
    routes: Routes
    leases: Leases
    reporter: Reporter
    options: WorkOptions
    #: Returns the event loop for coroutines.
    get_loop: Callable[[], asyncio.AbstractEventLoop]
    #: Stops the worker, which then raises this.
    on_exit: Callable[[BaseException], None]


class Attempt:
    def __init__(self, deps: AttemptDeps, message: Document, lease: Lease) -> None:
        self.lease = lease
        self.output = Output(deps.routes, deps.leases, lease) if OUTPUT_HEADER in message.get("headers", ()) else None
        self._deps = deps
        self._message = message
        self._created_at = time.monotonic()
        self._cancellation = Cancellation(lease.stop_handler, lambda: deps.leases.check(lease))
        self._invocation = Invocation(deps.options.handler, deps.options.around, deps.get_loop)
        self._steps_lock = threading.Lock()
        self._steps: Delivery | None = None
        self._is_result_stored = False

    def report_start_if_due(self) -> None:
        if self.output is not None and time.monotonic() - self._created_at >= START_DELAY_SECONDS:
            self.output.start()

    def run(self) -> Outcome:
        routes = self._deps.routes
        open_steps = functools.partial(self._open_steps, threading.current_thread())
        job = Job(routes.transport, routes.queue, self._message, self._cancellation, self.output, open_steps)
        self.lease.job = job
        try:
            return self._succeed(job)
        except UnusableHook as error:
            self._deps.on_exit(error)
            return Outcome("release", self.lease)
        except BaseException as error:
            return self._fail(job, only_error_of(error))
        finally:
            if self.output is not None:
                self.output.close()

    def _succeed(self, job: Job) -> Outcome:
        if self._has_stored_result():
            return Outcome("ack", self.lease)
        result = self._run_handler(job)
        if self._cancellation.was_seen:
            raise LeaseLost("the handler has returned after its job was cancelled, or its lease had run out")
        if self.output is not None and not self._is_result_stored:
            self._deps.leases.end_handler(self.lease)
            return self._outcome_of_result(self.output.finish(result))
        return Outcome("ack", self.lease)

    def _outcome_of_result(self, status: str | None) -> Outcome:
        """A job whose result was rejected is acknowledged, since its work is done. The queue tells its readers that there is no result."""
        if status == "stale":
            return Outcome("retry", self.lease, "the lease was lost before the result was stored")
        if status != "abandoned":
            return Outcome("ack", self.lease)
        # Another delivery can still store a result. A stop is not the job's fault, and so costs no attempt.
        if self._deps.routes.stopped_at is not None:
            return Outcome("release", self.lease)
        return Outcome("retry", self.lease, "the handler succeeded, but its result could not be stored")

    def _has_stored_result(self) -> bool:
        """An earlier delivery may have stored a result, and died before its acknowledgement."""
        is_first_delivery = self._message["attempt"] == 1 and not self._message.get("redelivered")
        if self.output is None or is_first_delivery:
            return False
        self.output.start()
        status = self.output.flush(START_WAIT_SECONDS_MAX)
        if status == "stale":
            raise LeaseLost("the job was cancelled, or its lease had run out, before its handler started")
        return status == "finished"

    def _run_handler(self, job: Job) -> object:
        try:
            result = self._invocation.run(job, self._note_hook_error)
            self._store_result_before_losers_end(result)
            return result
        except BaseException as error:
            # A halt would take this exception's place.
            if is_request_to_exit(error):
                self._deps.on_exit(error)
            raise
        finally:
            halt = None if self._steps is None else self._steps.drain()
            if halt is not None:
                raise halt

    def _note_hook_error(self, error: BaseException) -> None:
        if is_request_to_exit(error):
            self._deps.on_exit(error)
        else:
            text = f"around has failed after the handler of job {self.lease.ref}, which does not affect the job: {summarize(error)}"
            self.lease.warn(text, cause=error)

    def _store_result_before_losers_end(self, result: object) -> None:
        """A user who has stopped a step is waiting for the result. Only the acknowledgement, which frees the key, waits for that step."""
        if self.output is None or self._steps is None or self._cancellation.was_seen:
            return
        if self._steps.end_if_only_losers_run():
            self._is_result_stored = self.output.finish(result) == "finished"

    def _open_steps(self, handler_thread: threading.Thread) -> Delivery:
        deps = self._deps
        with self._steps_lock:
            if self._steps is None:
                self._steps = Delivery(
                    DeliveryDeps(deps.routes, deps.leases, self.lease, self._cancellation, handler_thread, deps.options.sleep_after)
                )
            return self._steps

    def _fail(self, job: Job, error: BaseException) -> Outcome:
        if is_request_to_exit(error):
            self._deps.on_exit(error)
        # The loss of a lease is reported where it is noticed.
        if not isinstance(error, Snooze | LeaseLost):
            self._deps.reporter.report_failure(error, job)
        if self.output is not None:
            self._deps.leases.end_handler(self.lease)
            # The readers of the output see each attempt that has failed.
            if not isinstance(error, Snooze):
                self.output.start()
            self.output.flush(FLUSH_SECONDS_MAX)
        if isinstance(error, Snooze):
            return Outcome("snooze", self.lease, delay=error.delay)
        if isinstance(error, PermanentError):
            return Outcome("reject", self.lease, describe_failure(error))
        return Outcome("retry", self.lease, describe_failure(error), error.delay if isinstance(error, RetryLater) else None)
