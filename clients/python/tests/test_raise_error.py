"""`raise_error` shows a test why its handler has failed."""

import asyncio
import traceback

import pytest

from picomq_client import Client, PicoError
from picomq_client.testing import raise_error


def fail_an_assert(job):
    assert job.json() == "expected"


def fail_the_test(job):
    pytest.fail("not expected")


def fail_in_a_step(job):
    job.step("check", fail_the_test, job)


async def fail_in_a_task(job):
    fail_the_test(job)


WORKERS = {
    "one thread": lambda queue, handler, **options: queue.work(handler, **options),
    "several threads": lambda queue, handler, **options: queue.work(handler, concurrency=4, **options),
    "async": lambda queue, handler, **options: asyncio.run(queue.work_async(handler, **options)),
}


@pytest.mark.parametrize("worker", WORKERS)
@pytest.mark.parametrize("handler", [fail_an_assert, fail_the_test, fail_in_a_step, fail_in_a_task])
def test_work_raises_the_handlers_error_without_waiting_for_a_retry(queue, handler, worker):
    queue.update_settings(backoff=3600, backoff_max=3600)
    queue.send("other")
    with pytest.raises((AssertionError, pytest.fail.Exception), match="expected") as caught:
        WORKERS[worker](queue, handler, until_empty=True, on_error=raise_error)
    assert handler.__name__ in [frame.name for frame in traceback.extract_tb(caught.tb)]
    assert queue.describe().failed == 1


def test_a_sleep_and_a_cancel_are_not_failures(queue):
    def handler(job):
        job.sleep("rest", 0.3)
        queue.job(job.ref).cancel()
        job.cancelled.wait()

    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_empty=True, on_error=raise_error)
    assert job.describe().outcome == "cancelled"


def test_work_does_not_wait_for_a_node_that_has_died(own_node):
    own_node.stop()
    with pytest.raises(PicoError) as caught:
        Client(own_node.url).queue("jobs").work(print, until_empty=True, on_error=raise_error)
    assert caught.value.code == "transport"
