"""Skipping a job's delays in a test, and the calls that end its waits."""

import pytest

from picomq_client import JobError, PermanentError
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
