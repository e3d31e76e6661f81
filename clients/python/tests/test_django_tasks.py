"""The backend for `django.tasks`. `test_django.py` runs its command in real processes."""

import asyncio
import contextlib
import importlib
import math
import re
import runpy
import socket
import subprocess
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from types import SimpleNamespace

import pytest
from django.core import checks
from django.core.management import CommandError, call_command
from django.db import connection, transaction
from django.dispatch import Signal
from django.test import override_settings
from django.utils import timezone, translation

from picomq_client import JobError, PermanentError, PicoError, RetryLater, Snooze
from picomq_client._worker.handling import Handling
from picomq_client._worker.routes import Routes
from picomq_client.django._tasks import framework
from picomq_client.django._tasks import options as backend_options
from picomq_client.testing import raise_error
from support.django_setup import set_up_django
from support.django_tasks import BACKEND_PATH, FRAMEWORK, InvalidTask, TaskResultDoesNotExist, TaskResultMismatch, backend, signals, task
from support.node import PICO, Node, free_port
from support.waiting import WAIT_SECONDS_MAX, wait_until

set_up_django()

calls = []
ERRORS = {
    "ValueError": lambda: ValueError("declined"),
    "SystemExit": lambda: SystemExit("declined"),
    "CancelledError": lambda: asyncio.CancelledError("declined"),
    "PermanentError": lambda: PermanentError("declined"),
    "RetryLater": lambda: RetryLater("declined", 0),
    "Snooze": lambda: Snooze(0),
}


@task
def echo(*args, **kwargs):
    calls.extend(args)
    return [args, kwargs]


@task
async def echo_async(*args, **kwargs):
    return echo.func(*args, **kwargs)


@task(takes_context=True)
def fail(context, error, times=1):
    calls.append(context.attempt)
    if len(calls) <= times:
        raise ERRORS[error]()
    stored = backend.get_result(context.task_result.id)
    assert stored == context.task_result
    return stored.status


@task(takes_context=True)
async def fail_async(context, error, times=1):
    return fail.func(context, error, times)


@task
def return_invalid(kind):
    return {"object": object(), "nan": math.nan, "large": "x" * 2**22}[kind]


@task
async def hang():
    await asyncio.Event().wait()


@task(takes_context=True)
def of_another_backend(context):
    calls.append(context.attempt)
    if context.attempt == 1:
        raise RetryLater("again", 0)


@task(takes_context=True)
def retry_once(context):
    of_another_backend.func(context)


@task(takes_context=True)
def fail_after_timeout(context):
    if context.attempt == 1:
        wait_until(lambda: calls)
        raise ValueError("too late")


@task
async def block_until_timeout():
    calls.append("started")
    wait_until(lambda: "timed out" in calls)


@task(takes_context=True)
def cancel_itself(context):
    backend.client.queue(context.task_result.task.queue_name).job(context.task_result.id).cancel()


@task
def add_lazy_text(text):
    return [text, translation.gettext_lazy("No")]


def undeclared():
    calls.append("undeclared")


@pytest.fixture(autouse=True)
def configure(node, name, monkeypatch):
    """The backend has two queues, neither of which exists."""
    calls.clear()
    monkeypatch.setattr(backend_options, "TIMEOUT_SECONDS", WAIT_SECONDS_MAX, raising=False)
    with contextlib.ExitStack() as cleanups:

        def configure(queues=(f"{name}-first", name), **options):
            entry = {"BACKEND": BACKEND_PATH, "QUEUES": queues, "OPTIONS": {"url": node.url, **options}}
            cleanups.enter_context(override_settings(TASKS={"default": entry}))

        configure(queue_settings={"lease": 600})
        yield configure


@pytest.fixture
def run(name):
    def run(declared, *args, **kwargs):
        result = declared.using(queue_name=name).enqueue(*args, **kwargs)
        backend.work(until_empty=True)
        result.refresh()
        return result

    return run


@pytest.fixture
def statuses():
    """The status in each of Django's signals."""
    seen = []

    def receive(task_result, **kwargs):
        seen.append(task_result.status)

    with contextlib.ExitStack() as cleanups:
        for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
            signal.connect(receive)
            cleanups.callback(signal.disconnect, receive)
        yield seen


@pytest.fixture
def ends():
    """For each `task_finished`: its status, the status after a refresh, and the type of the exception that is being handled."""
    seen = []

    def receive(task_result, **kwargs):
        status = task_result.status
        task_result.refresh()
        seen.append((status, task_result.status, sys.exc_info()[0]))

    signals.task_finished.connect(receive)
    yield seen
    signals.task_finished.disconnect(receive)


@pytest.mark.parametrize("declared", [echo, echo_async])
def test_a_result_goes_from_ready_to_successful(name, statuses, declared):
    chosen = declared.using(queue_name=name, priority=3, run_after=timezone.now())
    result = chosen.enqueue((1, 2), big=2**70)
    assert (result.status, result.attempts, result.started_at) == ("READY", 0, None)
    assert declared.get_result(result.id) == result

    call_command("picomq_worker", until_empty=True)
    result.refresh()
    assert (result.return_value, result.attempts, result.errors) == ([[[1, 2]], {"big": 2**70}], 1, [])
    assert result.enqueued_at <= result.started_at == result.last_attempted_at <= result.finished_at
    assert declared.get_result(result.id) == result
    assert statuses == ["READY", "RUNNING", "SUCCESSFUL"]
    with pytest.raises(TaskResultMismatch):
        fail.get_result(result.id)


def test_the_async_methods_work_with_any_queue_name(configure, name, statuses):
    configure(queues=[])
    result = asyncio.run(echo.using(queue_name=name).aenqueue(1))
    with pytest.raises(CommandError, match="pass --queue"):
        call_command("picomq_worker", until_empty=True)
    call_command("picomq_worker", queue=name, until_empty=True)
    asyncio.run(result.arefresh())
    assert result.return_value == [[1], {}]
    assert statuses == ["READY", "RUNNING", "SUCCESSFUL"]


@pytest.mark.parametrize("declared", [fail, fail_async])
class TestATaskThatRaises:
    @pytest.mark.parametrize("error", [ValueError, SystemExit, asyncio.CancelledError])
    def test_fails_at_once_and_can_be_redriven(self, pico, name, run, statuses, declared, error):
        result = run(declared, error.__name__)
        assert (result.status, result.attempts, statuses) == ("FAILED", 1, ["READY", "RUNNING", "FAILED"])
        assert [each.exception_class for each in result.errors] == [error]
        assert result.errors[0].traceback.endswith(f"{error.__name__}: declined\n")
        assert result.started_at <= result.finished_at

        job = pico.queue(name).job(result.id)
        assert "declined\n  at fail (" in job.describe().error
        job.retry()
        result.refresh()
        assert (result.status, result.finished_at) == ("READY", None)
        backend.work(until_empty=True)
        result.refresh()
        assert (result.return_value, result.attempts) == ("RUNNING", 2)

    @pytest.mark.parametrize(("error", "attempts"), [("ValueError", 3), ("SystemExit", 3), ("PermanentError", 1)])
    def test_is_retried_with_attempts_max_and_finishes_once(self, configure, run, statuses, declared, error, attempts):
        configure(queue_settings={"attempts_max": 3, "backoff": 0})
        result = run(declared, error, times=9)
        assert (result.status, result.attempts, len(result.errors)) == ("FAILED", attempts, attempts)
        assert statuses == ["READY", *["RUNNING"] * attempts, "FAILED"]
        assert (result.started_at < result.last_attempted_at) == (attempts > 1)

    @pytest.mark.parametrize(("error", "attempts"), [("RetryLater", 2), ("Snooze", 1)])
    def test_can_ask_to_run_again(self, run, declared, error, attempts):
        result = run(declared, error)
        assert (result.return_value, len(result.errors), calls) == ("RUNNING", attempts - 1, [1, attempts])

    def test_has_its_traceback_in_its_result_but_not_in_its_output_stream(self, pico, name, run, declared):
        result = run(declared, "ValueError")
        assert [(each.exception_class, "declined" in each.traceback) for each in result.errors] == [(ValueError, True)]
        with urllib.request.urlopen(pico.signed_url(pico.queue(name).job(result.id).output_stream()).partition("?")[0]) as response:
            events = response.read().decode()
        assert ("the queue hides errors" in events, "declined" in events) == (True, False)
        assert (result.args, len(result.worker_ids)) == (["ValueError"], 1)
        assert ("kwargs" in events, result.worker_ids[0] in events) == (False, False)

    def test_gives_on_error_its_own_exception(self, name, declared):
        declared.using(queue_name=name).enqueue("ValueError")
        with pytest.raises(ValueError, match="declined"):
            backend.work(until_empty=True, on_error=raise_error)


@pytest.mark.parametrize(("kind", "error"), [("object", TypeError), ("nan", ValueError), ("large", ValueError)])
def test_a_value_that_cannot_be_stored_fails_the_enqueue_or_the_task_without_a_retry(configure, run, kind, error):
    configure(queue_settings={"attempts_max": 3})
    with pytest.raises(error):
        run(echo, return_invalid.func(kind))
    result = run(return_invalid, kind)
    assert (result.status, [each.exception_class for each in result.errors]) == ("FAILED", [error])


def test_a_history_of_several_pages_is_read_to_its_end(configure, run):
    configure(queue_settings={"attempts_max": 3, "backoff": 0})
    result = run(return_invalid, kind="nan", unexpected="x" * 2**21)
    assert (result.attempts, [each.exception_class for each in result.errors]) == (3, [TypeError] * 3)


@pytest.mark.parametrize("signal", [signals.task_started, signals.task_finished])
def test_a_receiver_that_raises_is_logged_and_does_not_fail_the_task(run, caplog, signal):
    def receive(**kwargs):
        raise ValueError("broken")

    signal.connect(receive)
    try:
        assert (run(echo, 1).status, calls) == ("SUCCESSFUL", [1])
    finally:
        signal.disconnect(receive)
    assert [str(record.exc_info[1]) for record in caplog.records if record.name == "picomq_client" and record.exc_info] == ["broken"]


def test_a_timeout_is_an_error_of_the_result(configure, name, statuses, ends, monkeypatch):
    monkeypatch.setattr(Handling, "_has_timed_out", lambda self: "RUNNING" in statuses)
    configure(queue_settings={"attempts_max": 1})
    result = hang.using(queue_name=name).enqueue()
    backend.work(until_empty=True, timeout=0.2)
    result.refresh()
    [error] = result.errors
    assert (result.status, error.exception_class) == ("FAILED", JobError)
    assert "timed out" in error.traceback
    assert ends == [("FAILED", "FAILED", TimeoutError)]


@pytest.mark.parametrize("exists_without_fair", [False, True])
def test_priorities_decide_the_order(pico, name, exists_without_fair):
    if exists_without_fair:
        pico.queue(name).create()
    for priority in (0, -100, 1.0, 100, -1):
        echo.using(queue_name=name, priority=priority).enqueue(priority)
    backend.work(until_empty=True)
    assert calls == [100, 1, 0, -1, -100]


@pytest.mark.parametrize(("days", "form"), [(1, "aware"), (1, "naive"), (1, "duration"), (400, "aware")])
def test_a_task_waits_for_run_after_or_a_retry(pico, name, start_worker, days, form):
    with override_settings(USE_TZ=form != "naive"):
        due = timezone.now() + timedelta(days=days)
        result = echo.using(queue_name=name, run_after=timedelta(days=days) if form == "duration" else due).enqueue(1)
        job = pico.queue(name).job(result.id)
        start_worker(backend, [name])
        wait_until(lambda: job.describe().state == "delayed")
        status = job.describe()
        assert (status.waits[0].until if status.waits else status.due_at) == pytest.approx(due.timestamp(), abs=3600)
        result.refresh()
        assert (result.status, result.attempts, calls) == ("READY", 0, [])
        job.retry()
        job.result(WAIT_SECONDS_MAX)
        result.refresh()
        assert (result.status, result.attempts) == ("SUCCESSFUL", 1)
        assert result.finished_at < due


def test_a_job_that_is_not_a_declared_task_dies_and_nothing_is_imported_or_called(configure, queue, tmp_path, monkeypatch):
    configure(queue_settings={"backoff": 0})
    (tmp_path / "never_imported.py").write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    paths = ["never_imported.run", f"{__name__}.undeclared", f"{__name__}.echo.func", "", 7]
    invalid = [{"task": echo.module_path, **wrong} for wrong in ({"args": "ab"}, {"kwargs": []}, {"runAfter": 1e300})]
    refs = queue.send_many([*({"task": path} for path in paths), *invalid, [], b"\xff"], output=True)
    backend.work(until_empty=True)
    for ref in refs:
        status = queue.job(ref).describe()
        assert (status.state, status.attempts) == ("dead", 3 if ref in refs[:4] else 1)
        with pytest.raises(TaskResultDoesNotExist):
            backend.get_result(ref)
    assert "task_modules" in queue.job(refs[0]).describe().error
    assert calls == []
    assert "never_imported" not in sys.modules


def test_a_job_without_output_runs_a_task_that_was_declared_for_another_backend(queue):
    queue.send({"task": of_another_backend.module_path})
    backend.work(until_empty=True)
    assert calls == [1, 2]


def test_the_worker_finds_a_task_that_only_the_urls_lead_to(queue, tmp_path, monkeypatch):
    source = f"from {FRAMEWORK} import task\n\nclass Views:\n    @task(queue_name={queue.name!r})\n    def run(): pass\n"
    (tmp_path / "urls_with_task.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    job = queue.job(queue.send({"task": "urls_with_task.Views.run"}))
    with override_settings(ROOT_URLCONF="urls_with_task"):
        backend.work(until_empty=True)
    assert job.describe().outcome == "succeeded"


def test_get_result_imports_the_task_modules(configure, queue, tmp_path, monkeypatch):
    (tmp_path / "listed.py").write_text(f"from {FRAMEWORK} import task\n\n@task(queue_name={queue.name!r})\ndef run(): pass\n")
    monkeypatch.syspath_prepend(tmp_path)
    configure(task_modules=["listed"])
    assert backend.get_result(queue.send({"task": "listed.run"}, output=True)).task.name == "run"


def test_an_unknown_or_cancelled_task_has_no_result(queue):
    ref = echo.using(queue_name=queue.name).enqueue().id
    queue.job(ref).cancel()
    prefix = ref.partition("-")[0]
    for result_id in (ref, f"{prefix}-0-99-1", f"{prefix}-9-0-{'9' * 15}", f"{prefix}-0-0-0", "zz-0-0-5", "../dead", "", 123, None):
        with pytest.raises(TaskResultDoesNotExist):
            backend.get_result(result_id)


def test_a_result_outlasts_the_queues_history_but_not_the_queue(configure, pico, name, run):
    configure(queue_settings={"history_max": 0})
    result = run(echo, 1)
    assert (result.status, backend.get_result(result.id).args) == ("SUCCESSFUL", [1])
    pico.queue(name).delete()
    with pytest.raises(TaskResultDoesNotExist):
        result.refresh()


def test_in_an_outage_an_enqueue_raises_and_a_starting_worker_waits(configure, name, tmp_path, start_worker, statuses):
    node = Node(tmp_path / "node")
    configure(url=node.url, retry_for=0)
    worker = start_worker(backend, [name])
    with pytest.raises(PicoError, match="nothing was stored"):
        echo.using(queue_name=name).enqueue(1)
    with pytest.raises(PicoError):
        backend.get_result("a-0-0-5")
    assert (statuses, backend.check()) == ([], [])
    node.start()
    try:
        configure(url=node.url, retry_for=WAIT_SECONDS_MAX)
        echo.using(queue_name=name).enqueue(2)
        assert wait_until(lambda: calls) == [2]
        worker.stop()
    finally:
        node.stop()


def test_the_attempt_of_a_worker_that_has_died_counts_and_has_an_error(node, queue):
    result = echo.using(queue_name=queue.name).enqueue()
    [message] = node.receive(queue)
    start = {"event": "started", "at": 1.5, "worker": "gone", "call": {"task": echo.module_path}, "priority": 0}
    report = {"receipt": message["receipt"], "seq": 0, "progress": [start, "an unknown report"]}
    node.request("POST", f"/_sys/queues/{queue.name}/messages/{result.id}/output", report)
    node.request("POST", f"/_sys/queues/{queue.name}/settle", {"retry": [{"receipt": message["receipt"]}]})
    backend.work(until_empty=True)
    result.refresh()
    assert (result.status, result.attempts, result.worker_ids[0], result.started_at.timestamp()) == ("SUCCESSFUL", 2, "gone", 1.5)
    assert [each.exception_class for each in result.errors] == [JobError]


def test_a_failed_task_that_is_cancelled_stays_failed(pico, name, run):
    result = run(fail, "ValueError")
    pico.queue(name).job(result.id).cancel()
    result.refresh()
    assert (result.status, [each.exception_class for each in result.errors]) == ("FAILED", [ValueError, JobError])


def test_the_tokens_of_a_waiting_sender_and_of_a_worker_suffice(configure, tmp_path, request, caplog):
    admin = subprocess.check_output([PICO, "auth", "generate"], text=True).strip()
    node = Node(tmp_path / "node", "--auth", "required", "--auth-bootstrap-token", admin).start()
    request.addfinalizer(node.stop)

    def issue(words):
        command = [PICO, "admin", "tokens", "issue", *words.split(), "--admin-endpoint", node.admin_url, "--token", admin]
        return subprocess.check_output(command, text=True).strip()

    def use(token, **settings):
        configure(queues=["default"], url=node.url, token=token, queue_settings=settings)

    use(admin)
    backend.work(until_empty=True)
    sender = issue("sender --stream /default --prefix /default/output/ --op append --op view")
    use(sender)
    result = retry_once.using(priority=1).enqueue()
    assert backend.get_result(result.id) == result
    worker = issue("worker --stream /default --op read")
    use(worker, lease=600)
    backend.work(until_empty=True)
    use(sender)
    result.refresh()
    assert (result.status, calls) == ("SUCCESSFUL", [1, 2])
    assert "the token may not apply the settings" in caplog.text

    calls.clear()
    fail.enqueue("ValueError", times=9)
    use(worker, attempts_max=2)
    backend.work(until_empty=True)
    assert calls == [1, 2]

    use(None)
    with pytest.raises(CommandError, match="set PICO_TOKEN"):
        call_command("picomq_worker", until_empty=True)


@pytest.mark.parametrize(("attempts_max", "expected"), [(None, ["FAILED"]), (2, ["RUNNING", "SUCCESSFUL"])])
def test_a_task_that_raises_after_its_timeout_is_retried_only_on_request(configure, name, statuses, monkeypatch, attempts_max, expected):
    monkeypatch.setattr(Handling, "_has_timed_out", lambda self: "RUNNING" in statuses and not calls)
    configure(queue_settings={"backoff": 0, "lease": 600, "attempts_max": attempts_max})
    result = fail_after_timeout.using(queue_name=name).enqueue()
    backend.work(until_empty=True, timeout=600, on_error=lambda error, job: calls.append(error))
    result.refresh()
    assert statuses == ["READY", "RUNNING", *expected]
    assert (result.status, [each.exception_class for each in result.errors]) == (expected[-1], [ValueError])


def test_task_finished_has_the_workers_language_after_a_timeout(name, statuses, monkeypatch):
    monkeypatch.setattr(Handling, "_has_timed_out", lambda self: "RUNNING" in statuses and not calls)
    languages = []

    def receive(**kwargs):
        languages.append(translation.get_language())

    fail_after_timeout.using(queue_name=name).enqueue()
    signals.task_finished.connect(receive)
    try:
        with translation.override("de"):
            backend.work(until_empty=True, timeout=600, on_error=lambda error, job: calls.append(error))
    finally:
        signals.task_finished.disconnect(receive)
    assert languages == ["de"]


def test_a_task_runs_only_once_its_start_is_stored(run, monkeypatch):
    write_output = Routes.write_output

    def write_slowly(*args, **kwargs):
        time.sleep(0.2)
        return write_output(*args, **kwargs)

    monkeypatch.setattr(Routes, "write_output", write_slowly)
    assert run(fail, "ValueError", times=0).return_value == "RUNNING"


def test_all_threads_share_one_client():
    with ThreadPoolExecutor() as pool:
        assert pool.submit(lambda: backend.client).result() is backend.client


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"URL": "x"}, "no option 'URL'"),
        ({"url": "nonsense"}, "nonsense"),
        ({"queues": "default"}, "QUEUES is 'default'"),
        ({"queue_settings": {"retries": 3}}, "no setting 'retries'"),
        ({"queue_settings": {"fair": False}}, "priorities"),
        ({"queue_settings": {"attempts_max": "4"}}, "attempts_max is '4'; pass an int"),
        ({"queue_settings": {"history_max": "4"}}, "history_max is '4'; pass an int"),
        ({"queue_settings": {"ordered": "true"}}, "pass True or False"),
        ({"commit_wait": "60"}, "commit_wait is '60'"),
        ({"task_modules": ["no.such_module"]}, "no.such_module"),
    ],
)
def test_the_system_check_reports_an_invalid_option(configure, options, text):
    configure(**options)
    with pytest.raises(CommandError, match=f"picomq.E00.*{text}"):
        call_command("check")


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ({"OPTION": {"url": "http://127.0.0.1:1"}}, "W002.*'OPTION'"),
        ({"ENQUEUE_ON_COMMIT": False}, "W002.*commit_wait"),
        ({"QUEUES": {"urgent", "default"}}, "W003"),
        ({"OPTIONS": {"queue_settings": {"ordered": True}}}, "W004.*not kept in order"),
        ({"OPTIONS": {"queue_settings": {"key_concurrency_max": 1}}}, "W004.*limits nothing"),
        ({"OPTIONS": {"queue_settings": {"key_rate_max": 1}}}, "W004.*limits nothing"),
        ({"OPTIONS": {"queue_settings": {"deduplication": 60}}}, "W004.*no id"),
        ({"OPTIONS": {"queue_settings": {"delay": timedelta(seconds=5)}}}, "W004.*run_after"),
        ({"OPTIONS": {"queue_settings": {"paused": True}}}, "W004.*no task runs"),
        ({"OPTIONS": {"queue_settings": {"backoff": 60, "backoff_max": 600}}}, "W007.*not retried.*attempts_max"),
        ({"QUEUES": ["urgent", "default"], "OPTIONS": {"queue_settings": {"source": "/tasks"}}}, "W005"),
        ({"QUEUES": [], "OPTIONS": {"queue_settings": {"source": "/tasks"}}}, "W005"),
    ],
)
def test_the_system_check_warns_of_a_setting_that_misleads(entry, expected):
    with override_settings(TASKS={"default": {"BACKEND": BACKEND_PATH, **entry}}):
        [message] = backend.check()
        call_command("check")
    assert re.search(expected, f"{message.id} {message.msg} {message.hint}")


@pytest.mark.parametrize(
    ("other", "ids"),
    [
        ({}, ["picomq.W006"]),
        ({"QUEUES": []}, ["picomq.W006"]),
        ({"OPTIONS": {"url": "http://127.0.0.1:4437/"}}, ["picomq.W006"]),
        ({"QUEUES": ["other"], "OPTIONS": {"queue_settings": {"source": "/tasks", "ordered": False, "delay": 0}}}, []),
        ({"OPTIONS": {"url": "http://127.0.0.1:1"}}, []),
        ({"OPTIONS": {"queue_settings": {"attempts_max": 4}, "timeout": 1}}, []),
        ({"OPTIONS": {"URL": "x"}}, ["picomq.E001"]),
    ],
)
def test_the_system_check_warns_if_two_backends_give_one_queue_different_settings(monkeypatch, other, ids):
    monkeypatch.delenv("PICO_ENDPOINT", raising=False)
    retrying = {"BACKEND": BACKEND_PATH, "OPTIONS": {"queue_settings": {"attempts_max": 4}}}
    with override_settings(TASKS={"default": retrying, "other": {"BACKEND": BACKEND_PATH, **other}}):
        assert [message.id for message in checks.run_checks()] == ids


@pytest.mark.parametrize("queue_lists", [([], ["emails"]), (["emails"], [])])
def test_the_system_check_knows_that_a_backend_without_queues_shares_any(queue_lists):
    retrying = {"BACKEND": BACKEND_PATH, "QUEUES": queue_lists[0], "OPTIONS": {"queue_settings": {"attempts_max": 4, "backoff": 60}}}
    with override_settings(TASKS={"default": retrying, "other": {"BACKEND": BACKEND_PATH, "QUEUES": queue_lists[1]}}):
        [message] = checks.run_checks()
    assert (message.id, "'emails'" in message.msg) == ("picomq.W006", True)


@pytest.mark.skipif(FRAMEWORK == "django_tasks", reason="the backend sends the signals of the backport")
def test_the_system_check_warns_of_a_receiver_of_the_backports_signals(monkeypatch):
    def log_task_finished(**arguments):
        pass

    def notify(**arguments):
        pass

    backport = SimpleNamespace(task_enqueued=Signal(), task_started=Signal(), task_finished=Signal())
    monkeypatch.setitem(sys.modules, "django_tasks.signals", backport)
    log_task_finished.__module__ = "django_tasks.signals"
    backport.task_finished.connect(log_task_finished)
    assert backend.check() == []
    backport.task_finished.connect(notify)
    [message] = backend.check()
    assert re.search("W008.*notify.*task_finished.*django.tasks.signals", f"{message.id} {message.msg} {message.hint}")


@pytest.mark.skipif(FRAMEWORK != "django_tasks", reason="the backend does not use the backport")
def test_the_backport_may_name_its_exception_as_django_does(monkeypatch):
    monkeypatch.setattr("django_tasks.exceptions.InvalidTask", InvalidTask, raising=False)
    monkeypatch.delattr("django_tasks.exceptions.InvalidTaskError", raising=False)
    assert runpy.run_path(framework.__file__)["InvalidTask"] is InvalidTask


def test_the_system_check_warns_if_the_app_is_not_installed():
    with override_settings(INSTALLED_APPS=[]):
        assert [message.id for message in backend.check()] == ["picomq.W001"]


@pytest.mark.parametrize(
    ("options", "text"), [({"processes": 2}, "call_command"), ({"queue": "typo"}, "not in the QUEUES"), ({"backend": "x"}, "not a PicoMQ")]
)
def test_the_command_refuses_an_unusable_option(options, text):
    with pytest.raises(CommandError, match=text):
        call_command("picomq_worker", until_empty=True, **options)


@pytest.mark.parametrize("function", [lambda: None])
def test_a_lambda_is_not_a_valid_task(name, function):
    with pytest.raises(InvalidTask, match="lambda"):
        task(function, queue_name=name)


def test_djangos_hook_runs_around_each_task(run):
    connection.queries_log.append({"sql": "SELECT 1"})
    run(echo)
    assert connection.queries == []


def test_task_finished_agrees_with_the_stored_result(run, ends):
    run(fail, "ValueError")
    run(echo)
    run(cancel_itself)
    assert ends == [("FAILED", "FAILED", ValueError), ("SUCCESSFUL", "SUCCESSFUL", None), ("FAILED", "FAILED", None)]


@pytest.mark.parametrize(("declared", "status"), [(echo, "SUCCESSFUL"), (cancel_itself, "FAILED")])
def test_task_finished_has_the_true_status_of_a_job_without_output(queue, statuses, declared, status):
    warnings = []
    queue.send({"task": declared.module_path})
    backend.work(until_empty=True, on_error=lambda error, job: warnings.append(error))
    assert statuses == ["RUNNING", status]
    assert bool(warnings) == (status == "FAILED")


def test_an_async_task_that_blocks_beyond_its_timeout_succeeds(name, ends, monkeypatch):
    monkeypatch.setattr(Handling, "_has_timed_out", lambda self: "started" in calls)
    backend.client.queue(name).create(attempts_max=1)
    block_until_timeout.using(queue_name=name).enqueue()
    backend.work(until_empty=True, timeout=600, on_error=lambda error, job: calls.append("timed out"))
    assert ends == [("SUCCESSFUL", "SUCCESSFUL", None)]


def test_two_tasks_cannot_share_a_path_except_through_a_reload(name, tmp_path, monkeypatch):
    (tmp_path / "reloaded.py").write_text(f"from {FRAMEWORK} import task\n\n@task(queue_name={name!r})\ndef run(): pass\n")
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("reloaded")
    earlier = module.run
    importlib.reload(module)
    assert [each.enqueue().status for each in (earlier, module.run)] == ["READY", "READY"]
    with pytest.raises(InvalidTask, match="two different tasks"):
        task(transaction.atomic(module.run.func), queue_name=name)


def test_the_system_check_runs_in_a_project_that_has_not_imported_tasks(tmp_path):
    tasks = {"default": {"BACKEND": BACKEND_PATH, "OPTIONS": {"URL": "x"}}}
    (tmp_path / "checked.py").write_text(f"INSTALLED_APPS = ['picomq_client.django']\nTASKS = {tasks}\n")
    command = [sys.executable, "-m", "django", "check", "--settings", "checked", "--pythonpath", tmp_path]
    assert "picomq.E001" in subprocess.run(command, capture_output=True, text=True, check=False).stderr


def test_only_the_web_process_has_a_short_timeout_for_a_frozen_node(configure, name, monkeypatch):
    monkeypatch.setattr(backend_options, "TIMEOUT_SECONDS", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        configure(url=f"http://127.0.0.1:{silent.getsockname()[1]}", retry_for=0)
        assert (backend.client._transport.timeout, backend._task_queues.worker_client._transport.timeout) == (0.05, 30)
        with pytest.raises(PicoError, match="timed out"):
            echo.using(queue_name=name).enqueue()


@pytest.mark.parametrize("join", [list, ",".join])
def test_the_url_may_list_several_nodes_of_which_one_is_down(configure, node, name, join):
    configure(url=join([f"http://127.0.0.1:{free_port()}", node.url]), retry_for=0)
    result = echo.using(queue_name=name).enqueue(1)
    call_command("picomq_worker", until_empty=True)
    result.refresh()
    assert result.return_value == [[1], {}]


def test_an_unknown_task_waits_for_a_newer_worker(queue):
    job = queue.job(queue.send({"task": "shop.tasks.added_later"}))
    with pytest.raises(RetryLater, match="not a declared task"):
        backend.work(until_empty=True, on_error=raise_error)
    assert job.describe().state in ("delayed", "ready")


def test_a_result_follows_a_job_that_redrives_have_moved(pico, name, run):
    pico.queue(f"{name}-failed").create()
    queue = pico.queue(name)
    queue.create(dead_letters=f"/{name}-failed")
    result = run(fail, "ValueError", times=2)
    for status in ("FAILED", "SUCCESSFUL"):
        queue.redrive()
        assert queue.job(result.id).describe().moved_to
        backend.work(until_empty=True)
        result.refresh()
        assert result.status == status


def test_a_move_is_stored_under_the_outputs_of_the_queues_own_source(configure, pico, name, run):
    pico.queue(f"{name}-failed").create()
    configure(queues=(name,), queue_settings={"source": f"/{name}-source", "dead_letters": f"/{name}-failed"})
    result = run(fail, "ValueError", times=1)
    pico.queue(name).redrive()
    backend.work(until_empty=True)
    result.refresh()
    assert result.status == "SUCCESSFUL"
    assert len(list(pico.stream(f"/{name}-source/output/moved/{result.id}").read())) == 1


def test_a_result_follows_a_job_that_has_been_rerun(queue, run):
    result = run(fail, "ValueError", times=1)
    queue.job(result.id).rerun()
    result.refresh()
    assert result.status == "READY"
    backend.work(until_empty=True)
    result.refresh()
    assert result.status == "SUCCESSFUL"


def test_arguments_and_return_values_may_be_lazy_strings(name):
    declared = add_lazy_text.using(queue_name=name)
    text = translation.gettext_lazy("Yes")
    with translation.override("de"):
        results = [declared.enqueue(text), asyncio.run(declared.aenqueue(text=text))]
    backend.work(until_empty=True)
    assert [backend.get_result(result.id).return_value for result in results] == [["Ja", "No"]] * 2


@pytest.mark.parametrize("days", [1, 400])
def test_a_task_that_was_run_early_does_not_sleep_after_a_redrive(pico, name, start_worker, days):
    job = pico.queue(name).job(fail.using(queue_name=name, run_after=timedelta(days=days)).enqueue("ValueError").id)
    start_worker(backend, [name])
    wait_until(lambda: job.describe().state == "delayed")
    job.retry()
    wait_until(lambda: job.describe().state == "dead")
    pico.queue(name).redrive()
    wait_until(lambda: job.describe().state in ("delayed", "done"))
    assert job.describe().outcome == "succeeded"


@pytest.mark.parametrize(("declared", "arguments", "kind"), [(fail, ["ValueError"], ValueError), (hang, [], TimeoutError)])
def test_the_worker_and_django_log_one_exception_so_that_sentry_has_one_event(name, configure, caplog, declared, arguments, kind):
    configure(queue_settings={"lease": 600, **({"attempts_max": 1} if declared is hang else {})})
    declared.using(queue_name=name).enqueue(*arguments)
    timeout = 0.5 if declared is hang else None
    backend.work(until_empty=True, timeout=timeout)
    ours, djangos = (record for record in caplog.records if record.levelname == "ERROR")
    assert (ours.name, djangos.name, type(ours.exc_info[1])) == ("picomq_client", FRAMEWORK, kind)
    assert djangos.exc_info[1] is ours.exc_info[1]
