"""Makes a test show what an outage does to a handler: it ends at a step, and later runs again from the top.

A step fails by raising `Snooze` in place of its function, as it does after a failed attempt with a backoff. But that uses no attempt and
takes no time, so a correct handler has the same result.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import inspect
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, NoReturn, TypeVar, cast

from .._errors import Snooze
from .._worker.callbacks import check_handler, is_async
from .._worker.job import Job
from .._worker.steps.attempts import NO_OPTIONS, StepOptions
from .._worker.steps.calling import StepContext
from .._worker.steps.guard import StepGuard

Handler = TypeVar("Handler", bound=Callable[..., object])
#: A job whose steps have other names in each delivery would never end without this bound.
UNRETRIED_STEPS_MAX = 4
WAIT_METHODS = ("sleep", "sleep_async", "wait_for", "wait_for_async", "next", "next_async")


def fail_each_step_once(handler: Handler) -> Handler:
    """Wraps a plain or async handler for a test, as in `queue.work(fail_each_step_once(handler))`.

    Each step fails once before its function runs, and the handler then starts again from the top. It also starts again once after it has
    returned, as it would after a crash. That shows a `finally` that undoes too early what later steps need, and code outside steps that
    must not run twice.

    These failures use no attempts, have no backoff, and reach neither `except Exception` nor `on_error`. Nothing fails while another
    step's function or a call is running, because that could change the winner of a race. A job without steps, waits or calls runs
    as usual.
    """
    check_handler("the handler of fail_each_step_once", handler)
    histories: dict[tuple[str, str], _History] = {}

    def run(job: Job) -> object:
        failures = _DeliveryFailures(histories.setdefault((job.queue, job.first_ref), _History()))
        failures.attach_to(job)
        result = handler(job)
        if inspect.isawaitable(result):
            return _fail_after(result, failures)
        failures.fail_after_return()
        return result

    async def run_async(job: Job) -> object:
        return await cast(Awaitable[object], run(job))

    return cast(Handler, run_async if is_async(handler) else run)


async def _fail_after(handling: Awaitable[object], failures: _DeliveryFailures) -> object:
    result = await handling
    failures.fail_after_return()
    return result


@dataclasses.dataclass
class _History:
    """What has been done to one job, in all its deliveries."""

    failed_steps: set[str] = dataclasses.field(default_factory=set)
    #: The steps that have failed, and have not started again.
    unretried_steps: set[str] = dataclasses.field(default_factory=set)
    #: Whether the latest delivery has been made to fail.
    has_failed: bool = False
    #: Waits and calls count too.
    has_steps: bool = False
    has_returned: bool = False


class _DeliveryFailures:
    """Decides where one delivery fails."""

    def __init__(self, history: _History) -> None:
        self._history = history
        self._lock = threading.RLock()
        #: The number of calls and of functions of steps that are running. They would go on during a replay, and gain a lead.
        self._running_count = 0
        self._has_failed = False

    def attach_to(self, job: Job) -> None:
        step_context = job._step_context

        def with_failing_guard(options: StepOptions = NO_OPTIONS) -> StepContext:
            context = step_context(options)
            return dataclasses.replace(context, guard=_FailingGuard(context.guard, self))

        vars(job).update(
            _step_context=with_failing_guard,
            call=self._counting(job.call),
            call_each=self._counting(job.call_each),
            call_async=self._counting_async(job.call_async),
            call_each_async=self._counting_async(job.call_each_async),
        )
        vars(job).update({name: self._noting_wait(getattr(job, name)) for name in WAIT_METHODS})
        # After a real failure, its record tells the worker which reports may be repeats. These failures have none.
        if self._history.has_failed:
            vars(job).update(_is_replaying=lambda: job._reporting_step() is None)
        self._history.has_failed = False

    def fail_after_return(self) -> None:
        history = self._history
        with self._lock:
            if history.has_steps and not history.has_returned and self._running_count == 0:
                history.has_returned = True
                self._fail()

    def _fail(self) -> NoReturn:
        self._has_failed = True
        self._history.has_failed = True
        raise Snooze(0)

    @contextlib.contextmanager
    def failing_or_running(self, name: str) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            with self._lock:
                self._fail_if_due(name)
                stack.enter_context(self._running())
            yield

    def _fail_if_due(self, name: str) -> None:
        history = self._history
        history.has_steps = True
        # Steps that start together must also start together in the next delivery.
        if self._has_failed:
            raise Snooze(0)
        history.unretried_steps.discard(name)
        if name not in history.failed_steps and len(history.unretried_steps) < UNRETRIED_STEPS_MAX and self._running_count == 0:
            history.failed_steps.add(name)
            history.unretried_steps.add(name)
            self._fail()

    def _noting_wait(self, method: Callable[..., object]) -> Callable[..., object]:
        @functools.wraps(method)
        def wait(*args: Any, **kwargs: Any) -> object:
            self._history.has_steps = True
            return method(*args, **kwargs)

        return wait

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        with self._lock:
            self._history.has_steps = True
            self._running_count += 1
        try:
            yield
        finally:
            with self._lock:
                self._running_count -= 1

    def _counting(self, method: Callable[..., object]) -> Callable[..., object]:
        @functools.wraps(method)
        def call(*args: Any, **kwargs: Any) -> object:
            with self._running():
                return method(*args, **kwargs)

        return call

    def _counting_async(self, method: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
        @functools.wraps(method)
        async def call(*args: Any, **kwargs: Any) -> object:
            with self._running():
                return await method(*args, **kwargs)

        return call


class _FailingGuard(StepGuard):
    """Adds the failures to the job's own guard."""

    def __init__(self, inner: StepGuard, failures: _DeliveryFailures) -> None:
        self._inner = inner
        self._failures = failures

    @contextlib.contextmanager
    def around_step(self, name: str) -> Iterator[None]:
        with self._failures.failing_or_running(name), self._inner.around_step(name):
            yield

    @contextlib.asynccontextmanager
    async def around_async_step(self, name: str) -> AsyncIterator[None]:
        with self._failures.failing_or_running(name):
            async with self._inner.around_async_step(name):
                yield

    def check_inner_replay(self, name: str) -> None:
        self._inner.check_inner_replay(name)

    async def check_inner_replay_async(self, name: str) -> None:
        await self._inner.check_inner_replay_async(name)
