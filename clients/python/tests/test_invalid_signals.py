"""A signal that the `parse` of its wait rejects can be replaced."""

import asyncio
import sys

import pytest

from picomq_client import PermanentError
from picomq_client._worker.steps.signal_values import name_of_invalid_signal


def require_bool(value):
    if not isinstance(value, bool):
        raise ValueError(f"{value!r} is not a bool")
    return "yes" if value else "no"


@pytest.mark.parametrize("is_async", [False, True])
def test_a_valid_signal_and_a_redrive_finish_the_job_with_one_charge(queue, is_async):
    charges = []

    def handle(job):
        job.step("charge", charges.append, 1)
        return job.wait_for("approval", parse=require_bool)

    async def handle_async(job):
        await job.step_async("charge", charges.append, 1)
        return await job.wait_for_async("approval", parse=require_bool)

    job = queue.job(queue.send(None, attempts_max=1, output=True))
    job.signal("approval", "maybe")
    queue.work(handle_async if is_async else handle, until_empty=True)
    assert job.describe().failed_step == "approval (invalid, record 0)"
    assert job.signal("approval", True)
    assert job.retry()
    queue.work(handle_async if is_async else handle, until_empty=True)
    assert (job.result(), charges) == ("yes", [1])


def test_a_signal_stays_if_the_handler_has_caught_its_error(queue):
    def handle(job):
        try:
            job.wait_for("approval", parse=require_bool)
        except ValueError as error:
            raise PermanentError("refused") from error

    job = queue.job(queue.send(None))
    job.signal("approval", "maybe")
    queue.work(handle, until_empty=True)
    assert not job.signal("approval", True)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup is new in Python 3.11")
def test_a_signal_is_replaced_if_its_error_leaves_a_task_group(queue):
    async def handle(job):
        async with asyncio.TaskGroup() as group:
            group.create_task(job.wait_for_async("approval", parse=require_bool))
            group.create_task(job.wait_for_async("address"))

    job = queue.job(queue.send(None, attempts_max=1))
    job.signal("approval", "maybe")
    queue.work(handle, until_empty=True)
    assert job.signal("approval", True)


async def ask_in_turn(job):
    first = asyncio.ensure_future(job.wait_for_async("first", parse=require_bool))
    second = asyncio.ensure_future(job.wait_for_async("second", parse=require_bool))
    return [await first, await second]


def test_a_signal_is_replaced_if_its_task_is_awaited_after_another(queue):
    job = queue.job(queue.send(None, attempts_max=1, output=True))
    job.signal("second", "maybe")
    job.signal("first", True)
    queue.work(ask_in_turn, until_empty=True)
    assert job.signal("second", False)
    assert job.retry()
    queue.work(ask_in_turn, until_empty=True)
    assert job.result() == ["yes", "no"]


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup is new in Python 3.11")
def test_a_signal_is_replaced_if_its_task_group_has_another_error_too(queue):
    async def fail_when_cancelled():
        try:
            await asyncio.Event().wait()
        finally:
            raise RuntimeError("the cleanup has failed")

    async def handle(job):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail_when_cancelled())
            group.create_task(job.wait_for_async("approval", parse=require_bool))

    job = queue.job(queue.send(None, attempts_max=1))
    job.signal("approval", "maybe")
    queue.work(handle, until_empty=True)
    assert job.signal("approval", True)


def test_the_default_of_a_timeout_is_not_parsed(queue):
    job = queue.job(queue.send(None, output=True))
    queue.work(lambda job: job.wait_for("approval", 0, default="late", parse=require_bool), until_empty=True)
    assert job.result() == "late"


def test_a_parse_that_is_no_function_fails_before_the_job_waits(queue):
    job = queue.job(queue.send(None, attempts_max=1))
    queue.work(lambda job: job.wait_for("approval", parse="bool"), until_empty=True)
    assert "the parse of the wait 'approval' is 'bool'; pass a plain function" in job.describe().error


def test_a_long_name_is_cut_as_the_server_cuts_it():
    assert name_of_invalid_signal("😀" * 127, 999) == "😀" * 116 + "\ufffd (invalid, record 999)"
