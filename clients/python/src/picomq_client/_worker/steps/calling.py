"""The handler's side of a step or a wait, for a thread and for a task. It runs the step's function when the delivery says so."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from ..._concurrency.loops import Ending
from ..._concurrency.variables import set_variable
from ..._durations import Seconds
from ..._errors import Halted, JobError, PermanentError
from ..children.new_children import NewChildren
from ..outcomes import only_error_of
from . import checks, retries, task_cancels, warnings
from .attempts import StepAttempt, StepOptions, current_attempt
from .calls import Call, CallType, ChildCall, Reply, Result, current_caller
from .delivery import Delivery
from .guard import NO_GUARD, StepGuard, StepRefused
from .running_steps import RunningSteps

#: The step whose function is running.
current_step: contextvars.ContextVar[Call | None] = contextvars.ContextVar("picomq_step", default=None)


@dataclass(frozen=True)
class StepContext:
    delivery: Delivery
    guard: StepGuard
    options: StepOptions
    #: Passes what a step's function has raised to `on_error`.
    report_failure: Callable[[BaseException, StepAttempt], None]
    #: Tells the readers of the job's output that the attempt of this step has failed.
    discard_reports: Callable[[str], None]
    running_steps: RunningSteps


def step(context: StepContext, name: str, function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]) -> Any:
    delivery = context.delivery
    call = _admit_step(context, name, None, function, args, kwargs)
    reply = next_reply(delivery, call)
    if call.ancestors and _is_value(reply):
        with _halting_if_refused(delivery, call):
            context.guard.check_inner_replay(name)
    while isinstance(reply, StepAttempt):
        with _running_function(context, call, reply):
            with _guard_of(call, context.guard).around_step(name):
                value = function(*args, **kwargs)
            _store_unless_awaitable(delivery, call, value)
        reply = next_reply(delivery, call)
    return unwrap(reply)


async def step_async(
    context: StepContext, name: str, function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
) -> Any:
    delivery = context.delivery
    call = _admit_step(context, name, asyncio.get_running_loop(), function, args, kwargs)
    with _watching_cancels(delivery, call), retries.watching_awaits(call, lambda: delivery.note_awaited(call)):
        reply = await next_reply_async(delivery, call)
        if call.ancestors and _is_value(reply):
            with _halting_if_refused(delivery, call):
                await context.guard.check_inner_replay_async(name)
        while isinstance(reply, StepAttempt):
            with _running_function(context, call, reply):
                async with _guard_of(call, context.guard).around_async_step(name):
                    if await _confirm_start(delivery, call):
                        value = _call_and_warn_if_slow(delivery, call, function, args, kwargs)
                        while inspect.isawaitable(value):
                            value = await value
                        delivery.store_value(call, value)
            reply = await next_reply_async(delivery, call)
    return unwrap(reply)


def wait(delivery: Delivery, call_type: CallType, name: str, duration: Seconds | None, default: object, parse: object = None) -> Any:
    call = Call(call_type, name, None, default)
    _admit_wait(delivery, call, duration, parse)
    return unwrap(next_reply(delivery, call))


async def wait_async(
    delivery: Delivery, call_type: CallType, name: str, duration: Seconds | None, default: object, parse: object = None
) -> Any:
    call = Call(call_type, name, asyncio.get_running_loop(), default)
    _admit_wait(delivery, call, duration, parse)
    return unwrap(await next_reply_async(delivery, call))


def call_children(delivery: Delivery, guard: StepGuard, name: str, encode: Callable[[], NewChildren]) -> list[Any]:
    guard.note_call(name)
    call = ChildCall(name, None)
    _admit_children(delivery, call, encode)
    return list(unwrap(next_reply(delivery, call)))


async def call_children_async(delivery: Delivery, guard: StepGuard, name: str, encode: Callable[[], NewChildren]) -> list[Any]:
    await guard.note_call_async(name)
    call = ChildCall(name, asyncio.get_running_loop())
    _admit_children(delivery, call, encode)
    return list(unwrap(await next_reply_async(delivery, call)))


def only_result(ends: list[Any]) -> Any:
    [end] = ends
    if not isinstance(end, JobError):
        return end
    if isinstance(caller := current_caller(), asyncio.Task):
        # The handler may await this task only in a later delivery. asyncio would log its error as never retrieved.
        caller.add_done_callback(lambda task: task.cancelled() or task.exception())
    raise end


def _admit_step(
    context: StepContext,
    name: str,
    loop: asyncio.AbstractEventLoop | None,
    function: object,
    args: tuple[object, ...],
    kwargs: dict[str, object],
) -> Call:
    call = Call("step", name, loop)

    def take_options() -> None:
        checks.check_function(name, function)
        checks.check_arguments(name, function, args, kwargs)
        context.options.check(name)
        deps = context.delivery.deps
        call.options = context.options.without_stops_of_worker(deps.worker_stop, deps.cancellation)

    context.delivery.admit(call, current_step.get(), take_options)
    return call


def _store_unless_awaitable(delivery: Delivery, call: Call, value: object) -> None:
    try:
        checks.check_not_awaitable(call.name, value)
    except PermanentError as mistake:
        delivery.refuse(call, mistake)
    else:
        delivery.store_value(call, value)


def _admit_children(delivery: Delivery, call: ChildCall, encode: Callable[[], NewChildren]) -> None:
    """The children are encoded in the caller's context, which has the trace, and outside the delivery's lock."""
    encoded = Ending.of(encode)

    def take_children() -> None:
        call.children = encoded.unwrap()

    delivery.admit(call, current_step.get(), take_children)


def _admit_wait(delivery: Delivery, call: Call, duration: Seconds | None, parse: object) -> None:
    def read_duration() -> None:
        checks.check_parser(call.name, parse)
        call.milliseconds = checks.wait_milliseconds(call.name, duration)

    delivery.admit(call, current_step.get(), read_duration)


def _watching_cancels(delivery: Delivery, call: Call) -> contextlib.AbstractContextManager[None]:
    def on_cancel(is_timeout: bool) -> None:
        # A timeout within the step's function cancels the same task, but its timer has the function's context.
        canceller = current_step.get()
        is_from_within = canceller is not None and call in (canceller, *canceller.ancestors)
        if not is_from_within:
            delivery.note_cancel(call, is_timeout=is_timeout)

    return task_cancels.watching(call.caller, on_cancel)


async def _confirm_start(delivery: Delivery, call: Call) -> bool:
    """Just before this call, the handler may have cancelled a task that has yet to pass the cancel on to a step."""
    if delivery.has_calls_beside(call):
        await task_cancels.let_cancels_arrive()
    return delivery.confirm_start(call)


def _guard_of(call: Call, guard: StepGuard) -> StepGuard:
    return NO_GUARD if call.ancestors else guard


@contextlib.contextmanager
def _halting_if_refused(delivery: Delivery, call: Call) -> Iterator[None]:
    try:
        yield
    except StepRefused as refusal:
        delivery.refuse(call, refusal)
        raise Halted(refusal) from None


def _call_and_warn_if_slow(
    delivery: Delivery, call: Call, function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
) -> object:
    started_at = time.monotonic()
    try:
        return function(*args, **kwargs)
    finally:
        seconds = time.monotonic() - started_at
        if seconds >= warnings.BLOCKING_SECONDS and not inspect.iscoroutinefunction(function):
            delivery.note_blocked_loop(call, function, seconds)


@contextlib.contextmanager
def _running_function(context: StepContext, call: Call, attempt: StepAttempt) -> Iterator[None]:
    """If the block raises, the call's next reply says what its caller gets."""
    outer_step = current_step.get()
    outer_attempt = current_attempt.get()
    set_variable(current_step, call)
    set_variable(current_attempt, attempt)
    context.running_steps.add(call, attempt)
    try:
        with _failing_for_inner_cancel(context.delivery, call):
            yield
    except (asyncio.CancelledError, GeneratorExit):
        context.delivery.cancel(call)
        raise
    except StepRefused as refusal:
        context.delivery.refuse(call, refusal)
    except BaseException as error:
        # A user who has stopped a step keeps what it has reported.
        if isinstance(error, Exception) and not call.options.is_stopped():
            context.discard_reports(call.name)
        context.delivery.fail(call, attempt, only_error_of(error), context.report_failure)
    finally:
        attempt.has_ended = True
        context.running_steps.remove(call)
        set_variable(current_step, outer_step)
        set_variable(current_attempt, outer_attempt)


@contextlib.contextmanager
def _failing_for_inner_cancel(delivery: Delivery, call: Call) -> Iterator[None]:
    """A function also raises `CancelledError` if it awaits another task that has been cancelled. That is a failure like any other."""
    try:
        yield
    except asyncio.CancelledError as error:
        has_pending_cancel = call.loop is not None and task_cancels.is_pending(call.caller)
        if has_pending_cancel or call.cancelled_as is not None or call.is_cut_short or delivery.halt is not None:
            raise
        raise RuntimeError("the function raised CancelledError, although its step was not cancelled") from error


def next_reply(delivery: Delivery, call: Call) -> Reply:
    try:
        reply = call.next_reply()
    except BaseException:
        # A signal handler has raised this.
        delivery.cancel(call)
        raise
    if isinstance(reply, Result):
        delivery.note_awake(call)
    return reply


async def next_reply_async(delivery: Delivery, call: Call) -> Reply:
    try:
        reply = await call.next_reply_async()
    except asyncio.CancelledError:
        delivery.cancel(call)
        raise
    if isinstance(reply, BaseException) and isinstance(call.caller, asyncio.Task):
        # A halt ends all waiting tasks, and the handler may await only the first. asyncio would log the others as never retrieved.
        call.caller.add_done_callback(lambda task: task.cancelled() or task.exception())
    return reply


def _is_value(reply: Reply) -> bool:
    return isinstance(reply, Result) and reply.error is None


def unwrap(reply: Reply) -> Any:
    if isinstance(reply, BaseException):
        raise Halted(reply) if isinstance(reply, Exception) else reply
    assert isinstance(reply, Result)
    if reply.error is not None:
        raise reply.error
    return reply.value
