"""The attempt of one job in a batch.

It is an ordinary `Attempt`, so its lease, its output and `on_error` work as they do in `work`. But it calls no handler. It runs after the
batch's handler has ended, and gets its result or its error from there.
"""

from __future__ import annotations

import contextlib
from functools import partial
from typing import NoReturn

from ..._concurrency.loops import Ending
from ..._errors import LeaseLost
from ..._json import Document
from ..attempt import Attempt
from ..handling import AttemptDeps, Handling
from ..job import Job
from ..leases import Lease
from ..outcomes import Outcome
from ..output import Output


class _JobWithoutSteps(Job):
    def _is_replaying(self) -> bool:
        return False

    def _start_taking(self, *_: object) -> NoReturn:
        raise RuntimeError("a job in a batch cannot take messages with next; use work instead of work_batch")

    def _reporting(self) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()


def _refuse_steps() -> NoReturn:
    raise RuntimeError("a job in a batch has no steps, sleeps, waits or calls; use work instead of work_batch")


class _MemberHandling(Handling):
    """Questions about the handler are passed on to the handling of the batch."""

    def __init__(self, deps: AttemptDeps, lease: Lease, output: Output | None, message: Document) -> None:
        super().__init__(deps, lease, output)
        self.job: Job = _JobWithoutSteps(
            deps.routes.transport, lease, message, self._cancellation, output, _refuse_steps, deps.reporter.report_step_failure
        )
        self.of_batch: Handling | None = None
        self.ending: Ending[object] = Ending()

    def create_job(self, message: Document) -> Job:
        return self.job

    def run(self, job: Job) -> object:
        error = self.ending.error
        if error is not None:
            raise error
        if self._cancellation.was_seen:
            raise LeaseLost("the handler has returned after its job was cancelled, or its lease had run out")
        return self.ending.value

    def abandon_if_stuck(self) -> bool:
        return False

    def uses_loop(self) -> bool:
        return self.of_batch is not None and self.of_batch.uses_loop()

    def is_abandoned(self) -> bool:
        return self.of_batch is not None and self.of_batch.is_abandoned()

    def is_undecided(self) -> bool:
        return self.of_batch is not None and self.of_batch.is_undecided()

    def holds_thread(self) -> bool:
        return self.of_batch is not None and self.of_batch.holds_thread()


class Member(Attempt):
    def __init__(self, deps: AttemptDeps, message: Document, lease: Lease) -> None:
        super().__init__(deps, message, lease)
        self._member_handling = _MemberHandling(deps, lease, self.output, message)
        self.handling = self._member_handling
        self.message = message
        self.job = self._member_handling.job
        self._job = self.job
        self._result_lookup: Ending[bool] = Ending()
        lease.on_problem = partial(deps.reporter.report_soon, job=self.job)

    @property
    def ending(self) -> Ending[object]:
        """Set it before `run`."""
        return self._member_handling.ending

    @ending.setter
    def ending(self, ending: Ending[object]) -> None:
        self._member_handling.ending = ending

    def join(self, of_batch: Handling) -> None:
        """Call it when the batch starts."""
        self._member_handling.of_batch = of_batch

    def report_start_if_due(self) -> None:
        """The batch does that for all its jobs, with few threads."""

    def give_up_result(self) -> Outcome:
        """Use it in place of `run` if the worker is stopping, and the server has not stored another result of the batch."""
        self.lease.warn(f"job {self.lease.ref} is not acknowledged, and may run again, because its result cannot be stored")
        outcome = self._outcome_of_result("abandoned")
        self._close_output(outcome)
        return outcome

    def needs_handler(self, wait_seconds: float) -> bool:
        """Returns False if an earlier delivery has stored a result, or the lease turns out to be over. It may wait for the server."""
        self._result_lookup = Ending.of(lambda: self._find_stored_result(wait_seconds))
        return self._result_lookup.error is None and not self._result_lookup.value

    def report_timeout(self) -> Outcome:
        """Use it in place of `run`, and once the lease should no longer be held, call `end_after_timeout`, or `run` after a late return."""
        return self._conclude(self._run_after_timeout)

    def end_after_timeout(self, outcome: Outcome) -> None:
        self._close_output(self._apply_late_ending(outcome))

    def _run_after_timeout(self, job: Job) -> Outcome:
        if not self._has_stored_result():
            self.handling.run(job)
        return Outcome("ack", self.lease)

    def _has_stored_result(self) -> bool:
        return self._result_lookup.unwrap()

    def _free_locals(self) -> None:
        """The jobs may share their error, so the batch frees its variables, after `on_error` has seen it for all of them."""
        self._errors = []
        self._failure = None
        self.ending = Ending()
