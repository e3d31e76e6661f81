"""No step starts after another was cancelled, unless that has lost a race. Otherwise one delivery refunds what the next one ships."""

import asyncio
import contextlib
import importlib
import sys
import threading
from concurrent import futures

import anyio
import pytest

from picomq_client import Client, Snooze, StepError
from support.proxy import PASS
from support.waiting import WAIT_SECONDS_MAX

HOUR = 3600
REMEDY = "put a timeout inside the step's function"
needs_3_11 = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs the timeouts, task groups and counted cancels of Python 3.11")


@pytest.fixture
def job(queue):
    return queue.job(queue.send(None, output=True))


def result_of(queue, job, handler):
    queue.work(handler, until_empty=True)
    return job.result()


async def hang(started, cleanup_seconds=0):
    started.set()
    try:
        await asyncio.sleep(HOUR)
    finally:
        if cleanup_seconds:
            with anyio.CancelScope(shield=True):
                await asyncio.sleep(cleanup_seconds)


# Each of these runs `work`, and gives up on it once the event `due` is set.


async def start(work, due):
    task = asyncio.create_task(work)
    await due.wait()
    return task


def call_when(due, function):
    asyncio.create_task(due.wait()).add_done_callback(lambda _: function())


async def wait_for(work, due):
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(await start(work, due), 0.001)


async def timeout(work, due):
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(None) as limit:
            call_when(due, lambda: limit.reschedule(0))
            await work


async def backported_timeout(work, due):
    with contextlib.suppress(asyncio.TimeoutError):
        async with importlib.import_module("async_timeout").timeout(HOUR) as limit:
            # Only its own task can move its deadline, so this calls what its timer would.
            call_when(due, limit._on_timeout)
            await work


async def anyio_deadline(work, due):
    with anyio.CancelScope() as scope:
        call_when(due, lambda: setattr(scope, "deadline", asyncio.get_running_loop().time() + 0.001))
        await work


async def cancel(work, due):
    (await start(work, due)).cancel()


async def cancel_and_await(work, due):
    task = await start(work, due)
    task.cancel()
    await asyncio.wait([task])


async def cancel_through_wait_for(work, due):
    await cancel(asyncio.wait_for(work, HOUR), due)


async def cancel_through_task_group(work, due):
    async def parent():
        async with asyncio.TaskGroup() as group:
            group.create_task(work)

    await cancel(parent(), due)


async def fail_task_group(work, due):
    async def fail():
        await due.wait()
        raise ValueError

    with contextlib.suppress(Exception):
        async with asyncio.TaskGroup() as group:
            group.create_task(work)
            group.create_task(fail())


async def cancel_anyio_group(work, due):
    async with anyio.create_task_group() as group:
        group.start_soon(lambda: work)
        await due.wait()
        group.cancel_scope.cancel()


TIMEOUTS = [wait_for, timeout if sys.version_info >= (3, 11) else backported_timeout, anyio_deadline]
CANCELS = [
    cancel,
    cancel_and_await,
    cancel_through_wait_for,
    cancel_anyio_group,
    pytest.param(cancel_through_task_group, marks=needs_3_11),
    pytest.param(fail_task_group, marks=needs_3_11),
]


def assert_ships_without_refund(queue, give_up_on_shipping):
    effects = []
    errors = []
    deliveries = []

    async def handler(job):
        deliveries.append(job)
        if len(deliveries) > 1:
            await job.step_async("ship", int)
            effects.append("shipped")
            return
        await give_up_on_shipping(job, asyncio.Event())
        try:
            await job.step_async("refund", effects.append, "refunded")
        except Exception:
            effects.append("caught")
        raise Snooze(0)

    queue.send(None)
    queue.work(handler, until_empty=True, on_error=lambda error, job: errors.append(str(error)))
    assert effects == ["shipped"]
    assert REMEDY in errors[0]


@pytest.mark.parametrize("cleanup_seconds", [0, 0.05])
@pytest.mark.parametrize("give_up", TIMEOUTS + CANCELS)
def test_no_step_starts_after_a_cancel_of_a_running_function(queue, give_up, cleanup_seconds):
    assert_ships_without_refund(queue, lambda job, due: give_up(job.step_async("ship", hang, due, cleanup_seconds), due))


@pytest.mark.parametrize("held_text", ['"from":0', '"name":"ship"'], ids=["before the function", "while storing"])
@pytest.mark.parametrize("give_up", TIMEOUTS + CANCELS)
def test_no_step_starts_after_a_cancel_during_a_request(start_proxy, queue, give_up, held_text):
    arrived = threading.Event()
    released = threading.Event()

    def hold(request):
        if held_text in request.body:
            arrived.set()
            released.wait(WAIT_SECONDS_MAX)
        return PASS

    async def give_up_on_shipping(job, due):
        asyncio.get_running_loop().run_in_executor(None, arrived.wait, WAIT_SECONDS_MAX).add_done_callback(lambda _: due.set())
        await give_up(job.step_async("ship", int), due)
        released.set()

    assert_ships_without_refund(Client(start_proxy(hold).url).queue(queue.name), give_up_on_shipping)


@pytest.mark.parametrize("give_up", [wait_for, cancel])
def test_no_step_starts_after_a_cancel_of_nested_steps(queue, give_up):
    assert_ships_without_refund(queue, lambda job, due: give_up(job.step_async("ship", job.step_async, "label", hang, due, 0.05), due))


@pytest.mark.parametrize("give_up", [wait_for, cancel])
def test_no_step_starts_after_a_cancel_of_a_function_on_a_thread(queue, give_up):
    released = threading.Event()

    async def give_up_on_shipping(job, due):
        loop = asyncio.get_running_loop()

        def ship():
            loop.call_soon_threadsafe(due.set)
            released.wait(WAIT_SECONDS_MAX)

        await give_up(job.step_async("ship", asyncio.to_thread, ship), due)
        released.set()

    assert_ships_without_refund(queue, give_up_on_shipping)


async def swallow_cancel(started):
    with contextlib.suppress(asyncio.CancelledError):
        await hang(started)
    return "partial"


@pytest.mark.parametrize("give_up", [wait_for, cancel, cancel_and_await])
def test_no_step_starts_after_a_cancel_that_the_function_swallows(queue, give_up):
    assert_ships_without_refund(queue, lambda job, due: give_up(job.step_async("ship", swallow_cancel, due), due))


def test_the_next_attempt_gets_the_value_of_a_function_that_has_caught_its_handlers_cancel(queue, job):
    async def handler(job):
        if job.attempt == 1:
            due = asyncio.Event()
            await cancel_and_await(job.step_async("write", swallow_cancel, due), due)
        return await job.step_async("write", str, "written again")

    assert result_of(queue, job, handler) == "partial"


@needs_3_11
def test_other_code_can_cancel_a_scope_within_the_function(queue, job):
    async def write(scope, started):
        with scope:
            await hang(started)

    async def handler(job):
        scope = anyio.CancelScope()
        started = asyncio.Event()
        call_when(started, scope.cancel)
        await job.step_async("write", write, scope, started)
        return await job.step_async("save", int, job.attempt)

    assert result_of(queue, job, handler) == 1


@pytest.mark.parametrize("give_up", TIMEOUTS)
def test_a_timeout_is_a_failure_even_if_an_unrelated_wait_has_ended(queue, give_up):
    async def give_up_on_shipping(job, due):
        started = asyncio.Event()
        shipping = await start(give_up(job.step_async("ship", hang, started), due), started)
        await job.sleep_async("reminder", 0)
        due.set()
        await shipping

    assert_ships_without_refund(queue, give_up_on_shipping)


async def in_task_group(*works):
    async with asyncio.TaskGroup() as group:
        for work in works:
            group.create_task(work)


@needs_3_11
@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize("give_up", [timeout, anyio_deadline])
def test_a_timeout_that_passes_through_a_task_group_is_a_failure_even_if_a_wait_has_ended(queue, give_up, is_nested):
    async def give_up_on_shipping(job, due):
        started = asyncio.Event()

        async def remind():
            await started.wait()
            await job.sleep_async("reminder", 0)
            due.set()

        shipping = job.step_async("ship", hang, started)
        await give_up(in_task_group(in_task_group(shipping) if is_nested else shipping, remind()), due)

    assert_ships_without_refund(queue, give_up_on_shipping)


@pytest.mark.parametrize("winner", ["step", "wait"])
@pytest.mark.parametrize("give_up", CANCELS)
def test_the_loser_of_a_race_can_clean_up_slowly(queue, job, give_up, winner):
    async def handler(job):
        started = asyncio.Event()
        ended = asyncio.Event()
        due = asyncio.Event()

        async def lose():
            try:
                await job.step_async("outer", lambda: asyncio.gather(job.step_async("inner", hang, started, 0.05)))
            finally:
                ended.set()

        losing = await start(give_up(lose(), due), started)
        if winner == "step":
            await job.step_async("winner", int)
        else:
            await job.sleep_async("winner", 0)
            await asyncio.sleep(0.01)
        due.set()
        await losing
        await job.step_async("save", ended.wait)
        return await job.step_async("end", int, job.attempt)

    assert result_of(queue, job, lambda job: handler(job) if job.attempt == 1 else "retried") == 1


@pytest.mark.parametrize("is_nested", [False, True], ids=["plain work", "an inner step"])
@pytest.mark.parametrize("give_up", [*TIMEOUTS, cancel])
def test_a_job_goes_on_after_a_timeout_inside_the_function(queue, job, give_up, is_nested):
    async def handler(job):
        due = asyncio.Event()
        await job.step_async("ship", lambda: give_up(job.step_async("label", hang, due) if is_nested else hang(due), due))
        return await job.step_async("refund", int, job.attempt)

    assert result_of(queue, job, handler) == 1


@pytest.mark.parametrize(("give_up", "attempt"), [(wait_for, 1), (cancel, 2)])
def test_a_cancelled_step_can_be_tried_again_once_it_has_ended(queue, job, give_up, attempt):
    async def handler(job):
        if job.attempt == 1:
            due = asyncio.Event()
            await give_up(job.step_async("ship", hang, due), due)
        await job.step_async("ship", int)
        return await job.step_async("end", int, job.attempt)

    assert result_of(queue, job, handler) == attempt


def test_a_step_on_a_thread_outlasts_a_timeout_and_does_not_run_again(queue, job):
    released = threading.Event()
    started = threading.Event()
    runs = []

    def ship():
        runs.append(1)
        started.set()
        return released.wait(WAIT_SECONDS_MAX)

    def handler(job):
        pool = futures.ThreadPoolExecutor()
        shipping = pool.submit(job.step, "ship", ship)
        pool.shutdown(wait=False)
        started.wait(WAIT_SECONDS_MAX)
        try:
            return [shipping.result(0 if job.attempt == 1 else None), job.attempt]
        finally:
            released.set()

    assert result_of(queue, job, handler) == [True, 2]
    assert runs == [1]


@pytest.mark.parametrize("is_replayed", [False, True])
@pytest.mark.parametrize("is_on_thread", [False, True], ids=["asyncio.wait", "wait_for around a thread"])
def test_the_worker_warns_if_a_timeout_has_not_stopped_its_step(queue, job, caplog, is_on_thread, is_replayed):
    started = threading.Event()
    released = threading.Event()

    def ship():
        started.set()
        released.wait(WAIT_SECONDS_MAX)
        if not is_replayed:
            # The result is stored when the handler has returned, since a wait has overtaken this step.
            job.result()

    async def handler(job):
        if started.is_set():
            return await job.step_async("ship", ship)
        work = asyncio.to_thread(job.step, "ship", ship) if is_on_thread else job.step_async("ship", asyncio.to_thread, ship)
        shipping = asyncio.create_task(work)
        await asyncio.to_thread(started.wait, WAIT_SECONDS_MAX)
        with contextlib.suppress(asyncio.TimeoutError):
            await (asyncio.wait_for(shipping, 0.01) if is_on_thread else asyncio.wait([shipping], timeout=0.01))
        await job.step_async("refund", int)
        released.set()
        if is_replayed:
            raise Snooze(0)
        return await job.sleep_async("later", 0)

    queue.work(handler, until_empty=True)
    assert caplog.text.count("has run both 'ship' and 'refund'") == 1
    assert REMEDY in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
def test_the_cancel_of_a_task_within_the_function_is_a_failed_attempt(queue, is_async):
    attempts = []

    async def pay(job):
        attempts.append(job.attempt)
        request = asyncio.create_task(asyncio.Event().wait())
        request.cancel()
        await request

    async def handle(job):
        steps = job.with_options(attempts_max=2, backoff=0)
        try:
            await (steps.step_async("pay", pay, job) if is_async else asyncio.to_thread(steps.step, "pay", lambda: asyncio.run(pay(job))))
        except StepError as error:
            return str(error)

    queue.update_settings(attempts_max=1)
    job = queue.job(queue.send(None, output=True))
    queue.work(handle, until_empty=True)
    assert (job.result(0), attempts) == ("the function raised CancelledError, although its step was not cancelled", [1, 2])
