"""What a handler, `on_error` and the log say about a job that fails."""

import pytest

from picomq_client import Client, PermanentError, RetryLater
from picomq_client._records import sent_id_of
from picomq_client._worker.leases import Leases
from support.proxy import LOSE_RESPONSE, PASS, respond


def fail(job):
    raise ValueError("no luck")


def run_until_dead(queue, handler=fail):
    """Returns `is_last_attempt` of each attempt, at the handler's start and in `on_error`."""
    at_start, in_on_error = [], []

    def handle(job):
        at_start.append(job.is_last_attempt)
        handler(job)

    queue.work(handle, until_empty=True, on_error=lambda error, job: in_on_error.append(job.is_last_attempt))
    return list(zip(at_start, in_on_error, strict=True))


@pytest.mark.parametrize(("own_limit", "attempts"), [(None, 3), (1, 1), (4, 4)])
def test_the_last_attempt_follows_the_limit_of_the_job_or_else_of_the_queue(queue, own_limit, attempts):
    queue.send(1, attempts_max=own_limit)
    assert run_until_dead(queue) == [(False, False)] * (attempts - 1) + [(True, True)]


def test_the_last_attempt_follows_changes_of_the_limit(queue):
    def change_limit(job):
        queue.ensure(attempts_max=5)
        fail(job)

    queue.send(1)
    assert run_until_dead(queue, change_limit) == [(False, False)] * 4 + [(True, True)]


def test_an_attempt_that_stores_a_step_is_no_longer_the_last(queue):
    def fail_after_step(job):
        if job.attempt == 2:
            job.step("a", int)
        fail(job)

    queue.send(1, attempts_max=2)
    assert run_until_dead(queue, fail_after_step) == [(False, False), (True, False), (True, True)]


def test_a_permanent_error_makes_any_attempt_the_last(queue):
    def refuse(job):
        raise PermanentError("refused")

    queue.send(1)
    assert run_until_dead(queue, refuse) == [(False, True)]


def test_a_job_keeps_its_id_after_it_is_moved_back_from_a_dead_letter_queue(pico, name):
    pico.queue(f"{name}-failed").create()
    queue = pico.queue(name)
    queue.create(attempts_max=1, dead_letters=f"/{name}-failed")
    queue.send(1, id="order-1")
    queue.send(2)
    ids = []
    queue.work(fail, until_empty=True, on_error=lambda error, job: ids.append(job.id))
    ids.extend(letter.id for letter in queue.dead_letters())
    queue.redrive()
    queue.work(lambda job: ids.append(job.id), until_empty=True)
    assert ids == ["order-1", None] * 3


def test_the_log_says_what_becomes_of_the_job(queue, caplog):
    def handler(job):
        raise ValueError("no luck") if job.attempt == 1 else RetryLater("busy", 0)

    ref = queue.send(1, attempts_max=2)
    queue.work(handler, until_empty=True)
    assert caplog.messages == [
        f"queue {queue.name}: attempt 1 of job {ref} failed, and the job will be retried",
        f"queue {queue.name}: attempt 2 of job {ref} failed, and the job becomes a dead letter",
    ]
    assert "in handler" in caplog.text


def test_the_log_announces_no_dead_letter_if_a_failed_request_may_have_stored_the_result(queue, start_proxy, caplog):
    leases = []
    writes = []

    def handler(job):
        leases.append(job._lease)
        return "x" * 10_000

    def rule(request):
        if '"result":' not in request.body:
            return PASS
        writes.append(request)
        if len(writes) == 1:
            return LOSE_RESPONSE
        leases[0].started_at -= leases[0].milliseconds / 1000
        return respond(200, '{"status": "stale"}')

    job = queue.job(queue.send(1, attempts_max=1, output=True))
    Client(start_proxy(rule).url).queue(queue.name).work(handler, until_empty=True)
    assert job.result() == "x" * 10_000
    assert "the job becomes a dead letter" not in caplog.text
    assert "ran out while its result was being written" in caplog.text


def test_only_a_dead_letter_takes_its_id_from_the_headers_of_one():
    assert sent_id_of({"pico-dead-message-id": "order-1"}) is None
    assert sent_id_of({"pico-dead-message-id": "order-1", "pico-dead-queue-id": "4"}) == "order-1"


def test_an_id_that_only_resembles_that_of_a_copy_is_the_senders():
    assert sent_id_of({"pico-message-id": "moved-2027-01-09"}) == "moved-2027-01-09"
    assert sent_id_of({"pico-message-id": "moved-7-0-1790000000000", "pico-first-ref": "a-0-0-5"}) is None
    assert sent_id_of({"pico-message-id": "moved-0-1-1790000000000"}) is None


@pytest.mark.parametrize(("attempts_max", "fate"), [(2, "may run again"), (1, "may become a dead letter")])
def test_the_log_of_an_expired_lease_says_what_becomes_of_the_job(attempts_max, fate, caplog):
    leases = Leases()
    leases.check(leases.add("q", {"ref": "q-0-0-5", "receipt": "1", "leaseMs": 0, "attempt": 1, "attemptsMax": attempts_max}))
    assert f"so the job {fate}" in caplog.text


def test_a_child_does_not_inherit_what_a_handler_has_stored_as_priority(pico, queue, name):
    children = pico.queue(f"{name}-children")
    children.create()
    priorities = []

    def handle(job):
        if job.json() == "child":
            priorities.append(job.priority)
            return
        job.priority = 7
        job.call("one", children, "child")

    queue.send("parent")
    pico.work({queue.name: handle, children.name: handle}, until_empty=True)
    assert priorities == [0]
