"""A job as its handler gets it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterable
from datetime import datetime
from typing import Any, ParamSpec, overload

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
from .._value_types import Body_co, JsonValue, Value
from .cancellation import Cancellation
from .children.new_children import NewChildren, Parent, encode_children
from .django_project import count_atomic_blocks
from .job_end import EndListener
from .leases import Lease
from .output import Output
from .steps import calling
from .steps.delivery import Delivery
from .steps.guard import NO_GUARD
from .steps.signal_values import SignalParser, check_parser, parse_signal

P = ParamSpec("P")


class Job(Record[Body_co]):
    """One delivery of a job. It is a `Record`, so `json()`, `text`, `body`, `key`, `headers` and `payload` have what was sent.

    Attributes:
        queue: The name of its queue.
        ref: Identifies the job in `Queue.job`, until a redrive moves it out of a dead-letter queue.
        id: The `id` that it was sent with, or None. A scheduled job has a generated one, and so has a child without an `id`. It stays
            the same through retries and every redrive.
        priority: The `priority` that it was sent with, or has inherited from its parent. The default is 0.
        attempt: 1 for the first attempt.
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
    ) -> None:
        super().__init__(transport, message)
        self.queue = lease.queue
        self.id: str | None = sent_id_of(self.headers)
        self.priority: int = priority_of(self.headers)
        self.ref: str = message["ref"]
        self.attempt: int = message["attempt"]
        self.cancelled = cancellation
        self._url = transport.url
        self._is_ordered: bool = message.get("ordered", False)
        self._lease = lease
        self._output = output
        self._open_steps = open_steps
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
    def is_last_attempt(self) -> bool:
        """True if the job becomes a dead letter when this attempt fails, by the limit that applied at its delivery.

        A stored step gives the job its attempts back, so read it after the failure. In `on_error`, it is also true after a
        `PermanentError`.
        """
        return self._lease.is_last_attempt()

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
        """Returns the name and the attempt of the step whose function is running here, if any."""
        step = calling.current_step.get()
        return {"name": step.name, "attempt": self.attempt} if step is not None and step.phase == "running" else None

    def _is_replaying(self) -> bool:
        return self._lease.takes_replayed and self._reporting_step() is None and self._open_steps().is_replaying()

    def _reporting(self) -> contextlib.AbstractContextManager[None]:
        """A report shows that the handler is working. That is no news within a plain step, whose reports must not delay a held result."""
        step = calling.current_step.get()
        is_in_plain_step = step is not None and step.phase == "running" and not step.inner_names
        return contextlib.nullcontext() if is_in_plain_step else self._open_steps().reporting()

    @overload
    def step(self, name: str, function: Callable[P, JsonValue], /, *args: P.args, **kwargs: P.kwargs) -> JsonValue: ...

    @overload
    def step(self, name: str, function: Callable[P, Value], /, *args: P.args, **kwargs: P.kwargs) -> Any: ...

    def step(self, name: str, function: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Calls the function with these arguments and stores its value as JSON, unless an earlier delivery of the job has.

        If the worker dies before the value is stored, the function is called again. So give its effect an idempotency key, such as
        `first_ref` with the name. If the function raises, no other step starts in this attempt, so catch inside it what the job should go
        on after.

        Args:
            name: Unique within the job. In a loop, add the item's id.
            function: Returns a value of up to 1 MiB that JSON can represent.

        Returns:
            The stored value, as parsed JSON even in the first run. So a tuple comes back as a list, and a date as text. Its static type
            is the function's if JSON preserves that, and otherwise `Any`.
        """
        return calling.step(self._open_steps(), self._step_guard, name, function, args, kwargs)

    @overload
    async def step_async(
        self, name: str, function: Callable[P, Coroutine[Any, Any, JsonValue]], /, *args: P.args, **kwargs: P.kwargs
    ) -> JsonValue: ...

    @overload
    async def step_async(self, name: str, function: Callable[P, JsonValue], /, *args: P.args, **kwargs: P.kwargs) -> JsonValue: ...

    @overload
    async def step_async(self, name: str, function: Callable[P, Value], /, *args: P.args, **kwargs: P.kwargs) -> Any: ...

    async def step_async(self, name: str, function: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Like `step`, for an `async def` handler. The function runs on the event loop, and may be an `async def` too.

        A step that is cancelled has failed, unless it has lost a race. To go on after a timeout, put that inside the function.
        """
        return await calling.step_async(self._open_steps(), self._step_guard, name, function, args, kwargs)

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

        Returns `default` if no signal comes within `timeout`. With None, it waits without a limit.

        Args:
            parse: Checks the signal's value, and returns what the handler gets, as pydantic's `Model.model_validate` does. It runs in
                every delivery, and must have no effects. If it raises and the handler does not catch that, another signal can replace
                this one.
        """
        steps = self._open_steps()
        check_parser(name, parse)
        return parse_signal(steps, name, calling.wait(steps, "wait", name, timeout, default), parse)

    async def wait_for_async(
        self, name: str, timeout: Seconds | None = None, *, default: object = None, parse: SignalParser | None = None
    ) -> Any:
        """Like `wait_for`, for an `async def` handler."""
        steps = self._open_steps()
        check_parser(name, parse)
        return parse_signal(steps, name, await calling.wait_async(steps, "wait", name, timeout, default), parse)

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
            JobError: As `JobHandle.result` would. The handler may catch it and go on. Otherwise it fails the attempt like any error, and
                the next attempt waits for the child again if that has been redriven.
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
