"""A worker's outcomes, slots and leases."""

import contextvars
import ctypes
import json
import math
import signal
import sys
import threading
import time

import pytest

from picomq_client import Client, PermanentError, PicoError, QueueStatus, RetryLater, Snooze
from support.proxy import DROP, HANG, LOSE_RESPONSE, PASS, first
from support.waiting import WAIT_SECONDS_MAX, wait_until

EMPTY = QueueStatus(ready=0, leased=0, delayed=0, dead=0)
# With a lease of one second, every stall of the machine can cost an attempt.
SPARE_ATTEMPTS = 100


def has_ack(request):
    return '"ack"' in request.body


def wait_for_state(job, state):
    return wait_until(lambda: (status := job.describe()).state == state and status)


def test_a_failure_is_retried_and_the_dead_letter_has_its_causes_and_frames(queue, caplog):
    attempts = []

    def render(job):
        attempts.append(job.attempt)
        raise ValueError("no template") from KeyError("logo")

    job = queue.job(queue.send(1))
    queue.work(render, until_empty=True)
    assert attempts == [1, 2, 3]
    assert job.describe().error.startswith(f"ValueError: no template: KeyError: 'logo'\n  at render ({__file__}:")
    assert f"attempt 3 of job {job.ref} failed" in caplog.text


def test_a_permanent_error_needs_one_attempt(queue):
    def handler(job):
        raise PermanentError("no such user")

    job = queue.job(queue.send(1))
    queue.work(handler, until_empty=True)
    status = job.describe()
    assert (status.state, status.attempts, status.error.splitlines()[0]) == ("dead", 1, "no such user")


@pytest.mark.parametrize(("error", "attempts"), [(RetryLater("busy", math.inf), 1), (Snooze(3600), 0)])
def test_retry_later_counts_as_an_attempt_and_a_snooze_does_not(queue, start_worker, error, attempts):
    def handler(job):
        raise error

    job = queue.job(queue.send(1))
    start_worker(queue, handler)
    assert wait_for_state(job, "delayed").attempts == attempts


def test_an_awkward_error_does_not_fail_the_request_that_it_shares(queue):
    class Unprintable(Exception):
        def __str__(self):
            raise RuntimeError

    errors = [ValueError("\ud800" + "\x00" * 5_000_000), Unprintable(), RetryLater("past", -5), BaseException(), StopIteration()]

    def handler(job):
        if job.json() < len(errors):
            raise errors[job.json()]

    refs = queue.send_many(range(len(errors) + 1), attempts_max=1)
    queue.work(handler, concurrency=8, until_empty=True)
    assert [queue.job(ref).describe().state for ref in refs] == ["dead"] * len(errors) + ["done"]


def test_a_handler_that_cannot_run_takes_no_job(queue):
    def generator(job):
        yield job

    queue.send(1)
    for handler, message in [(generator, "generator"), (lambda: None, "only argument"), ("build", "pass a function")]:
        with pytest.raises(TypeError, match=message):
            queue.work(handler)
    queue.work(lambda job: generator(job), until_empty=True)
    assert queue.describe().dead == 1


def test_a_worker_takes_only_as_many_jobs_as_it_has_slots(queue, start_worker):
    started = []
    may_end = threading.Event()
    queue.send_many(range(10))
    start_worker(queue, lambda job: (started.append(job.json()), may_end.wait(WAIT_SECONDS_MAX)), concurrency=3)
    wait_until(lambda: len(started) == 3)
    assert queue.describe() == QueueStatus(ready=7, leased=3, delayed=0, dead=0)
    may_end.set()
    wait_until(lambda: queue.describe() == EMPTY)
    assert sorted(started) == list(range(10))


def test_many_jobs_each_run_once_on_a_bounded_number_of_threads(queue):
    runs = []
    queue.send_many(range(1500))
    queue.work(lambda job: runs.append((job.json(), threading.get_ident())), concurrency=20, until_empty=True)
    assert sorted(value for value, _ in runs) == list(range(1500))
    assert len({thread for _, thread in runs}) <= 20


def test_a_single_slot_is_the_calling_thread_and_no_context_leaks_between_jobs(queue):
    tenant = contextvars.ContextVar("tenant")
    tenant.set("outer")
    seen = []
    queue.send_many([1, 2])
    queue.work(lambda job: (seen.append((threading.get_ident(), tenant.get())), tenant.set("inner")), until_empty=True)
    assert seen == [(threading.get_ident(), "outer")] * 2


def test_a_stop_finishes_the_running_job_and_takes_no_other(queue):
    stop = threading.Event()
    running, waiting = (queue.job(ref) for ref in queue.send_many([1, 2]))
    queue.work(lambda job: stop.set(), stop=stop)
    assert running.describe().outcome == "succeeded"
    assert (waiting.describe().state, waiting.describe().attempts) == ("ready", 0)


def test_a_stop_interrupts_the_poll_and_ends_even_if_that_hangs(start_proxy, queue, start_worker):
    proxy = start_proxy(lambda request: HANG if request.path.endswith("/receive") else PASS)
    worker = start_worker(Client(proxy.url).queue(queue.name), print)
    wait_until(lambda: proxy.requests)
    worker.stop()
    poll, interrupt = (json.loads(request.body) for request in proxy.requests[:2])
    assert interrupt == {"interrupt": poll["receiverId"]}


def test_sys_exit_in_a_handler_fails_only_its_attempt(queue):
    jobs = [queue.job(ref) for ref in queue.send_many([0, 3], attempts_max=1)]
    queue.work(lambda job: sys.exit(job.json()), until_empty=True)
    assert [job.describe().error.splitlines()[0] for job in jobs] == ["SystemExit: 0", "SystemExit: 3"]


def test_sys_exit_in_a_signal_handler_ends_the_worker_in_the_middle_of_a_job(queue):
    interrupted, waiting = (queue.job(ref) for ref in queue.send_many([1, 2], attempts_max=1))
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
    try:
        with pytest.raises(SystemExit):
            queue.work(lambda job: signal.raise_signal(signal.SIGTERM), until_empty=True)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    assert (interrupted.describe().state, waiting.describe().attempts) == ("dead", 0)


def test_a_missing_queue_ends_the_worker(pico, name):
    with pytest.raises(PicoError) as caught:
        pico.queue(name).work(print)
    assert caught.value.code == "not_found"


def test_a_lease_is_extended_while_the_handler_runs(node, queue, start_worker):
    may_end = threading.Event()
    ref = queue.send(1)
    start_worker(queue, lambda job: may_end.wait(WAIT_SECONDS_MAX), lease=24)

    def look_up():
        return node.request("GET", f"/_sys/queues/{queue.name}/messages/{ref}").json()

    first_end = wait_until(lambda: look_up().get("dueAt"))
    wait_until(lambda: look_up().get("dueAt", 0) > first_end)
    assert (look_up()["state"], look_up()["attempts"]) == ("leased", 1)
    may_end.set()


def test_a_handler_that_holds_the_gil_beyond_its_lease_succeeds_once(queue, caplog):
    attempts = []

    def handler(job):
        attempts.append(job.attempt)
        ctypes.PyDLL(None).sleep(2)

    job = queue.job(queue.send(1, attempts_max=SPARE_ATTEMPTS))
    queue.work(handler, concurrency=2, lease=1, until_empty=True)
    assert job.describe().outcome == "succeeded"
    assert "has run out after 1 s" in caplog.text
    # The free slot may get the job again in the moment before the first handler returns.
    assert attempts in ([1], [1, 2])


def test_a_success_whose_ack_is_too_late_is_not_run_again(node, start_proxy, queue, start_worker):
    is_cut_off = threading.Event()
    attempts = []
    proxy = start_proxy(lambda request: DROP if is_cut_off.is_set() else PASS)
    job = queue.job(queue.send(1, attempts_max=SPARE_ATTEMPTS))
    start_worker(Client(proxy.url).queue(queue.name), lambda job: (attempts.append(job.attempt), is_cut_off.set()), lease=1)
    wait_until(is_cut_off.is_set)
    [message] = node.receive(queue)
    node.request("POST", f"/_sys/queues/{queue.name}/settle", {"retry": [{"receipt": message["receipt"], "delayMs": 0}]})
    is_cut_off.clear()
    assert wait_for_state(job, "done").outcome == "succeeded"
    assert attempts == [1]


def test_a_handler_that_returns_after_it_has_seen_its_lease_lost_does_not_succeed(start_proxy, queue):
    is_first_attempt = threading.Event()
    proxy = start_proxy(lambda request: DROP if is_first_attempt.is_set() and '"extend"' in request.body else PASS)
    attempts = []

    def handler(job):
        attempts.append(job.attempt)
        if job.attempt == 1:
            is_first_attempt.set()
            assert job.cancelled.wait(WAIT_SECONDS_MAX)
            is_first_attempt.clear()

    queue.send(1)
    Client(proxy.url).queue(queue.name).work(handler, lease=1, until_empty=True)
    assert attempts[:2] == [1, 2]


@pytest.mark.parametrize(("output", "lease"), [(True, 600), (False, 4)])
def test_a_cancel_reaches_the_handler(queue, start_worker, output, lease):
    states = []

    def handler(job):
        states.append("started")
        while not job.cancelled:
            time.sleep(0.01)
        states.append("stopped")

    job = queue.job(queue.send(1, output=output))
    start_worker(queue, handler, lease=lease)
    wait_until(lambda: states)
    assert job.cancel()
    wait_until(lambda: "stopped" in states)
    assert job.describe().outcome == "cancelled"


def test_a_cancelled_handler_keeps_its_key_until_it_ends(start_proxy, name, start_worker):
    proxy = start_proxy()
    queue = Client(proxy.url).queue(name)
    queue.create(key_concurrency_max=1)
    events = []

    def handler(job):
        events.append(job.ref)
        if job.ref == cancelled:
            queue.job(cancelled).cancel()
            wait_until(lambda: job.cancelled)
            events.append(queue.job(second).describe().state)

    cancelled = queue.send(1, key="k", output=True)
    second = queue.send(2, key="k")
    start_worker(queue, handler, lease=600, concurrency=2)
    wait_until(lambda: len(events) == 3)
    assert events == [cancelled, "ready", second]
    assert any('"retry"' in request.body for request in proxy.requests)


def test_a_lost_response_to_an_ack_runs_nothing_twice(start_proxy, queue, caplog):
    proxy = start_proxy(first(2, LOSE_RESPONSE, has_ack))
    runs = []
    job = queue.job(queue.send(1))
    Client(proxy.url).queue(queue.name).work(runs.append, until_empty=True)
    assert (len(runs), job.describe().outcome, sum(map(has_ack, proxy.requests))) == (1, "succeeded", 3)
    assert "lease" not in caplog.text


def test_a_last_attempt_after_an_expired_lease_runs_alone(node, pico, name):
    queue = pico.queue(name)
    queue.create(attempts_max=2, lease=600)
    suspect = queue.send("suspect")
    node.receive(queue, leaseMs=1000)
    queue.send("neighbour")
    running = set()
    company = {}

    def handler(job):
        running.add(job.json())
        company[job.json()] = running - {job.json()}
        if job.json() == "neighbour":
            # The suspect returns while this job runs.
            wait_until(lambda: queue.job(suspect).describe().state in ("ready", "done"))
            time.sleep(0.3)
        running.remove(job.json())

    queue.work(handler, concurrency=4, until_empty=True)
    assert company == {"neighbour": set(), "suspect": set()}


@pytest.mark.parametrize("lengths", [(5000, 10), (10, 5000), (5000, 5000), (600, 10)], ids=str)
def test_long_messages_are_shortened_to_keep_the_innermost_cause(queue, lengths):
    outer, middle = ("x" * length for length in lengths)

    def save(job):
        cause = RuntimeError(middle)
        cause.__cause__ = OSError("disk full")
        raise ValueError(outer) from cause

    job = queue.job(queue.send(1, attempts_max=1))
    queue.work(save, until_empty=True)
    error = job.describe().error
    assert ": OSError: disk full\n  at save (" in error
    assert error.count("…") == lengths.count(5000)


def test_failures_that_wait_for_a_request_keep_their_slots(start_proxy, queue, monkeypatch):
    monkeypatch.setattr("picomq_client._worker.outcomes.FAILURES_MAX", 1)
    slots = 20
    proxy = start_proxy(lambda request: PASS)
    started = []
    unreported_counts = []

    def fail(job):
        started.append(job.ref)
        unreported_counts.append(len(started) - sum('"reject"' in request.body for request in list(proxy.requests)))
        raise PermanentError("the service is down")

    queue.send_many(list(range(6 * slots)))
    Client(proxy.url).queue(queue.name).work(fail, concurrency=slots, until_empty=True)
    # A few requests may be on their way to the proxy.
    assert len(started) == 6 * slots
    assert max(unreported_counts) <= slots + 10
