"""What is special about `work_batch` in Python. The rules that TypeScript shares are in `test/e2e/worker-rules/batches`."""

import asyncio
import contextlib
import signal
import subprocess
import sys
import threading
import time
import traceback

import pytest

from picomq_client import Client, PermanentError, Snooze
from picomq_client._worker import attempt, retry_rules
from picomq_client._worker.batches import batch_attempt
from picomq_client._worker.output import Output
from support.commands import has_ended
from support.proxy import HANG, PASS, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until


def ignore(error, job):
    pass


def dead_errors(queue, count):
    wait_until(lambda: queue.describe().dead == count)
    return [letter.error for letter in queue.dead_letters()]


def test_a_single_slot_runs_its_batches_on_the_calling_thread(queue):
    queue.send_many(range(5))
    calls = []
    queue.work_batch(lambda jobs, batch: calls.append((threading.current_thread(), len(jobs))), size=3, until_empty=True)
    assert calls == [(threading.current_thread(), 3), (threading.current_thread(), 2)]


@pytest.mark.parametrize("is_on_own_loop", [False, True])
def test_an_async_handler_is_awaited(queue, is_on_own_loop):
    refs = queue.send_many([1, 2], output=True)

    async def double(jobs, batch):
        await asyncio.sleep(0)
        for job in jobs:
            await job.report_async("half")
            batch.succeed(job, 2 * job.json())

    if is_on_own_loop:
        asyncio.run(queue.work_batch_async(double, until_empty=True))
    else:
        queue.work_batch(double, until_empty=True)
    assert [queue.job(ref).result() for ref in refs] == [2, 4]


def test_a_worker_whose_batch_runs_receives_nothing(queue):
    queue.send(0)
    leased_counts = []

    def handle(jobs, batch):
        if not leased_counts:
            queue.send_many(range(4))
        leased_counts.append((len(jobs), queue.describe().leased))

    queue.work_batch(handle, size=4, wait=0.05, until_empty=True)
    assert leased_counts == [(1, 1), (4, 4)]


def test_the_hook_is_entered_once_and_its_failure_overrules_succeed(queue):
    queue.update_settings(attempts_max=1)
    queue.send_many([1, 2])
    entered = []

    @contextlib.contextmanager
    def transaction(job):
        entered.append(job.json())
        yield
        raise OSError("the commit has failed")

    queue.work_batch(lambda jobs, batch: batch.succeed(jobs[0]), around=transaction, on_error=ignore, until_empty=True)
    assert entered == [1]
    assert all("the commit has failed" in error for error in dead_errors(queue, 2))


def test_on_error_gets_each_job_with_the_same_traceback_and_variables(queue):
    queue.update_settings(attempts_max=1)
    queue.send_many(range(3))
    seen = []

    def handle(jobs, batch):
        row_count = len(jobs)
        raise ValueError(row_count)

    def on_error(error, job):
        frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
        seen.append((len(frames), frames[-1].f_locals.get("row_count")))

    queue.work_batch(handle, on_error=on_error, until_empty=True)
    assert seen == [(seen[0][0], 3)] * 3


def test_a_thread_that_completes_after_its_timeout_has_kept_the_leases_and_succeeds(queue):
    queue.update_settings(attempts_max=1)
    queue.send_many([1, 2])
    has_timed_out = threading.Event()
    leased_counts = []

    def handle(jobs, batch):
        batch.succeed(jobs[0])
        has_timed_out.wait(WAIT_SECONDS_MAX)
        leased_counts.append(queue.describe().leased)

    queue.work_batch(handle, timeout=0.5, on_error=lambda error, job: has_timed_out.set(), until_empty=True)
    assert leased_counts == [2]
    assert (queue.describe().succeeded, queue.describe().dead) == (2, 0)


def test_a_timeout_cancels_a_coroutine(queue):
    queue.update_settings(attempts_max=1)
    queue.send_many([1, 2])
    was_cancelled = threading.Event()

    async def handle(jobs, batch):
        try:
            await asyncio.sleep(600)
        finally:
            was_cancelled.set()

    queue.work_batch(handle, timeout=0.5, on_error=ignore, until_empty=True)
    assert was_cancelled.is_set()
    assert all("timed out" in error for error in dead_errors(queue, 2))


def test_cancel_coroutines_ends_a_batch_whose_jobs_are_all_cancelled(queue):
    queue.send_many([1, 2])

    async def handle(jobs, batch):
        for job in jobs:
            await queue.job(job.ref).cancel_async()
        await asyncio.sleep(600)

    queue.work_batch(handle, cancel_coroutines=True, on_error=ignore, until_empty=True)
    assert queue.describe().dead == 0


def test_an_error_must_be_an_exception(queue):
    queue.send(1)

    def handle(jobs, batch):
        with pytest.raises(TypeError, match="pass an exception"):
            batch.fail(jobs[0], "declined")
        batch.fail(jobs[0], PermanentError("declined"))

    queue.work_batch(handle, on_error=ignore, until_empty=True)
    assert dead_errors(queue, 1) == ["declined"]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"size": 0}, "size is 0"),
        ({"size": 1001}, "from 1 to 1000"),
        ({"size": True}, "size is True"),
        ({"wait": -1}, "wait is -1"),
        ({"concurrency": 101}, "make 10100 jobs at a time"),
        ({"wait_ms": 5}, "work_batch has no option 'wait_ms'"),
    ],
)
def test_bad_options_are_refused(queue, options, text):
    with pytest.raises((TypeError, ValueError), match=text):
        queue.work_batch(lambda jobs, batch: None, **options)


def test_a_handler_must_take_both_arguments(queue):
    with pytest.raises(TypeError, match="a list of jobs and a batch"):
        queue.work_batch(lambda jobs: None)


def is_output(request):
    return request.method == "POST" and "/output" in request.path


def test_the_starts_of_a_batch_share_a_few_threads(queue, start_proxy):
    queue.send_many(range(100), output=True)
    stop = threading.Event()
    proxy = start_proxy(lambda request: HANG if is_output(request) else PASS)
    counts = []

    def handle(jobs, batch):
        wait_until(lambda: sum(map(is_output, proxy.requests)) >= batch_attempt.RESULT_THREADS_MAX)
        time.sleep(0.5)
        counts.append(len({request.path for request in proxy.requests if is_output(request)}))
        for job in jobs:
            batch.fail(job, Snooze(3600))
        stop.set()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(attempt, "FLUSH_SECONDS_MAX", 0)
        Client(proxy.url, timeout=3600).queue(queue.name).work_batch(handle, stop=stop, on_error=ignore)
    assert counts == [batch_attempt.RESULT_THREADS_MAX]


def test_a_stop_in_an_outage_gives_up_the_results_of_a_batch_together(queue, start_proxy, monkeypatch):
    monkeypatch.setattr(retry_rules, "STOP_RETRY_SECONDS", 0.1)
    queue.send_many(range(60), output=True)
    stop = threading.Event()
    proxy = start_proxy(lambda request: respond(503) if is_output(request) else PASS)
    Client(proxy.url).queue(queue.name).work_batch(lambda jobs, batch: stop.set(), stop=stop, on_error=ignore)
    tried = {request.path for request in proxy.requests if '"result":' in request.body}
    assert 0 < len(tried) <= batch_attempt.RESULT_THREADS_MAX + 1
    assert queue.describe().ready == 60
    attempts = []
    queue.work(lambda job: attempts.append(job.attempt), until_empty=True)
    assert attempts == [2] * 60


def test_the_jobs_of_a_batch_share_the_waits_for_their_output(queue, start_proxy, monkeypatch):
    for module in (attempt, batch_attempt):
        monkeypatch.setattr(module, "START_WAIT_SECONDS_MAX", 0.2, raising=False)
        monkeypatch.setattr(module, "FLUSH_SECONDS_MAX", 0.2, raising=False)
    queue.update_settings(attempts_max=1)
    queue.send_many(range(10), output=True)

    def fail(jobs, batch):
        raise OSError("declined")

    queue.work_batch(fail, until_empty=True, on_error=ignore)
    queue.redrive()
    waits = []
    flush = Output.flush
    monkeypatch.setattr(Output, "flush", lambda output, timeout: waits.append(timeout) or flush(output, timeout))
    proxy = start_proxy(lambda request: respond(503) if is_output(request) else PASS)
    Client(proxy.url).queue(queue.name).work_batch(fail, until_empty=True, on_error=ignore)
    # One wait is before the handler, and one after it.
    assert 0 < sum(waits) < 0.5


def test_an_exit_releases_the_batch_that_is_filling(node, queue):
    queue.update_settings(attempts_max=1)
    queue.send_many(range(5))
    program = """
import signal, sys
from picomq_client import Client
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
Client(sys.argv[1]).queue(sys.argv[2]).work_batch(lambda jobs, batch: None, wait=3600)
"""
    with subprocess.Popen([sys.executable, "-c", program, node.url, queue.name]) as process:
        try:
            wait_until(lambda: queue.describe().leased == 5)
            # The worker asks for another job only once it has the first five.
            queue.send(5)
            wait_until(lambda: queue.describe().leased == 6)
            process.send_signal(signal.SIGTERM)
            assert process.wait(WAIT_SECONDS_MAX) == 0
        finally:
            process.kill()
    wait_until(lambda: queue.describe().ready >= 5)


def read_batches(command, count):
    return [tuple(map(int, command.stdout.readline().split())) for _ in range(count)]


def test_the_quota_of_a_process_counts_jobs(queue, start_command):
    queue.send_many(range(10))
    command = start_command("batch_jobs:main", "--jobs-per-process", "6")
    sizes_by_process = {}
    for process_id, size in read_batches(command, 3):
        sizes_by_process.setdefault(process_id, []).append(size)
    assert list(sizes_by_process.values()) == [[4, 2], [4]]


def test_a_process_whose_batch_hangs_is_replaced(queue, start_command):
    refs = queue.send_many(["hang", "return"])
    command = start_command("batch_jobs:main", "--processes", "1")
    [(process_id, size)] = read_batches(command, 1)
    assert size == 2
    wait_until(lambda: all(queue.job(ref).describe().outcome == "succeeded" for ref in refs))
    wait_until(lambda: has_ended(process_id))
