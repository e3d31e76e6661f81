"""Which step a worker names when an attempt fails."""

import asyncio
import contextlib
import threading

import pytest

from picomq_client import PermanentError, StepError
from support.waiting import WAIT_SECONDS_MAX


def fail():
    raise PermanentError("declined")


def nests(job):
    job.step("outer", job.step, "a", fail)


def replaces_the_error(job):
    with contextlib.suppress(StepError):
        job.step("a", fail)
    raise PermanentError("another")


def compensates_and_wraps_the_error(job):
    try:
        job.step("a", fail)
    except StepError as error:
        job.step("b", int)
        raise PermanentError("another") from error


async def fails_beside_a_wait(job):
    await asyncio.gather(job.wait_for_async("go", timeout=600), job.step_async("a", fail))


def fails_after_going_on(job):
    with contextlib.suppress(StepError):
        job.step("a", fail)
    job.step("b", int)
    fail()


@pytest.mark.parametrize(
    ("handler", "expected"),
    [
        (nests, "a"),
        (replaces_the_error, "a"),
        (compensates_and_wraps_the_error, "a"),
        (fails_beside_a_wait, "a"),
        (fails_after_going_on, None),
    ],
)
def test_a_dead_job_names_its_failed_step(queue, handler, expected):
    job = queue.job(queue.send(None))
    queue.work(handler, until_empty=True)
    [letter] = queue.dead_letters()
    assert (job.describe().failed_step, letter.failed_step) == (expected, expected)


def test_a_timeout_names_the_innermost_step_that_was_running(queue, monkeypatch):
    started = threading.Event()
    monkeypatch.setattr("picomq_client._worker.handling.Handling._has_timed_out", lambda _: started.is_set())
    monkeypatch.setattr("picomq_client._worker.lease_hold.TERM_SECONDS_MAX", 0.1)
    released = threading.Event()

    def hang():
        started.set()
        released.wait(WAIT_SECONDS_MAX)

    job = queue.job(queue.send(None, attempts_max=1))
    queue.work(lambda job: job.step("outer", job.step, "inner", hang), timeout=600, until_empty=True)
    status = job.describe()
    released.set()
    assert status.failed_step == "inner"
    assert status.error.startswith("TimeoutError: the handler timed out after 600 s")


def compensates_and_raises_again(job):
    try:
        job.step("a", fail)
    except StepError:
        job.step("b", int)
        raise


def compensates_with_a_long_error(job):
    try:
        job.step("a", fail)
    except StepError as error:
        job.step("b", int)
        raise PermanentError("x" * 5000) from error


@pytest.mark.parametrize(
    ("handler", "is_final"),
    [(compensates_and_raises_again, True), (compensates_with_a_long_error, True), (nests, False), (replaces_the_error, False)],
)
def test_a_dead_letter_says_if_a_redrive_would_not_run_the_step(queue, handler, is_final):
    job = queue.job(queue.send(None))
    for _ in range(2):
        queue.work(handler, until_empty=True)
        note = job.describe().error.splitlines()[1]
        assert (note.startswith('The failure of the step "a" is final') and note.endswith("or else from that step")) == is_final
        job.retry()
