"""Skipping a job's delays in a test, and the calls that end its waits."""

import asyncio

import pytest

from picomq_client import JobError, PermanentError, Snooze
from picomq_client.testing import fast_forward
from support.waiting import wait_until

DAY = 86_400


def handle_order(job):
    job.sleep("cooling off", DAY)
    return "shipped" if job.wait_for("approval", DAY) else "refunded"


def test_delays_sleeps_and_backoffs_are_skipped(queue):
    errors = [ConnectionError(), ConnectionError()]

    def ship():
        if errors:
            raise errors.pop()
        return "shipped"

    def handle(job):
        job.sleep("night", DAY)
        return job.step("ship", ship)

    queue.update_settings(attempts_max=3, backoff=DAY, backoff_max=DAY)
    job = queue.job(queue.send(None, delay=DAY, output=True))
    with fast_forward(job):
        queue.work(handle, until_empty=True)
    assert job.result(0) == "shipped"


def test_a_named_wait_times_out(queue):
    job = queue.job(queue.send(None, output=True))
    with fast_forward(job, time_out=["approval"]):
        queue.work(handle_order, until_empty=True)
    assert job.result(0) == "refunded"


def test_another_wait_stays_open_even_after_a_retry_until_a_signal_without_a_value(queue, start_worker):
    job = queue.job(queue.send(None, output=True))
    with fast_forward(job):
        start_worker(queue, handle_order)
    assert job.describe().waiting_for == "approval"
    assert job.retry()
    wait_until(lambda: job.describe().state == "delayed")
    with pytest.raises(ValueError, match="would look like the timeout"):
        job.signal("approval", None)
    assert not job.time_out("aproval")
    assert job.signal("approval")
    assert job.result() == "shipped"


def test_the_death_of_the_job_is_raised(queue):
    def handle(job):
        job.sleep("night", DAY)
        raise PermanentError("no stock")

    job = queue.job(queue.send(None))
    with pytest.raises(JobError, match=r"has died: .*no stock"), fast_forward(job):
        queue.work(handle, until_empty=True)
    assert job.describe().state == "dead"


def test_an_error_of_the_block_is_raised_without_waiting_for_the_job(queue):
    with pytest.raises(KeyError), fast_forward(queue.job(queue.send(None))):
        raise KeyError


def test_a_name_must_be_in_a_list(queue):
    with pytest.raises(TypeError, match="pass a list"), fast_forward(queue.job(queue.send(None)), time_out="approval"):
        pass


async def first_of(*branches):
    done, _ = await asyncio.wait([asyncio.ensure_future(branch) for branch in branches], return_when=asyncio.FIRST_COMPLETED)
    return done.pop().result()


def test_a_misspelled_name_is_raised_and_ends_the_worker(queue):
    job = queue.job(queue.send(None))
    with pytest.raises(ValueError, match=r"'approval', and has not reached \['aproval'\]"), fast_forward(job, time_out=["aproval"]):
        queue.work(handle_order, until_empty=True)


def test_daily_reminders_are_sent_until_a_named_wait_times_out(queue):
    async def handle(job):
        approval = asyncio.ensure_future(job.wait_for_async("approval", 3.5 * DAY, default="over"))
        reminder_count = 0
        while not await first_of(approval, job.sleep_async(f"day {reminder_count}", DAY)):
            reminder_count += 1
        return reminder_count

    job = queue.job(queue.send(None, output=True))
    with fast_forward(job, time_out=["approval"]):
        queue.work(handle, until_empty=True)
    assert job.result(0) == 3


@pytest.mark.parametrize(("deadline", "expected"), [(2 * DAY, "shipped"), (DAY / 2, None)])
def test_a_backoff_of_a_day_races_a_deadline(queue, deadline, expected):
    def ship(job):
        if job.attempt == 1:
            raise ConnectionError
        return "shipped"

    async def handle(job):
        return await first_of(job.step_async("ship", ship, job), job.sleep_async("deadline", deadline))

    queue.update_settings(backoff=DAY, backoff_max=DAY)
    job = queue.job(queue.send(None, output=True))
    with fast_forward(job):
        queue.work(handle, until_empty=True)
    assert job.result(0) == expected


@pytest.mark.parametrize(("deadline", "expected"), [(2 * DAY, "packed"), (DAY / 2, None)])
def test_a_child_that_sleeps_for_a_day_races_a_deadline(queue, deadline, expected):
    async def handle(job):
        if job.json() == "parent":
            return await first_of(job.call_async("pack", queue, "child"), job.sleep_async("deadline", deadline))
        await job.sleep_async("night", DAY)
        return "packed"

    job = queue.job(queue.send("parent", output=True))
    with fast_forward(job):
        queue.work(handle, until_empty=True)
    assert job.result(0) == expected


def test_a_snooze_is_skipped_although_a_wait_that_has_lost_a_race_is_open(queue):
    errors = [PermanentError("no stock"), Snooze(DAY)]

    async def handle(job):
        await first_of(job.wait_for_async("approval", 3 * DAY), job.sleep_async("deadline", DAY))
        raise errors.pop()

    with pytest.raises(JobError, match="no stock"), fast_forward(queue.job(queue.send(None))):
        queue.work(handle, until_empty=True)


def test_it_goes_on_with_the_taker_of_a_message(pico, name, start_worker):
    def handle(job):
        question = job.next("question", DAY)
        job.sleep("think", DAY)
        raise PermanentError(f"no answer to {question}")

    queue = pico.queue(name)
    queue.create(ordered=True)
    first, message = queue.send_many(["hello", "why"], key="customer")
    with pytest.raises(JobError, match=f"job {first} has died.*no answer to why"), fast_forward(queue.job(message)):
        start_worker(queue, handle)
