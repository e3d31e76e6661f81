"""Tasks that are enqueued in a transaction, on a real Postgres."""

import asyncio
import contextlib
import json
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.core.handlers.base import BaseHandler
from django.db import DataError, IntegrityError, OperationalError, connection, connections, transaction
from django.test import TestCase, override_settings
from django.utils import timezone

from picomq_client import PicoError
from picomq_client.django._tasks import commits, queues, rollbacks
from picomq_client.django._tasks.queues import TaskQueues
from support.django_setup import set_up_django, use_new_database
from support.django_tasks import BACKEND_PATH, backend, task
from support.node import PICO, Node
from support.proxy import first, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until

set_up_django()

#: No task runs because this has passed, unless its test sets another.
COMMIT_WAIT = 3600
calls = []


def execute(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.rowcount


@task
def count_pages():
    return execute("SELECT * FROM pages")


@task
def note(value):
    calls.append(value)


@task
def fail():
    calls.append("failed")
    raise ValueError("declined")


@task(takes_context=True)
@transaction.atomic
def create_page(context):
    execute("INSERT INTO pages DEFAULT VALUES")
    result = count_pages.using(queue_name=context.task_result.task.queue_name).enqueue()
    return [result.id, state_of(result)]


@pytest.fixture(scope="module")
def database(postgres):
    use_new_database(postgres)
    execute("CREATE TABLE pages (id serial UNIQUE DEFERRABLE INITIALLY DEFERRED)")


@pytest.fixture(autouse=True)
def configure(database, node, name, monkeypatch):
    monkeypatch.setattr(rollbacks, "CANCEL_WAIT_SECONDS", WAIT_SECONDS_MAX)
    calls.clear()
    execute("DELETE FROM pages")
    with contextlib.ExitStack() as cleanups:

        def configure(**options):
            defaults = {"url": node.url, "timeout": WAIT_SECONDS_MAX, "commit_wait": COMMIT_WAIT, "queue_settings": {"lease": 600}}
            entry = {"BACKEND": BACKEND_PATH, "QUEUES": [name], "OPTIONS": {**defaults, **options}}
            cleanups.enter_context(override_settings(TASKS={"default": entry}))

        configure()
        yield configure
    connections.close_all()


@pytest.fixture
def enqueue(name):
    return lambda declared=count_pages, *args, **options: declared.using(queue_name=name, **options).enqueue(*args)


def job_of(result):
    return backend.client.queue(result.task.queue_name).job(result.id)


def state_of(result):
    """Unlike `refresh`, it never releases the task."""
    return job_of(result).describe().state


def is_cancelled(result):
    return job_of(result).describe().outcome == "cancelled"


def return_value_of(result):
    job_of(result).result(WAIT_SECONDS_MAX)
    result.refresh()
    return result.return_value


def warnings_in(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "picomq_client" and record.levelname == "WARNING"]


def test_a_task_starts_at_the_outermost_commit_and_sees_its_rows(name, enqueue, start_worker, caplog):
    start_worker(backend, [name])
    with transaction.atomic():
        with transaction.atomic():
            result = enqueue()
        execute("INSERT INTO pages DEFAULT VALUES")
        assert state_of(result) == "delayed"
        with ThreadPoolExecutor() as other_request:
            assert other_request.submit(lambda: backend.get_result(result.id)).result() == result
        assert (state_of(result), result.status, result.task.run_after) == ("delayed", "READY", None)
    assert (return_value_of(result), result.attempts) == (1, 1)
    assert warnings_in(caplog) == []


def test_a_task_outside_a_transaction_or_in_a_commit_callback_has_no_delay(enqueue):
    states = [state_of(enqueue())]
    with transaction.atomic():
        transaction.on_commit(lambda: states.append(state_of(enqueue())))
    assert states == ["ready", "ready"]


def test_tasks_keep_their_order_and_priorities(enqueue):
    with transaction.atomic():
        for number in range(4):
            enqueue(note, number, priority=1 if number == 3 else 0)
    backend.work(until_empty=True)
    assert calls == [3, 0, 1, 2]


def test_a_view_with_atomic_requests_releases_its_task_when_it_returns(enqueue, monkeypatch):
    def view():
        result = enqueue()
        assert state_of(result) == "delayed"
        return result

    for alias in connections:
        monkeypatch.setitem(connections.settings[alias], "ATOMIC_REQUESTS", True)
    assert state_of(BaseHandler().make_view_atomic(view)()) == "ready"


@pytest.mark.parametrize("aliases", [("default", "other"), ("other", "default")])
def test_a_task_waits_for_every_database_with_an_open_transaction(enqueue, aliases):
    with transaction.atomic(aliases[0]):
        with transaction.atomic(aliases[1]):
            result = enqueue()
        assert state_of(result) == "delayed"
    assert state_of(result) == "ready"


def test_a_task_is_released_although_an_earlier_commit_callback_raises(enqueue):
    with contextlib.suppress(ZeroDivisionError), transaction.atomic():
        transaction.on_commit(lambda: 1 / 0)
        result = enqueue()
    assert state_of(result) == "ready"


@pytest.mark.parametrize("run_after", [None, timedelta(seconds=COMMIT_WAIT / 2), timedelta(seconds=COMMIT_WAIT * 2)])
def test_a_rollback_cancels_its_task_and_not_that_of_the_next_transaction(enqueue, caplog, run_after):
    with contextlib.suppress(ZeroDivisionError), transaction.atomic():
        rolled_back = enqueue(run_after=run_after)
        raise ZeroDivisionError
    assert is_cancelled(rolled_back)
    with transaction.atomic():
        committed = enqueue()
    assert (state_of(committed), warnings_in(caplog)) == ("ready", [])


def test_the_rollback_of_a_savepoint_cancels_only_the_tasks_after_it(enqueue):
    with transaction.atomic():
        with transaction.atomic():
            enqueue(note, "first, rolled back")
            transaction.set_rollback(True)
        enqueue(note, "before")
        with transaction.atomic():
            with transaction.atomic():
                enqueue(note, "nested, rolled back")
            transaction.set_rollback(True)
        savepoint = transaction.savepoint()
        enqueue(note, "manual, rolled back")
        transaction.savepoint_rollback(savepoint)
        with transaction.atomic():
            enqueue(note, "after")
    backend.work(until_empty=True)
    assert calls == ["before", "after"]


@pytest.mark.parametrize("rolled_back_alias", ["default", "other"])
def test_a_rollback_of_either_database_cancels_a_task(enqueue, rolled_back_alias):
    with transaction.atomic("default"), transaction.atomic("other"):
        result = enqueue()
        transaction.set_rollback(True, rolled_back_alias)
    assert is_cancelled(result)


def test_a_commit_that_the_database_rejects_cancels_its_task(enqueue):
    with pytest.raises(IntegrityError), transaction.atomic():  # noqa: PT012
        execute("INSERT INTO pages VALUES (1), (1)")
        result = enqueue()
    assert is_cancelled(result)


def test_a_commit_after_a_failed_query_cancels_its_task_because_postgres_rolls_back(enqueue):
    with transaction.atomic():
        execute("INSERT INTO pages DEFAULT VALUES")
        result = enqueue()
        with contextlib.suppress(DataError):
            execute("SELECT 1 / 0")
    assert (count_pages.func(), is_cancelled(result)) == (0, True)


@pytest.mark.parametrize("end", [lambda: connection.close(), lambda: execute("SELECT pg_terminate_backend(pg_backend_pid())")])
def test_a_connection_that_ends_before_the_commit_cancels_its_task(enqueue, end):
    with contextlib.suppress(OperationalError), transaction.atomic():
        result = enqueue()
        end()
    assert is_cancelled(result)


@pytest.mark.parametrize("is_connection_lost", [False, True])
def test_a_task_runs_after_commit_wait_if_the_response_to_its_commit_is_lost(enqueue, monkeypatch, is_connection_lost):
    def commit_without_response():
        connection.connection.commit()
        if is_connection_lost:
            connection.connection.close()
        raise OperationalError("server closed the connection unexpectedly")

    with monkeypatch.context() as patches, contextlib.suppress(OperationalError), transaction.atomic():
        patches.setattr(connections["default"], "_commit", commit_without_response)
        execute("INSERT INTO pages DEFAULT VALUES")
        result = enqueue()
    assert job_of(result).describe().due_at == pytest.approx(time.time() + COMMIT_WAIT, abs=COMMIT_WAIT / 2)
    backend.work(until_empty=True)
    assert return_value_of(result) == 1


def test_a_commit_or_a_rollback_that_django_refuses_leaves_the_task_waiting(enqueue):
    with transaction.atomic():
        result = enqueue()
        for end in (transaction.commit, transaction.rollback):
            with pytest.raises(transaction.TransactionManagementError):
                end()
        assert state_of(result) == "delayed"
    assert state_of(result) == "ready"


def test_a_rollback_does_not_wait_out_an_outage_and_its_cancel_goes_on(configure, enqueue, start_proxy, monkeypatch):
    monkeypatch.setattr(rollbacks, "CANCEL_WAIT_SECONDS", 0.01)
    has_rolled_back = threading.Event()
    proxy = start_proxy(
        first(10_000, respond(503, "{}"), lambda request: request.path.endswith("/cancels") and not has_rolled_back.is_set())
    )
    configure(url=proxy.url, retry_for=0)
    with transaction.atomic():
        result = enqueue()
        transaction.set_rollback(True)
    wait_until(lambda: any(request.path.endswith("/cancels") for request in proxy.requests))
    assert state_of(result) == "delayed"
    has_rolled_back.set()
    wait_until(lambda: is_cancelled(result))


@pytest.mark.parametrize("is_async", [False, True])
def test_polling_a_result_in_its_transaction_releases_only_that_task(name, enqueue, start_worker, is_async):
    start_worker(backend, [name])
    with transaction.atomic():
        polled = enqueue()
        other = enqueue()
        refresh = async_to_sync(polled.arefresh) if is_async else polled.refresh
        wait_until(lambda: refresh() or polled.is_finished)
        assert state_of(other) == "delayed"


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(("read_count", "polling_seconds"), [(2, 0), (10, COMMIT_WAIT)])
def test_a_look_at_a_tasks_status_does_not_start_it_before_the_commit(enqueue, monkeypatch, is_async, read_count, polling_seconds):
    monkeypatch.setattr(commits, "POLLING_SECONDS_MIN", polling_seconds, raising=False)
    with transaction.atomic():
        result = enqueue()
        refresh = async_to_sync(result.arefresh) if is_async else result.refresh
        for _ in range(read_count):
            refresh()
        assert state_of(result) == "delayed"
    assert state_of(result) == "ready"


def test_a_worker_inside_the_transaction_runs_its_tasks(enqueue):
    with transaction.atomic():
        execute("INSERT INTO pages DEFAULT VALUES")
        result = enqueue()
        backend.work(until_empty=True)
        assert return_value_of(result) == 1


def test_a_worker_runs_neither_the_tasks_of_a_rollback_nor_those_of_another_threads_transaction(enqueue):
    with transaction.atomic():
        rolled_back = enqueue()
        transaction.set_rollback(True)
    stop = threading.Event()
    stop.set()
    with transaction.atomic(), ThreadPoolExecutor() as other_thread:
        uncommitted = enqueue()
        other_thread.submit(lambda: backend.work(stop=stop)).result()
        assert (state_of(rolled_back), state_of(uncommitted)) == ("done", "delayed")


def test_waiting_for_the_result_of_its_job_releases_a_task(name, enqueue, start_worker):
    start_worker(backend, [name])
    return_value_of(enqueue())
    with transaction.atomic():
        result = enqueue()
        other = enqueue()
        job_of(result).result(WAIT_SECONDS_MAX)
        assert state_of(other) == "delayed"
    assert return_value_of(result) == 0


def test_a_commit_releases_its_tasks_in_batches_and_repeats_those_that_the_server_has_left(configure, enqueue, start_proxy, monkeypatch):
    monkeypatch.setattr(queues, "CHANGES_PER_REQUEST", 3, raising=False)
    nothing_done = respond(200, json.dumps({"responses": [{"status": "alone"}] * 3}))
    proxy = start_proxy(first(1, nothing_done, lambda request: request.path.endswith("/retries")))
    configure(url=proxy.url)
    with transaction.atomic():
        for number in range(5):
            enqueue(note, number)
        proxy.requests.clear()
    assert [request.body.count("delayed-0") for request in proxy.requests] == [3, 3, 2]
    backend.work(until_empty=True)
    assert calls == list(range(5))


def test_a_queue_that_rejects_a_release_delays_no_task_of_another_queue(pico, name, node, caplog):
    names = [f"{name}-deleted", name]
    with override_settings(TASKS={"default": {"BACKEND": BACKEND_PATH, "QUEUES": names, "OPTIONS": {"url": node.url, "timeout": 600}}}):
        with transaction.atomic():
            _, result = [count_pages.using(queue_name=each).enqueue() for each in names]
            pico.queue(names[0]).delete()
        assert state_of(result) == "ready"
    assert len(warnings_in(caplog)) == 1


def test_aenqueue_waits_for_the_transaction_of_the_thread_that_runs_its_queries(name):
    declared = count_pages.using(queue_name=name)
    with transaction.atomic():
        result = async_to_sync(declared.aenqueue)()
        assert state_of(result) == "delayed"
    assert state_of(result) == "ready"

    async def enqueue_in_async_transaction():
        atomic = transaction.atomic()
        await sync_to_async(atomic.__enter__)()
        result = await declared.aenqueue()
        states = [state_of(result)]
        await sync_to_async(atomic.__exit__)(None, None, None)
        await sync_to_async(connections.close_all)()
        return [*states, state_of(result), state_of(await declared.aenqueue())]

    assert asyncio.run(enqueue_in_async_transaction()) == ["delayed", "ready", "ready"]


def test_a_task_that_a_task_enqueues_waits_for_that_tasks_transaction(enqueue):
    parent = enqueue(create_page)
    backend.work(until_empty=True, concurrency=2)
    child_id, state_in_transaction = return_value_of(parent)
    assert (state_in_transaction, return_value_of(backend.get_result(child_id))) == ("delayed", 1)


def test_the_transaction_of_a_test_holds_no_task(enqueue, caplog):
    atomics = TestCase._enter_atomics()
    try:
        with transaction.atomic():
            assert state_of(enqueue()) == "ready"
    finally:
        TestCase._rollback_atomics(atomics)
    assert warnings_in(caplog) == []


def test_a_commit_wait_of_zero_holds_no_task(configure, enqueue):
    configure(commit_wait=0)
    with transaction.atomic():
        assert state_of(enqueue()) == "ready"


def test_a_manual_transaction_holds_no_task_and_warns_once(enqueue, caplog):
    commits._warn_of_manual_transactions.cache_clear()
    transaction.set_autocommit(False)
    states = [state_of(enqueue())]
    with transaction.atomic():
        states.append(state_of(enqueue()))
    assert states == ["ready", "ready"]
    [warning] = warnings_in(caplog)
    assert "autocommit is off on the database 'default'" in warning


def test_a_task_whose_run_after_has_passed_waits_only_for_the_commit(enqueue):
    with transaction.atomic():
        result = enqueue(run_after=timezone.now() - timedelta(seconds=1))
        assert state_of(result) == "delayed"
    assert state_of(result) == "ready"


@pytest.mark.parametrize(("form", "seconds"), [("run_after", COMMIT_WAIT / 2), ("run_after", COMMIT_WAIT * 2), ("delay", COMMIT_WAIT / 2)])
def test_the_commit_does_not_start_a_task_before_its_time(configure, name, enqueue, start_worker, form, seconds):
    due = timezone.now() + timedelta(seconds=seconds)
    if form == "delay":
        configure(queue_settings={"delay": seconds, "lease": 600})
    with transaction.atomic():
        result = enqueue(note, 1, run_after=due if form == "run_after" else None)
    start_worker(backend, [name])
    status = wait_until(lambda: (status := job_of(result).describe()).state == "delayed" and status)
    assert (status.waits[0].until if status.waits else status.due_at) == pytest.approx(due.timestamp(), abs=COMMIT_WAIT / 4)
    stored = backend.get_result(result.id)
    assert (stored.status, stored.attempts, calls) == ("READY", 0, [])
    assert form == "delay" or stored.task.run_after == due


@pytest.mark.parametrize(("settings", "state"), [({}, "dead"), ({"attempts_max": 2, "backoff": 3600, "backoff_max": 3600}, "delayed")])
def test_a_late_commit_warns_and_repeats_no_task_that_has_failed(configure, name, enqueue, start_worker, caplog, settings, state):
    configure(commit_wait=0.01, queue_settings={"lease": 600, **settings})
    worker = start_worker(backend, [name])
    with transaction.atomic():
        result = enqueue(fail)
        wait_until(lambda: calls and state_of(result) == state)
        worker.stop()
    assert (state_of(result), calls) == (state, ["failed"])
    assert any("outlasted the backend's commit_wait of 0.01 s" in warning for warning in warnings_in(caplog))


@pytest.mark.parametrize("has_dead_letter_queue", [False, True])
def test_a_released_task_is_not_delayed_again_by_a_redrive(pico, name, enqueue, has_dead_letter_queue):
    if has_dead_letter_queue:
        pico.queue(f"{name}-failed").create()
        pico.queue(name).create(dead_letters=f"/{name}-failed")
    with transaction.atomic():
        enqueue(fail)
    backend.work(until_empty=True)
    pico.queue(name).redrive()
    assert pico.queue(name).describe().ready == 1


def test_a_release_that_fails_is_tried_once_and_does_not_fail_the_commit(configure, enqueue, own_node, caplog, monkeypatch):
    configure(url=own_node.url, retry_for=0)
    tried = []
    end_first_delays = TaskQueues.end_first_delays
    monkeypatch.setattr(TaskQueues, "end_first_delays", lambda *args: tried.append(args) or end_first_delays(*args))
    with transaction.atomic():
        execute("INSERT INTO pages DEFAULT VALUES")
        enqueue()
        enqueue()
        own_node.stop()
        with pytest.raises(PicoError, match="nothing was stored"):
            enqueue()
    assert (count_pages.func(), len(tried)) == (1, 1)
    assert any("failed to release 2 tasks" in warning for warning in warnings_in(caplog))


def test_a_token_that_cannot_release_sends_without_a_delay_and_warns_once(configure, name, enqueue, tmp_path, request, caplog):
    admin = subprocess.check_output([PICO, "auth", "generate"], text=True).strip()
    node = Node(tmp_path / "node", "--auth", "required", "--auth-bootstrap-token", admin).start()
    request.addfinalizer(node.stop)
    configure(url=node.url, token=admin)
    backend.work(until_empty=True)

    def states_in_and_after_a_transaction(operation):
        words = ["admin", "tokens", "issue", operation, "--stream", f"/{name}", "--op", "append", "--op", operation]
        token = subprocess.check_output([PICO, *words, "--admin-endpoint", node.admin_url, "--token", admin], text=True).strip()
        configure(url=node.url, token=token)
        with transaction.atomic():
            results = [enqueue(), enqueue()]
            states = {state_of(result) for result in results}
        return states, {state_of(result) for result in results}

    assert states_in_and_after_a_transaction("read") == ({"delayed"}, {"ready"})
    with transaction.atomic():
        rolled_back = enqueue()
        transaction.set_rollback(True)
    assert is_cancelled(rolled_back)
    assert warnings_in(caplog) == []
    assert states_in_and_after_a_transaction("view") == ({"ready"}, {"ready"})
    [warning] = warnings_in(caplog)
    assert "--op read" in warning
