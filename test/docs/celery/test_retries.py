import itertools
import threading
import time

import celery_app
import pytest
from celery.exceptions import WorkerLostError
from notes import WAIT_SECONDS_MAX, note, noted, wait_for_notes
from pico_app import handle

from picomq_client import JobWarning, PermanentError, RetryLater


def check_waits(queue, handler, waits, jitter=0.25):
    """Checks when each retry of a failing job is due, skips that wait, and expects a dead letter after the last retry."""

    def run_one_attempt():
        stop = threading.Event()
        queue.work(lambda job: stop.set() or handler(job), stop=stop)

    job = queue.job(queue.send(["fail", "pico"]))
    for wait in waits:
        started = time.time()
        run_one_attempt()
        assert started + wait - 0.1 < job.describe().due_at < time.time() + wait * (1 + jitter) + 0.1
        job.retry()
    run_one_attempt()
    assert job.describe().state == "dead"


def test_never_retry(start_celery, queue):
    start_celery()
    with pytest.raises(ConnectionError):
        celery_app.plain.delay("fail", "celery").get(WAIT_SECONDS_MAX)

    queue.send(["fail", "default"])
    queue.work(handle, until_empty=True)
    assert len(noted("default")) == 5
    queue.ensure(attempts_max=1)
    check_waits(queue, handle, [])
    assert len(noted("celery")) == len(noted("pico")) == 1


def test_retry(start_celery, queue):
    start_celery()
    for retries in range(3):
        celery_app.retried.apply_async(["fail", "celery"], retries=retries)
    with pytest.raises(ConnectionError):
        celery_app.retried.apply_async(["fail", "celery"], retries=3).get(WAIT_SECONDS_MAX)
    assert noted("task_retry") == [180, 180, 180]

    queue.ensure(attempts_max=4, backoff=180, backoff_max=180)
    check_waits(queue, handle, noted("task_retry"))


def test_back_off(start_celery, queue):
    start_celery()
    for task in [celery_app.backing_off_exactly, celery_app.backing_off]:
        task.delay("fail", "celery").get(WAIT_SECONDS_MAX, propagate=False)
    exact = noted("task_retry")[:3]
    shortened = noted("task_retry")[3:]
    assert exact == [1, 2, 4]
    assert all(wait <= limit for wait, limit in zip(shortened, exact, strict=True))

    queue.ensure(attempts_max=4, backoff=1, backoff_max=600)
    queue.send(["fail", "pico"])
    queue.work(lambda job: note("starts", time.time()) or handle(job), until_empty=True)
    waits = [later - earlier for earlier, later in itertools.pairwise(noted("starts"))]
    assert all(wait > limit - 0.1 for wait, limit in zip(waits, exact, strict=True))


def test_retry_only_some_errors(start_celery, queue):
    def retry_connection_errors(job):
        try:
            handle(job)
        except ValueError as error:
            raise PermanentError(str(error)) from error

    start_celery()
    queue.ensure(attempts_max=4, backoff=0)
    for action, attempts in [("fail", 4), ("reject", 1)]:
        celery_app.retried_at_once.delay(action, f"celery-{action}").get(WAIT_SECONDS_MAX, propagate=False)
        queue.send([action, f"pico-{action}"])
        queue.work(retry_connection_errors, until_empty=True)
        assert len(noted(f"celery-{action}")) == len(noted(f"pico-{action}")) == attempts


def test_choose_the_wait(start_celery, queue):
    start_celery()
    celery_app.retry_in_a_minute.delay()
    assert wait_for_notes("task_retry") == [60]

    def retry_in_a_minute(job):
        raise RetryLater("rate limited", 60)

    queue.ensure(attempts_max=2)
    check_waits(queue, retry_in_a_minute, [60], jitter=0)


def test_count_attempts(start_celery, queue):
    start_celery()
    celery_app.retry_in_a_minute.delay()
    assert wait_for_notes("retries") == [0]

    queue.send({})
    queue.work(lambda job: note("attempt", job.attempt), until_empty=True)
    assert noted("attempt") == [1]


def test_report_the_last_failure(start_celery, queue):
    start_celery()
    celery_app.retried_at_once.delay("fail", "celery")
    wait_for_notes("hooks", 8)

    def on_error(error, job):
        note("on_error")
        if job and job.is_last_attempt and not isinstance(error, JobWarning):
            note("last", str(error))

    queue.ensure(attempts_max=4, backoff=0)
    queue.send(["fail", "pico"])
    queue.work(handle, until_empty=True, on_error=on_error)
    assert len(noted("on_error")) == 4
    assert noted("task_failure") == noted("last") == ["no route"]


def test_run_again_after_a_crash(start_celery, run_pico_worker, queue):
    start_celery()
    for task in [celery_app.plain, celery_app.acked_late]:
        with pytest.raises(WorkerLostError):
            task.delay("crash_once", task.name).get(WAIT_SECONDS_MAX)
    celery_app.requeued.delay("crash_once", "celery").get(WAIT_SECONDS_MAX)

    queue.send(["crash_once", "pico"])
    last = queue.send(["crash_once", "last"], attempts_max=1)
    run_pico_worker("--processes", "1", "--lease", "5")
    assert len(noted("celery")) == len(noted("pico")) == 2
    assert len(noted("plain")) == len(noted("acked_late")) == len(noted("last")) == 1
    assert queue.job(last).describe().state == "dead"
