"""Arguments that a step's function cannot take, and a worker's stop, are no failures of the step, and so reach no `except`."""

import functools
import threading

import pytest

from picomq_client import StepError


@pytest.fixture
def job(queue):
    return queue.job(queue.send(None, output=True))


def ship(order):
    return f"shipped {order}"


def saga(shipping):
    def handle(job):
        try:
            return shipping(job)
        except StepError:
            return job.step("refund", lambda: "refunded")

    return handle


@pytest.mark.parametrize(
    ("function", "keywords", "remedy"),
    [
        (lambda: ship(7), {"attempts_max": 3}, "with_options"),
        (functools.partial(ship, 7), {"retries": 3}, "with_options"),
        (ship, {"attempts_max": 3}, "with_options"),
        (ship, {"order": 7, "colour": "red"}, "pass them as"),
        (ship, {}, "pass them as"),
    ],
)
def test_arguments_that_the_function_cannot_take_make_a_dead_letter(queue, job, function, keywords, remedy):
    queue.work(saga(lambda job: job.step("ship", function, **keywords)), until_empty=True)
    status = job.describe()
    assert (status.state, job.steps()) == ("dead", [])
    assert remedy in status.error.splitlines()[0]


def test_a_function_may_take_a_keyword_that_is_named_like_an_option(queue, job):
    queue.work(lambda job: job.step_async("wait", lambda backoff: backoff, backoff=3), until_empty=True)
    assert job.result(0) == 3


def test_a_decorator_may_supply_arguments(queue, job):
    queue.work(lambda job: job.step("ship", functools.wraps(ship)(lambda: ship(7))), until_empty=True)
    assert job.result(0) == "shipped 7"


@pytest.mark.parametrize("is_running", [False, True])
def test_the_stop_event_of_the_worker_hands_the_job_to_the_next_worker(queue, job, is_running):
    stop = threading.Event()

    def give_up():
        stop.set()
        raise InterruptedError

    def ship_until_stopped(job):
        if not is_running:
            stop.set()
        return job.with_options(stop=stop).step("ship", give_up)

    queue.update_settings(attempts_max=1)
    queue.work(saga(ship_until_stopped), stop=stop)
    assert job.steps() == []
    queue.work(saga(lambda job: job.step("ship", ship, 7)), until_empty=True)
    assert job.result(0) == "shipped 7"
