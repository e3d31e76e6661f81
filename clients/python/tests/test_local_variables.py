"""A job that has failed or gone to sleep frees its local variables without the garbage collector."""

import asyncio
import contextlib
import gc
import threading
import traceback
import weakref

import pytest

from picomq_client import Snooze, StepError
from picomq_client.testing import raise_error
from support.waiting import wait_until

live_buffers = weakref.WeakSet()


class Buffer:
    def __init__(self):
        live_buffers.add(self)

    def fail(self):
        raise ValueError("corrupt")


@pytest.fixture(autouse=True)
def without_collector():
    live_buffers.clear()
    gc.disable()
    yield
    gc.enable()


def fails(job):
    Buffer().fail()


def fails_with_a_cause(job):
    try:
        Buffer().fail()
    except ValueError as error:
        raise RuntimeError from error


def fails_in_a_step(job):
    buffer = Buffer()
    job.step("decode", lambda: buffer.fail())


def succeeds_after_a_failed_step(job):
    buffer = Buffer()
    with contextlib.suppress(StepError):
        job.step("decode", lambda: buffer.fail())


def backs_off(job):
    buffer = Buffer()
    job.with_options(attempts_max=2, backoff=3600).step("decode", lambda: buffer.fail())


def snoozes(job):
    _buffer = Buffer()
    raise Snooze(3600)


def sleeps(job):
    buffer = Buffer()
    job.step("measure", lambda: id(buffer) > 0)
    job.sleep("night", 3600)


async def fails_async(job):
    buffer = Buffer()
    await asyncio.sleep(0)
    buffer.fail()


async def fails_in_a_step_async(job):
    buffer = Buffer()
    await job.step_async("decode", lambda: buffer.fail())


async def sleeps_in_branches(job):
    async def branch(name):
        _buffer = Buffer()
        await job.sleep_async(name, 3600)

    _buffer = Buffer()
    await asyncio.gather(branch("first"), branch("second"))


async def sleeps_with_a_slow_cleanup(job):
    async def branch():
        _buffer = Buffer()
        try:
            await job.sleep_async("first", 3600)
        finally:
            await asyncio.sleep(0.1)

    await asyncio.gather(branch(), job.sleep_async("second", 3600))


def times_out(job):
    _buffer = Buffer()
    job.cancelled.wait()


async def times_out_async(job):
    _buffer = Buffer()
    await asyncio.sleep(3600)


def variables_of(error):
    return [name for frame, _ in traceback.walk_tb(error.__traceback__) for name in frame.f_locals]


@pytest.mark.parametrize("around", [None, contextlib.nullcontext])
@pytest.mark.parametrize(
    "handler",
    [
        fails,
        fails_with_a_cause,
        fails_in_a_step,
        succeeds_after_a_failed_step,
        backs_off,
        snoozes,
        sleeps,
        fails_async,
        fails_in_a_step_async,
        sleeps_in_branches,
        sleeps_with_a_slow_cleanup,
        times_out,
        times_out_async,
    ],
)
def test_the_variables_are_freed(queue, start_worker, handler, around):
    job = queue.job(queue.send(1, attempts_max=1))
    timeout = 0.2 if handler in (times_out, times_out_async) else None
    start_worker(queue, handler, around=around, timeout=timeout, sleep_after=0, on_error=lambda error, job: variables_of(error))
    wait_until(lambda: job.describe().state not in ("ready", "leased"))
    wait_until(lambda: len(live_buffers) == 0)


@pytest.mark.parametrize("handler", [fails_in_a_step, fails_async])
def test_on_error_sees_the_variables_and_can_keep_the_traceback(queue, handler):
    reports = []
    queue.send(1, attempts_max=1)
    queue.work(handler, until_empty=True, on_error=lambda error, job: reports.append((error, variables_of(error))))
    error, variables = reports[0]
    assert "buffer" in variables
    assert "buffer.fail()" in "".join(traceback.format_exception(error))


def test_the_error_that_work_raises_keeps_its_variables_for_a_debugger(queue):
    queue.send(1)
    with pytest.raises(ValueError, match="corrupt") as raised:
        queue.work(fails_in_a_step, on_error=raise_error)
    assert "buffer" in variables_of(raised.value)


def test_a_generator_that_has_passed_the_error_on_is_not_closed(queue):
    def produce_errors():
        while True:
            try:
                Buffer().fail()
            except ValueError as error:
                yield error

    def handler(job):
        raise next(errors)

    errors = produce_errors()
    reported = []
    queue.send(1)
    queue.work(handler, until_empty=True, on_error=lambda error, job: reported.append(type(error)))
    assert reported == [ValueError] * 3


def test_a_shared_task_that_has_passed_the_error_on_is_not_closed(queue):
    was_closed = threading.Event()

    async def read_connection(reply):
        try:
            Buffer().fail()
        except ValueError as error:
            reply.set_exception(error)
        try:
            await asyncio.sleep(3600)
        except GeneratorExit:
            was_closed.set()

    async def main():
        reply = asyncio.get_running_loop().create_future()
        reader = asyncio.create_task(read_connection(reply))
        await queue.work_async(lambda job: reply, until_empty=True)
        assert (was_closed.is_set(), reader.done()) == (False, False)

    queue.send(1, attempts_max=1)
    asyncio.run(main())
