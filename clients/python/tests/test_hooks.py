"""A worker's `around` and `on_error`."""

import asyncio
import contextlib
import contextvars
import functools
import gc
import threading
import time
import weakref

import pytest

from picomq_client import Client, JobWarning, LeaseLost, PermanentError, Snooze
from picomq_client._worker.steps.warnings import BLOCKING_SECONDS
from support.proxy import DROP, PASS, first
from support.waiting import WAIT_SECONDS_MAX, wait_until

current_queue = contextvars.ContextVar("current_queue")


def as_async(hook):
    @contextlib.asynccontextmanager
    async def async_hook(job):
        await asyncio.sleep(0)
        with hook(job):
            yield

    return async_hook


async def call_later(function, job):
    await asyncio.sleep(0)
    return function(job)


class AsyncCallable:
    def __init__(self, function):
        self.function = function

    async def __call__(self, job):
        return self.function(job)


HANDLER_KINDS = {
    "function": lambda function: function,
    "partial": lambda function: functools.partial(call_later, function),
    "object": AsyncCallable,
    "lambda": lambda function: lambda job: call_later(function, job),
}
each_handler = pytest.mark.parametrize("as_handler", HANDLER_KINDS.values(), ids=HANDLER_KINDS)
each_hook = pytest.mark.parametrize("as_hook", [lambda hook: hook, as_async], ids=["plain hook", "async hook"])


def place():
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()


@each_handler
@each_hook
def test_a_hook_sets_the_context_and_sees_each_error_but_cannot_swallow_it(queue, as_handler, as_hook):
    errors = [Snooze(0), LeaseLost(), ValueError()]
    seen = []

    @contextlib.contextmanager
    def hook(job):
        token = current_queue.set(job.queue)
        try:
            yield
        except BaseException as error:
            seen.append(error)
        current_queue.reset(token)

    def handler(job):
        if len(seen) < len(errors):
            raise errors[len(seen)]
        return [current_queue.get(), job.attempt]

    reported = []
    job = queue.job(queue.send(1, output=True))
    queue.work(as_handler(handler), around=as_hook(hook), on_error=lambda error, job: reported.append(error), until_empty=True)
    assert (job.result(), seen, reported) == ([queue.name, 3], errors, errors[2:])


@pytest.mark.parametrize(("kind", "is_hook_async"), [("function", False), ("partial", False), ("object", False), ("lambda", True)])
def test_a_hook_is_entered_on_the_thread_or_in_the_task_of_its_handler(queue, kind, is_hook_async):
    places = []

    @contextlib.contextmanager
    def hook(job):
        places.append(place())
        yield
        places.append(place())

    queue.send(1)
    queue.work(HANDLER_KINDS[kind](lambda job: places.append(place())), around=as_async(hook) if is_hook_async else hook, until_empty=True)
    assert places == [places[0]] * 3


def test_an_async_hook_leaves_a_plain_handler_on_its_thread(queue):
    places = []
    queue.send(1)
    queue.work(lambda job: places.append(place()), around=as_async(contextlib.nullcontext), until_empty=True)
    assert places == [threading.current_thread()]


@each_handler
@each_hook
def test_an_error_of_a_hook_counts_unless_the_handler_has_failed(queue, as_handler, as_hook):
    runs = []
    reported = []

    @contextlib.contextmanager
    def hook(job):
        if job.attempt == 1:
            raise ConnectionError
        try:
            yield
        finally:
            raise PermanentError("in the hook")

    def handler(job):
        runs.append(job.attempt)
        return 1 / (job.attempt - 2)

    job = queue.job(queue.send(1, output=True, attempts_max=5))
    queue.work(as_handler(handler), around=as_hook(hook), on_error=lambda error, job: reported.append(error), until_empty=True)
    assert (runs, job.describe().state) == ([2, 3], "dead")
    assert [type(error) for error in reported if not isinstance(error, JobWarning)] == [ConnectionError, ZeroDivisionError, PermanentError]
    assert [str(error.__cause__) for error in reported if isinstance(error, JobWarning)] == ["in the hook"]


def test_a_hook_or_listener_that_can_never_work_costs_no_attempt(queue):
    def generator(job):
        yield

    async def async_generator(job):
        yield

    @contextlib.contextmanager
    def without_job():
        yield

    job = queue.job(queue.send(1))
    for around, message in [
        (generator, "@contextlib.contextmanager"),
        (async_generator, "@contextlib.asynccontextmanager"),
        (contextlib.contextmanager(async_generator), "@contextlib.asynccontextmanager"),
        (contextlib.asynccontextmanager(generator), "@contextlib.contextmanager"),
        (contextlib.contextmanager(lambda job: None), "does not yield"),
        (asyncio.sleep, "does not yield"),
        (without_job, "only argument"),
        (without_job(), "pass a function"),
        (contextlib.ExitStack, "only argument"),
        (lambda job: None, "has returned None"),
        (lambda job: generator(job), "has returned <generator"),
    ]:
        with pytest.raises(TypeError, match=message):
            queue.work(print, around=around, until_empty=True)
    for on_error in ["log", generator, lambda error: None]:
        with pytest.raises(TypeError, match="an error and a job"):
            queue.work(print, on_error=on_error, until_empty=True)
    assert (job.describe().state, job.describe().attempts) == ("ready", 0)


def reraise(error, job):
    raise error


async def reraise_later(error, job):
    await asyncio.sleep(0.05)
    raise error


@pytest.mark.parametrize("on_error", [reraise, reraise_later])
@pytest.mark.parametrize(("handler", "expected"), [(lambda job: 1 / 0, ZeroDivisionError), (lambda job: {1}, JobWarning)])
def test_work_raises_what_on_error_raises(queue, on_error, handler, expected):
    queue.send(1, output=True)
    with pytest.raises(expected):
        queue.work(handler, on_error=on_error, until_empty=True)
    assert (queue.describe().leased, queue.describe().dead) == (0, 0)


def test_on_error_gets_the_warnings_of_output_steps_and_cancels_in_place_of_the_log(queue, caplog):
    warnings = []

    def handler(job):
        job.report({1})
        asyncio.run(job.step_async("slow", lambda: time.sleep(BLOCKING_SECONDS)))
        queue.job(job.ref).cancel()
        wait_until(lambda: len(warnings) == 3)

    def on_error(error, job):
        if isinstance(error, JobWarning):
            # This takes a lock that is held where a cancel is noticed.
            job.cancelled.is_set()
            warnings.append(str(error))

    queue.send(1, output=True)
    queue.work(handler, on_error=on_error, until_empty=True)
    for warning, expected in zip(warnings, ["cannot be stored", "in its step 'slow'", "cancelled or purged"], strict=True):
        assert expected in warning
        assert expected not in caplog.text


def test_on_error_is_told_of_an_outage_once(start_proxy, queue):
    reported = []
    proxy = start_proxy(first(4, DROP))
    Client(proxy.url).queue(queue.name).work(print, on_error=lambda error, job: reported.append((error.code, job)), until_empty=True)
    assert reported == [("transport", None)]


def test_an_on_error_that_expects_a_job_does_not_stop_the_worker_in_an_outage(start_proxy, queue, caplog):
    proxy = start_proxy(first(4, DROP))
    job = queue.job(queue.send(1))
    Client(proxy.url).queue(queue.name).work(print, on_error=lambda error, job: job.queue, until_empty=True)
    assert job.describe().outcome == "succeeded"
    assert "check whether the job is None" in caplog.text


def test_any_other_error_of_on_error_stops_the_worker_in_an_outage(start_proxy, queue):
    proxy = start_proxy(first(4, DROP))
    with pytest.raises(AttributeError, match="misspelled"):
        Client(proxy.url).queue(queue.name).work(print, on_error=lambda error, job: error.misspelled, until_empty=True)


def test_on_error_is_told_of_a_lease_that_has_run_out(start_proxy, queue):
    reported = []
    proxy = start_proxy(lambda request: DROP if '"extend"' in request.body else PASS)
    ref = queue.send(1, attempts_max=1)
    Client(proxy.url).queue(queue.name).work(
        lambda job: job.cancelled.wait(WAIT_SECONDS_MAX), lease=1, on_error=lambda *report: reported.append(report), until_empty=True
    )
    assert [(type(error), job.ref) for error, job in reported if job is not None] == [(LeaseLost, ref)]


@pytest.mark.parametrize("is_async_def", [False, True])
def test_a_hook_is_left_after_the_steps_that_outlast_their_handler(queue, is_async_def):
    events = []

    @contextlib.contextmanager
    def hook(job):
        try:
            yield
        finally:
            events.append("left")

    async def handler(job):
        started = asyncio.Event()

        async def query():
            started.set()
            await asyncio.sleep(0.2)
            events.append("queried")

        async def fail():
            await started.wait()
            raise ValueError

        await asyncio.gather(job.step_async("query", query), job.step_async("fail", fail))

    queue.send(1, attempts_max=1)
    queue.work(handler if is_async_def else lambda job: handler(job), around=hook, until_empty=True)
    assert events == ["queried", "left"]


@pytest.mark.parametrize("around", [None, contextlib.nullcontext])
def test_a_finished_attempt_is_freed_without_the_garbage_collector(queue, around):
    cancellations = []
    queue.send_many(range(20))
    gc.disable()
    try:
        queue.work(lambda job: cancellations.append(weakref.ref(job.cancelled)), around=around, until_empty=True)
        # The worker's threads may still refer to their last attempts.
        assert sum(cancellation() is None for cancellation in cancellations) >= 10
    finally:
        gc.enable()
