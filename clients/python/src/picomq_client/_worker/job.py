"""A job as its handler gets it."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Callable, Iterable
from datetime import datetime
from functools import partial
from typing import Any, NoReturn, Protocol

from .._concurrency.loops import in_thread
from .._durations import Seconds
from .._errors import JobError
from .._http.transport import Transport
from .._json import Document
from .._new_jobs import NewJob
from .._new_records import Headers
from .._paths import REF
from .._priority import priority_of
from .._queue.base import QueueBase
from .._records import Record, sent_id_of
from .._value_types import Body_co, returns_next_body, returns_next_body_async
from .cancellation import Cancellation, is_in_error_listener
from .children.new_children import NewChildren, Parent, encode_children
from .django_project import count_atomic_blocks
from .job_end import EndListener
from .leases import Lease
from .output import Output
from .step_runner import StepRunner
from .steps import calling
from .steps.attempts import NO_OPTIONS, StepAttempt, StepOptions, StopEvent, step_attempt_of
from .steps.calls import Call
from .steps.delivery import Delivery
from .steps.guard import NO_GUARD
from .steps.messages.next_call import NextCall
from .steps.messages.taking import BodyParser, Taking
from .steps.running_steps import RunningSteps
from .steps.signal_values import SignalParser, parse_signal


class StepFailureReporter(Protocol):
    def __call__(self, error: BaseException, attempt: StepAttempt, job: Job) -> None: ...


class Job(Record[Body_co], StepRunner):
    """One delivery of a job. It is a `Record`, so `json()`, `text`, `body`, `key`, `headers` and `payload` have what was sent.

    Attributes:
        queue: The name of its queue.
        ref: Identifies the job in `Queue.job`, until a redrive moves it out of a dead-letter queue.
        id: The `id` that it was sent with, or None. A scheduled job has a generated one, and so has a child without an `id`. It stays
            the same through retries and every redrive.
        priority: The `priority` that it was sent with, or has inherited from its parent. The default is 0.
        cancelled: Becomes true when the job is cancelled, its lease is lost, or its steps cannot go on in this delivery, as when it goes
            to sleep. A handler that takes long should check it, and return.
    """

    def __init__(
        self,
        transport: Transport,
        lease: Lease,
        message: Document,
        cancellation: Cancellation,
        output: Output | None,
        open_steps: Callable[[], Delivery],
        report_step_failure: StepFailureReporter,
        get_step_errors: Callable[[], list[BaseException]] = list,
    ) -> None:
        super().__init__(transport, message)
        self.queue = lease.queue
        self.id: str | None = sent_id_of(self.headers)
        self.priority: int = priority_of(self.headers)
        self.ref: str = message["ref"]
        self.cancelled = cancellation
        self._attempt: int = message["attempt"]
        self._url = transport.url
        self._is_ordered: bool = message.get("ordered", False)
        self._lease = lease
        self._running_steps = RunningSteps(lease)
        self._output = output
        self._open_steps = open_steps
        self._report_step_failure = report_step_failure
        self._get_step_errors = get_step_errors
        #: A hook may replace it.
        self._step_guard = NO_GUARD
        self._outer_atomic_blocks = count_atomic_blocks()
        #: A framework's handler may set it. It is called after the hook, if this attempt has ended the job.
        self._on_end: EndListener | None = None

    def __repr__(self) -> str:
        return f"<Job {self.ref}, attempt {self.attempt}>"

    @property
    def first_ref(self) -> str:
        """The reference that `send` has returned. It stays the same through retries and every redrive, so use it as an idempotency key."""
        first = self.headers.get("pico-first-ref")
        # The header does not apply in another queue that gets the record, whose references have another prefix.
        if isinstance(first, str) and REF.fullmatch(first) and first.split("-")[0] == self.ref.split("-")[0]:
            return first
        return self.ref

    @property
    def attempt(self) -> int:
        """1 for the first attempt. In a step's function, and in `on_error` for that function's error, it counts that step's attempts."""
        step = self._step_attempt()
        return self._attempt if step is None else step.number

    @property
    def is_last_attempt(self) -> bool:
        """True if the job becomes a dead letter when this attempt fails, by the limit that applied at its delivery.

        A stored step gives the job its attempts back, so read it after the failure. In `on_error`, it is also true after a
        `PermanentError` or a `StepError`, and false for the error of a step's function. In that function, it is true if the step is not
        tried again.
        """
        step = self._step_attempt()
        return self._lease.is_last_attempt() if step is None else step.is_last and not is_in_error_listener.get()

    def _step_attempt(self) -> StepAttempt | None:
        step = step_attempt_of(self._lease)
        return step if step is not None and (not step.has_ended or is_in_error_listener.get()) else None

    @property
    def step_errors(self) -> list[BaseException]:
        """The last ten exceptions of its steps' functions in this delivery, even if a retry or an `except` has dealt with them.

        It is meant for the hook `around`, which can add them to a span.
        """
        return self._get_step_errors()

    def report(self, value: object) -> None:
        """Adds a value to the job's progress, if the job was sent with `output=True`.

        The value is written in the background, in order, and before the job's result. The call waits only if 8 MiB are still unwritten.
        A value that cannot be stored is logged, and does not fail the job.
        """
        with self._reporting():
            if self._output is not None:
                self._output.report(value, self._reporting_step(), is_replayed=self._is_replaying())

    async def report_async(self, value: object) -> None:
        """Like `report`, but does not block the event loop, and can be cancelled."""
        output = self._output
        with self._reporting():
            step = self._reporting_step()
            is_replayed = self._is_replaying()
            await (asyncio.sleep(0) if output is None else in_thread(lambda: output.report(value, step, is_replayed=is_replayed)))

    def _reporting_step(self) -> Document | None:
        """Returns the name and the attempt of the step to which a report from here belongs, if any."""
        step, attempt = self._find_reporter()
        return None if step is None else {"name": step.name, "attempt": attempt}

    def _find_reporter(self) -> tuple[Call | None, int]:
        step = calling.current_step.get()
        if step is not None and step.phase == "running":
            return step, self.attempt
        found = self._running_steps.find_reporter(step)
        return (None, self.attempt) if found is None else (found[0], found[1].number)

    def _is_replaying(self) -> bool:
        return self._lease.takes_replayed and self._reporting_step() is None and self._open_steps().is_replaying()

    def _reporting(self) -> contextlib.AbstractContextManager[None]:
        """A report shows that the handler is working. That is no news within a plain step, whose reports must not delay a held result."""
        step, _ = self._find_reporter()
        is_in_plain_step = step is not None and not step.inner_names
        return contextlib.nullcontext() if is_in_plain_step else self._open_steps().reporting()

    def with_options(
        self, *, attempts_max: float | None = None, backoff: Seconds | None = None, stop: StopEvent | None = None, **unknown: NoReturn
    ) -> StepRunner:
        """Returns `step` and `step_async` with options, as in `job.with_options(attempts_max=3).step("ship", ship, order)`.

        An unknown or invalid option makes the job a dead letter when the step is called.

        Args:
            attempts_max: The step fails permanently after this many attempts. `math.inf` sets no limit. The default is the job's limit.
            backoff: The wait before the step's first retry, which doubles with each attempt. The default is the queue's.
            stop: A `threading.Event` or an `asyncio.Event`. The step is retried until that is set, even if it seems to have lost a race.
                It then fails permanently, and `on_error` gets nothing. A function that is running is not interrupted. The worker's own stop
                event fails no step, and hands the job to the next worker instead.
        """
        return _StepsWithOptions(self, StepOptions(attempts_max, backoff, stop, unknown))

    def _step_context(self, options: StepOptions = NO_OPTIONS) -> calling.StepContext:
        report_failure = partial(self._report_step_failure, job=self)
        return calling.StepContext(
            self._open_steps(), self._step_guard, options, report_failure, self._discard_reports, self._running_steps
        )

    def _discard_reports(self, step: str) -> None:
        if self._output is not None:
            self._output.note_step_failed(step)

    def sleep(self, name: str, seconds: Seconds) -> None:
        """Gives the job back to the queue for this long, by raising `Snooze`. That uses no attempt and no worker.

        The handler then starts again from the top, gets the values of its steps, and passes this call.
        """
        calling.wait(self._open_steps(), "sleep", name, seconds, None)

    async def sleep_async(self, name: str, seconds: Seconds) -> None:
        """Like `sleep`, for an `async def` handler."""
        await calling.wait_async(self._open_steps(), "sleep", name, seconds, None)

    def wait_for(self, name: str, timeout: Seconds | None = None, *, default: object = None, parse: SignalParser | None = None) -> Any:
        """Like `sleep`, but returns the value of `JobHandle.signal(name, value)` as soon as there is one, even if that came first.

        Returns `default` if no signal comes within `timeout`. With None, it waits without a limit. A signal answers one wait. For any
        number of messages, use `next`.

        Args:
            parse: Checks the signal's value, and returns what the handler gets, as pydantic's `Model.model_validate` does. It runs in
                every delivery, and must have no effects. If it raises and the handler does not catch that, another signal can replace
                this one.
        """
        steps = self._open_steps()
        return parse_signal(steps, name, calling.wait(steps, "wait", name, timeout, default, parse), parse)

    async def wait_for_async(
        self, name: str, timeout: Seconds | None = None, *, default: object = None, parse: SignalParser | None = None
    ) -> Any:
        """Like `wait_for`, for an `async def` handler."""
        steps = self._open_steps()
        return parse_signal(steps, name, await calling.wait_async(steps, "wait", name, timeout, default, parse), parse)

    @returns_next_body
    def next(self, name: str, timeout: Seconds | None = None, *, parse: BodyParser | None = None) -> Any:
        """In an ordered queue, takes the next job of this job's key as a message, and returns its body as `json` would.

        That job does not run by itself, and shares this job's fate and result. Until one comes, this job sleeps, as in `sleep`.

        Call it while no step, wait or call is open, and in no race. Otherwise the job becomes a dead letter, because the loser of a race
        would take a message that nothing reads.

        Args:
            name: Unique within the job, with at most 248 characters.
            timeout: With 0, it takes only a job that is already there. With None, it waits without a limit.
            parse: Checks a body before its job is taken, and returns what the handler gets, as pydantic's `Model.model_validate` does. It
                runs in every delivery, and must have no effects. If it raises, `on_error` gets a warning, and that job runs by itself
                once this one has ended.

        Returns:
            The body, or None if no job comes within `timeout`.
        """
        return self._start_taking(name, timeout, parse, None).wait()

    @returns_next_body_async
    async def next_async(self, name: str, timeout: Seconds | None = None, *, parse: BodyParser | None = None) -> Any:
        """Like `next`, for an `async def` handler. Await it directly, and not in a task of its own, `asyncio.wait_for` or `timeout`."""
        return await self._start_taking(name, timeout, parse, asyncio.get_running_loop()).wait_async()

    def _start_taking(self, name: str, timeout: Seconds | None, parse: BodyParser | None, loop: asyncio.AbstractEventLoop | None) -> Taking:
        call = NextCall(name, loop, key=self.key, is_ordered=self._is_ordered)
        return Taking(self._open_steps(), call, timeout, parse, sys._getframe(1))

    def call(
        self,
        name: str,
        queue: QueueBase,
        value: object,
        *,
        key: str | bytes | None = None,
        id: str | None = None,
        unique: str | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
    ) -> Any:
        """Sends a child job, sleeps until that has ended, and returns its result. Every later delivery gets the same one.

        If this job ends first, the child is cancelled. The options are those of `Queue.send`.

        Args:
            name: Unique among the job's steps, waits and calls, with at most 240 characters.
            queue: A queue whose client has the same URL as the worker's.
            id: The default is made from `first_ref` and the name, so that a repeated send is dropped. Your own must be the same in
                every delivery. If it changes once the call is stored, the job becomes a dead letter.
            priority: The default is this job's own, which any queue accepts. Any other but 0 needs a queue with `fair=True`.

        Raises:
            JobError: As `JobHandle.result` would. The handler may catch it and go on. Otherwise this job becomes a dead letter, and
                after a redrive it waits for the child again if that has been redriven too.
        """
        options = NewJob(
            None,
            key=key,
            id=id,
            unique=unique,
            delay=delay,
            deliver_at=deliver_at,
            headers=headers,
            attempts_max=attempts_max,
            priority=priority,
        )
        encode = self._encoder(name, queue, [value], options, is_list=False)
        ends = calling.call_children(self._open_steps(), self._step_guard, name, encode)
        return calling.only_result(ends)

    async def call_async(
        self,
        name: str,
        queue: QueueBase,
        value: object,
        *,
        key: str | bytes | None = None,
        id: str | None = None,
        unique: str | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
    ) -> Any:
        """Like `call`, for an `async def` handler. For a timeout, race it with `sleep_async`."""
        options = NewJob(
            None,
            key=key,
            id=id,
            unique=unique,
            delay=delay,
            deliver_at=deliver_at,
            headers=headers,
            attempts_max=attempts_max,
            priority=priority,
        )
        encode = self._encoder(name, queue, [value], options, is_list=False)
        ends = await calling.call_children_async(self._open_steps(), self._step_guard, name, encode)
        return calling.only_result(ends)

    def call_each(
        self,
        name: str,
        queue: QueueBase,
        values: Iterable[object],
        *,
        key: str | bytes | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
    ) -> list[Any | JobError]:
        """Like `call`, for up to 10,000 children. It sleeps until all have ended.

        The values and options are those of `Queue.send_many`. Every delivery must pass the same children, in any order, or the job
        becomes a dead letter. A child is recognised by the `id` of its `NewJob`, or without one by its value, key and unique name. So
        compute the values in a step if they could change.

        Returns:
            Each child's result or `JobError`, in order, as `asyncio.gather` does with `return_exceptions=True`.
        """
        options = NewJob(None, key=key, delay=delay, deliver_at=deliver_at, headers=headers, attempts_max=attempts_max, priority=priority)
        encode = self._encoder(name, queue, values, options, is_list=True)
        return calling.call_children(self._open_steps(), self._step_guard, name, encode)

    async def call_each_async(
        self,
        name: str,
        queue: QueueBase,
        values: Iterable[object],
        *,
        key: str | bytes | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
    ) -> list[Any | JobError]:
        """Like `call_each`, for an `async def` handler."""
        options = NewJob(None, key=key, delay=delay, deliver_at=deliver_at, headers=headers, attempts_max=attempts_max, priority=priority)
        encode = self._encoder(name, queue, values, options, is_list=True)
        return await calling.call_children_async(self._open_steps(), self._step_guard, name, encode)

    def _encoder(self, name: str, queue: object, values: Iterable[object], options: NewJob, *, is_list: bool) -> Callable[[], NewChildren]:
        ordered_key = self.key if self._is_ordered else None
        # The handler may have assigned to `self.priority`.
        priority = priority_of(self.headers)
        parent = Parent(self._url, self.queue, self.first_ref, self.headers.get("pico-message-id"), ordered_key, priority)
        return lambda: encode_children(
            parent, name, queue, values, options, is_list=is_list, is_stored=self._open_steps().has_stored_call(name)
        )


class _StepsWithOptions(StepRunner):
    def __init__(self, job: Job[object], options: StepOptions) -> None:
        self._job = job
        self._options = options

    def _step_context(self) -> calling.StepContext:
        return self._job._step_context(self._options)
