"""No order is both shipped and refunded, however a handler combines its steps."""

import asyncio
import contextlib
import sys

import pytest

from picomq_client import JobWarning, PermanentError, RetryLater, Snooze, StepError
from support.waiting import wait_until

HOUR = 3600


@pytest.fixture
def job(queue):
    return queue.job(queue.send(None, output=True))


def refuse():
    raise PermanentError("refused")


async def has_record(handle, record):
    await asyncio.to_thread(wait_until, lambda: record in [(step.type, step.name) for step in handle.steps()])


async def refund_during_backoff(job, handle, effects, seconds_before_refund=0):
    """The first attempt of `ship` fails only after `reserve` has failed permanently. Its retry is due at once, and would succeed."""

    async def ship():
        if job.attempt == 1:
            await has_record(handle, ("failed", "reserve"))
            raise OSError("no route")
        effects.append("ship")

    async def refund():
        await has_record(handle, ("retry", "ship"))
        effects.append("refund")

    try:
        await asyncio.gather(job.with_options(backoff=0).step_async("ship", ship), job.step_async("reserve", refuse))
    except StepError:
        await asyncio.sleep(seconds_before_refund)
        await job.step_async("refund", refund)


def test_a_step_is_not_retried_during_slow_work_between_the_failure_of_a_sibling_and_the_refund(queue, job):
    effects = []

    async def handler(running):
        await refund_during_backoff(running, job, effects, seconds_before_refund=3)

    queue.work(handler, until_empty=True)
    assert (job.describe().outcome, effects) == ("succeeded", ["refund"])


def test_a_step_is_not_retried_during_slow_work_after_its_refund(queue, job):
    effects = []

    async def handler(running):
        await refund_during_backoff(running, job, effects)
        await asyncio.sleep(2)

    queue.work(handler, until_empty=True)
    assert (job.describe().outcome, effects) == ("succeeded", ["refund"])


def test_a_step_is_not_retried_after_its_refund_during_a_wait_that_had_begun_earlier(queue, job, start_worker):
    effects = []

    async def handler(running):
        closing = asyncio.create_task(running.wait_for_async("close"))
        await refund_during_backoff(running, job, effects)
        return await closing

    start_worker(queue, handler)
    wait_until(lambda: effects and job.describe().state == "delayed")
    job.signal("close", "closed")
    assert (job.result(), effects) == ("closed", ["refund"])


def test_a_step_is_retried_after_a_refund_if_the_handler_stays_idle_for_long(queue, job, monkeypatch):
    monkeypatch.setattr("picomq_client._worker.steps.retries.COMPENSATED_QUIET_SECONDS", 1.5)
    effects = []
    warnings = []

    async def handler(running):
        await refund_during_backoff(running, job, effects)
        await asyncio.to_thread(wait_until, lambda: "ship" in effects)

    queue.work(handler, until_empty=True, on_error=lambda error, job: isinstance(error, JobWarning) and warnings.append(str(error)))
    assert effects == ["refund", "ship"]
    assert "retries its step 'ship' only after 1.5 s" in warnings[0]


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs the task groups of Python 3.11")
def test_a_cancelled_step_does_not_start_in_a_replay_that_is_slow_to_reach_the_failure(queue, job):
    effects = []

    async def handler(job):
        is_replay = bool(effects)

        async def reserve():
            await asyncio.sleep(0.3)
            await job.step_async("reserve", refuse)

        async def ship():
            await asyncio.sleep(0 if is_replay else HOUR)
            effects.append("ship")

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(reserve())
                group.create_task(job.step_async("ship", ship))
        except Exception:
            await job.step_async("refund", effects.append, "refund")
        if not is_replay:
            raise Snooze(0)

    queue.work(handler, until_empty=True)
    assert (job.describe().outcome, effects) == ("succeeded", ["refund"])


def test_a_redrive_keeps_a_failure_that_the_last_delivery_has_not_reached(queue, job):
    effects = []

    def refund():
        effects.append("refund")
        # It has its effect, but its value cannot be stored.
        return set()

    def handle(job, load, ship):
        job.step("charge", int)
        load()
        try:
            job.step("ship", ship)
        except StepError:
            job.step("refund", refund)

    for load, ship in [(int, refuse), (refuse, int), (int, lambda: effects.append("ship"))]:
        queue.work(lambda job, load=load, ship=ship: handle(job, load, ship), until_empty=True)
        queue.redrive()
    assert effects == ["refund", "refund"]


def test_a_hook_can_read_the_errors_of_steps_that_a_retry_or_an_except_has_dealt_with(queue, job):
    traced = []

    @contextlib.contextmanager
    def around(job):
        try:
            yield
        finally:
            traced.extend(type(error) for error in job.step_errors)

    def handler(job):
        job.with_options(backoff=0).step("ship", lambda: 1 / (job.attempt - 1))
        with contextlib.suppress(StepError):
            job.step("outer", job.step, "mail", refuse)

    queue.work(handler, around=around, until_empty=True)
    assert traced == [ZeroDivisionError, PermanentError]


def test_a_step_that_nothing_awaits_is_retried_although_a_wait_has_ended_and_the_handler_has_gone_on(queue, job):
    effects = []
    tasks = []

    async def handler(running):
        started = asyncio.Event()

        async def send_receipt():
            started.set()
            if running.attempt == 1:
                await has_record(job, ("elapsed", "approval"))
                raise OSError("no route")
            effects.append("receipt")

        tasks.append(asyncio.create_task(running.with_options(backoff=0).step_async("receipt", send_receipt)))
        await started.wait()
        await running.wait_for_async("approval", 0)
        await running.step_async("ship", has_record, job, ("retry", "receipt"))

    queue.work(handler, until_empty=True)
    assert (job.describe().outcome, effects) == ("succeeded", ["receipt"])


def test_a_step_that_the_handler_would_have_awaited_next_is_dropped_after_its_refund(queue, job):
    effects = []
    warnings = []

    async def handler(running):
        started = asyncio.Event()

        async def ship():
            if running.attempt == 1:
                started.set()
                await has_record(job, ("failed", "reserve"))
                raise OSError("no route")
            effects.append("ship")

        shipping = asyncio.create_task(running.with_options(backoff=0).step_async("ship", ship))
        await started.wait()
        with contextlib.suppress(StepError):
            await running.step_async("reserve", refuse)
            return await shipping
        return await running.step_async("refund", has_record, job, ("retry", "ship"))

    queue.work(handler, until_empty=True, on_error=lambda error, job: isinstance(error, JobWarning) and warnings.append(str(error)))
    assert (job.describe().outcome, effects) == ("succeeded", [])
    assert "without waiting for its step 'ship'" in warnings[0]


def test_a_step_that_is_still_needed_after_the_failure_of_a_sibling_waits_for_the_long_quiet_only_once(queue, job, monkeypatch):
    monkeypatch.setattr("picomq_client._worker.steps.retries.COMPENSATED_QUIET_SECONDS", 0.5)
    warnings = []

    async def handler(running):
        async def mail():
            if running.attempt == 1:
                await has_record(job, ("step", "flag"))
            # The fourth attempt is in a later delivery.
            if running.attempt < 4:
                raise RetryLater("busy", 1.5 if running.attempt == 3 else 0)

        mailing = asyncio.gather(running.with_options(attempts_max=4).step_async("mail bob", mail))
        try:
            await asyncio.create_task(running.step_async("mail ann", refuse))
        except StepError:
            await running.step_async("flag", int)
        await mailing

    queue.work(handler, until_empty=True, on_error=lambda error, job: isinstance(error, JobWarning) and warnings.append(str(error)))
    assert job.describe().outcome == "succeeded"
    assert len([text for text in warnings if "only after 0.5 s" in text]) == 1
