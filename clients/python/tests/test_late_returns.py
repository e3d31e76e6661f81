"""A handler that the worker cannot end at its timeout keeps its lease, and may still succeed."""

import asyncio
import contextlib
import threading
import time

import pytest

from picomq_client import Client, LeaseLost, PermanentError, StepError
from picomq_client._worker import lease_hold
from support.proxy import DROP, PASS
from support.waiting import WAIT_SECONDS_MAX, wait_until


class Timeouts:
    """Times a handler out exactly when it asks for that, however slow the machine is."""

    def __init__(self):
        self.errors = []
        self.is_due = False
        self._is_reported = threading.Event()
        self.options = {"timeout": 3600, "on_error": self._on_error}

    def outlast(self):
        self.is_due = True
        assert self._is_reported.wait(WAIT_SECONDS_MAX)
        return "late"

    def _on_error(self, error, job):
        self.errors.append(type(error))
        if isinstance(error, TimeoutError):
            # This read must not count as the handler's.
            bool(job.cancelled)
            self.is_due = False
            self._is_reported.set()


@pytest.fixture
def timeouts(monkeypatch):
    timeouts = Timeouts()
    monkeypatch.setattr("picomq_client._worker.handling.Handling._has_timed_out", lambda _: timeouts.is_due)
    return timeouts


@pytest.fixture
def transaction():
    @contextlib.contextmanager
    def hook(job):
        try:
            yield
            hook.endings.append("commit")
        except BaseException as error:
            hook.endings.append(type(error))

    hook.endings = []
    return hook


@contextlib.asynccontextmanager
async def async_hook(job):
    yield


@pytest.mark.parametrize("around", [None, contextlib.nullcontext, async_hook])
@pytest.mark.parametrize("kind", ["function", "last step", "coroutine that blocks"])
def test_a_slow_handler_runs_once_and_its_result_counts(queue, timeouts, caplog, around, kind):
    attempts = []

    def handler(job):
        attempts.append(job.attempt)
        result = job.step("slow", timeouts.outlast) if kind == "last step" else timeouts.outlast()
        job.report("nearly done")
        return result

    async def blocking(job):
        return handler(job)

    job = queue.job(queue.send(1, output=True))
    queue.work(blocking if kind == "coroutine that blocks" else handler, around=around, until_empty=True, **timeouts.options)
    reports = []
    assert job.result(on_progress=reports.append) == "late"
    assert (attempts, reports, timeouts.errors) == ([1], ["nearly done"], [TimeoutError])
    assert caplog.text.count("the job succeeds all the same") == 1


@pytest.mark.parametrize("settings", [{}, {"ordered": True}, {"key_concurrency_max": 1}, {"concurrency_max": 2}], ids=str)
def test_the_slot_is_free_while_the_lease_is_held(pico, name, start_worker, timeouts, may_end, transaction, settings):
    queue = pico.queue(name)
    queue.create(lease=600, attempts_max=1, **settings)
    slow, quick = (queue.job(queue.send(1, key=key)) for key in ("slow", "quick"))
    start_worker(queue, lambda job: job.key == "slow" and timeouts.outlast() and may_end.wait(), around=transaction, **timeouts.options)
    wait_until(lambda: quick.describe().state == "done")
    assert (slow.describe().state, timeouts.errors) == ("leased", [TimeoutError])
    may_end.set()
    assert wait_until(lambda: slow.describe().outcome) == "succeeded"
    assert transaction.endings == ["commit", "commit"]


@pytest.mark.parametrize(
    "afterwards",
    [
        lambda job: bool(job.cancelled),
        lambda job: job.step("next", int),
        lambda job: job.sleep("pause", 0),
        lambda job: job.wait_for("approval", 1),
        lambda job: job.call("child", job.queue, 2),
        lambda job: 1 / 0,
        lambda job: asyncio.sleep(0),
    ],
    ids=["sees the cancel", "step", "sleep", "wait", "call", "raises", "returns a coroutine"],
)
def test_a_late_handler_that_may_have_left_work_undone_fails(queue, timeouts, transaction, afterwards):
    def handler(job):
        timeouts.outlast()
        with contextlib.suppress(LeaseLost):
            return afterwards(job)

    job = queue.job(queue.send(1, attempts_max=1))
    queue.work(handler, around=transaction, until_empty=True, **timeouts.options)
    assert (job.describe().state, timeouts.errors) == ("dead", [TimeoutError])
    assert "timed out" in job.describe().error
    assert wait_until(lambda: transaction.endings) == [TimeoutError]


@pytest.mark.parametrize("commit", [lambda job: 1 / 0, lambda job: bool(job.cancelled)], ids=["raises", "sees the cancel"])
def test_a_late_handler_fails_if_its_hook_may_not_have_committed(queue, timeouts, commit):
    @contextlib.contextmanager
    def hook(job):
        yield
        commit(job)

    job = queue.job(queue.send(1, attempts_max=1))
    queue.work(lambda job: timeouts.outlast(), around=hook, until_empty=True, **timeouts.options)
    assert job.describe().state == "dead"


def test_a_slow_commit_in_the_hook_succeeds(queue, timeouts):
    @contextlib.contextmanager
    def hook(job):
        yield
        timeouts.outlast()

    job = queue.job(queue.send(1, attempts_max=1, output=True))
    queue.work(lambda job: "done", around=hook, until_empty=True, **timeouts.options)
    assert (job.result(), timeouts.errors) == ("done", [TimeoutError])


@pytest.mark.parametrize("ended_by", ["its bound", "a stop"])
def test_a_return_after_the_hold_is_not_committed(queue, start_worker, timeouts, may_end, transaction, monkeypatch, caplog, ended_by):
    monkeypatch.setattr(lease_hold, "TERM_SECONDS_MAX", 0.1 if ended_by == "its bound" else 600)
    job = queue.job(queue.send(1, attempts_max=1))
    worker = start_worker(queue, lambda job: timeouts.outlast() and may_end.wait(), around=transaction, **timeouts.options)
    wait_until(lambda: timeouts.errors)
    if ended_by == "a stop":
        worker.stop()
    wait_until(lambda: job.describe().state == "dead")
    may_end.set()
    wait_until(lambda: "the attempt has failed all the same" in caplog.text)
    assert transaction.endings == [TimeoutError]


def test_a_late_return_after_the_lease_has_run_out_is_not_committed(start_proxy, queue, timeouts, transaction):
    def handler(job):
        timeouts.outlast()
        wait_until(lambda: LeaseLost in timeouts.errors)

    proxy = start_proxy(lambda request: DROP if '"extend"' in request.body else PASS)
    job = queue.job(queue.send(1, attempts_max=1))
    Client(proxy.url).queue(queue.name).work(handler, lease=1, around=transaction, until_empty=True, **timeouts.options)
    assert (job.describe().state, wait_until(lambda: transaction.endings)) == ("dead", [TimeoutError])


def test_a_cancelled_coroutine_keeps_its_lease_until_it_ends_and_then_fails(queue, timeouts):
    states = []

    async def handler(job):
        timeouts.is_due = True
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)
        await asyncio.sleep(0.3)
        states.append((await handle.describe_async()).state)

    handle = queue.job(queue.send(1, attempts_max=1))
    queue.work(handler, until_empty=True, **timeouts.options)
    assert (states, handle.describe().state) == (["leased"], "dead")


def test_a_late_handler_succeeds_while_a_stop_waits_for_another_job(queue, timeouts):
    stop = threading.Event()

    def handler(job):
        if job.ref == slow.ref:
            timeouts.outlast()
            stop.wait()
            time.sleep(0.5)
        else:
            stop.set()
            wait_until(lambda: slow.describe().state != "leased")

    slow, _ = map(queue.job, queue.send_many([1, 2], attempts_max=1))
    queue.work(handler, stop=stop, **timeouts.options)
    assert slow.describe().outcome == "succeeded"


@pytest.mark.parametrize("is_in_step", [False, True])
def test_a_late_permanent_error_is_not_retried(queue, timeouts, transaction, caplog, is_in_step):
    def charge():
        timeouts.outlast()
        raise PermanentError("declined")

    job = queue.job(queue.send(1))
    queue.work(lambda job: job.step("charge", charge) if is_in_step else charge(), around=transaction, until_empty=True, **timeouts.options)
    status = job.describe()
    assert (status.state, status.attempts, status.error.splitlines()[0]) == ("dead", 1, "declined")
    errors = [TimeoutError, PermanentError, StepError] if is_in_step else [TimeoutError, PermanentError]
    assert (timeouts.errors, transaction.endings) == (errors, errors[-1:])
    assert "all the same" not in caplog.text


@pytest.mark.parametrize("notice", [lambda job: bool(job.cancelled), lambda job: job.step("next", int)], ids=["sees the cancel", "step"])
def test_a_permanent_error_that_the_timeout_may_have_caused_is_retried(queue, timeouts, transaction, notice):
    def handler(job):
        if job.attempt == 1:
            timeouts.outlast()
            with contextlib.suppress(LeaseLost):
                notice(job)
            raise PermanentError("interrupted")

    queue.send(1)
    queue.work(handler, around=transaction, until_empty=True, **timeouts.options)
    assert transaction.endings == [TimeoutError, "commit"]


def test_a_permanent_error_before_a_slow_hook_is_reported_once(queue, timeouts):
    @contextlib.contextmanager
    def hook(job):
        with contextlib.suppress(PermanentError):
            yield
        timeouts.is_due = True
        wait_until(lambda: timeouts.errors)

    def handler(job):
        raise PermanentError("declined")

    queue.send(1)
    queue.work(handler, around=hook, until_empty=True, **timeouts.options)
    assert timeouts.errors == [PermanentError]
