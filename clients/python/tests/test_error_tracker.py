"""What an error tracker hears of failures. `monitoring/test_sentry.py` has the real Sentry in place of this one."""

import asyncio
import contextlib
import contextvars
import logging
import sys
import threading
from types import SimpleNamespace

import pytest

from picomq_client import LeaseLost, PermanentError, RetryLater, StepError
from picomq_client._worker import lease_hold
from picomq_client._worker.handling import Handling
from support.waiting import WAIT_SECONDS_MAX, wait_until


@pytest.fixture
def sentry(monkeypatch, caplog):
    """Its `heard` returns the exceptions that it was given, and checks that the log has no others as errors."""
    captured = []
    scopes = []
    current_scope = contextvars.ContextVar("scope")
    current_scope.set([])

    def heard():
        logged = [record.exc_info and record.exc_info[1] for record in caplog.records if record.levelno >= logging.ERROR]
        assert set(logged) == {error for error, _ in captured}
        return [type(error) for error, _ in captured]

    @contextlib.contextmanager
    def use_isolation_scope(scope):
        token = current_scope.set(scope)
        yield
        current_scope.reset(token)

    def isolation_scope():
        scopes.append([])
        return use_isolation_scope(scopes[-1])

    module = SimpleNamespace(
        capture_exception=lambda error, **scope: captured.append((error, scope)),
        isolation_scope=isolation_scope,
        get_isolation_scope=current_scope.get,
        scope=SimpleNamespace(use_isolation_scope=use_isolation_scope),
    )
    monkeypatch.setitem(sys.modules, "sentry_sdk", module)
    return SimpleNamespace(heard=heard, captured=captured, scopes=scopes, module=module)


@pytest.fixture
def time_out(monkeypatch):
    """A handler calls it to time out, which then cannot happen too early."""
    is_due = threading.Event()
    monkeypatch.setattr(Handling, "_has_timed_out", lambda _: is_due.is_set())
    return is_due.set


@pytest.mark.parametrize(("error", "attempts"), [(ValueError(), 3), (RetryLater("busy", 0), 3), (PermanentError("no such user"), 1)])
def test_only_the_final_failure_is_reported(queue, sentry, caplog, error, attempts):
    def handler(job):
        raise error

    ref = queue.send(1)
    queue.work(handler, until_empty=True)
    assert sentry.captured == [(error, {"tags": {"queue": queue.name}, "contexts": {"job": {"ref": ref, "attempt": attempts}}})]
    assert [record.levelname for record in caplog.records] == [*["WARNING"] * (attempts - 1), "ERROR"]
    assert len(sentry.scopes) == attempts


def test_a_job_that_was_cancelled_is_not_reported(queue, sentry):
    def handler(job):
        queue.job(job.ref).cancel()
        wait_until(lambda: job.cancelled)
        raise ValueError("stopped early")

    queue.send(1, attempts_max=1, output=True)
    queue.work(handler, until_empty=True)
    assert sentry.heard() == []


@pytest.mark.parametrize(("late_error", "heard"), [(None, []), (ValueError, [TimeoutError]), (PermanentError, [PermanentError])])
def test_a_timeout_is_reported_only_once_it_is_final(queue, sentry, caplog, time_out, late_error, heard):
    def handler(job):
        time_out()
        wait_until(lambda: "unless its handler still completes" in caplog.text)
        if late_error is not None:
            raise late_error("too late")

    queue.send(1, attempts_max=1)
    queue.work(handler, timeout=WAIT_SECONDS_MAX, until_empty=True)
    assert sentry.heard() == heard


@pytest.mark.parametrize("is_async", [False, True])
def test_a_handler_that_hangs_is_reported(queue, sentry, time_out, may_end, monkeypatch, is_async):
    async def hang_async(job):
        time_out()
        await asyncio.Event().wait()

    monkeypatch.setattr(lease_hold, "TERM_SECONDS_MAX", 0.1)
    monkeypatch.setattr("picomq_client._worker.worker.CLEANUP_SECONDS", 0)
    queue.send(1, attempts_max=1)
    queue.work(hang_async if is_async else lambda job: (time_out(), may_end.wait()), timeout=WAIT_SECONDS_MAX, until_empty=True)
    assert sentry.heard() == [TimeoutError]


def test_on_error_replaces_the_report(queue, sentry):
    queue.send(1, attempts_max=1)
    queue.work(lambda job: 1 / 0, until_empty=True, on_error=lambda error, job: None)
    assert sentry.heard() == []


@pytest.mark.parametrize("is_async", [False, True])
def test_on_error_runs_in_the_scope_of_its_own_attempt(queue, sentry, is_async):
    seen = []

    def handler(job):
        sentry.module.get_isolation_scope().append(job.json())
        raise ValueError("declined")

    def on_error(error, job):
        seen.append(list(sentry.module.get_isolation_scope()))

    async def on_error_async(error, job):
        on_error(error, job)

    queue.send_many([1, 2], attempts_max=1)
    queue.work(handler, until_empty=True, on_error=on_error_async if is_async else on_error)
    assert seen == [[1], [2]]


@pytest.mark.parametrize(
    ("ending", "heard"), [("return", LeaseLost), ("return a result", LeaseLost), ("notice", LeaseLost), ("raise", ValueError)]
)
def test_a_last_attempt_that_outlasts_its_lease_is_reported_once(queue, sentry, monkeypatch, ending, heard):
    def handler(job):
        wait_until(lambda: queue.job(job.ref).describe().state == "dead")
        if ending == "notice":
            wait_until(lambda: job.cancelled)
        elif ending == "raise":
            raise ValueError("too late")

    monkeypatch.setattr("picomq_client._worker.keeper.Keeper.tick", lambda *arguments: None)
    job = queue.job(queue.send(1, attempts_max=1, output=ending == "return a result"))
    queue.work(handler, lease=1, until_empty=True)
    assert (job.describe().state, sentry.heard()) == ("dead", [heard])


def test_a_tracker_that_fails_does_not_stop_the_worker(queue, sentry, caplog):
    sentry.module.capture_exception = lambda *arguments, **scope: 1 / 0
    job = queue.job(queue.send(1, attempts_max=1))
    queue.work(lambda job: 1 / 0, until_empty=True)
    assert (job.describe().state, "cannot be reported to Sentry" in caplog.text) == ("dead", True)


@pytest.mark.parametrize(("is_caught", "expected"), [(False, [ZeroDivisionError]), (True, [])])
def test_a_failed_step_is_reported_with_its_own_exception_unless_the_handler_catches_it(queue, sentry, is_caught, expected):
    def handler(job):
        with contextlib.suppress(StepError) if is_caught else contextlib.nullcontext():
            job.step("divide", divmod, 1, 0)

    queue.send(1)
    queue.work(handler, until_empty=True)
    assert sentry.heard() == expected
