"""Runs the code of `docs/guides/python-django.md` in a Django project on a real Postgres. Each block starts with the name of its file."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import django
import psycopg
import pytest

from picomq_client import JobError
from support.django_tasks import FRAMEWORK
from support.long_run import in_long_run
from support.node import PICO, ROOT, Node
from support.waiting import WAIT_SECONDS_MAX, wait_until

GUIDE = (ROOT / "docs/guides/python-django.md").read_text()
SEED_ORDERS = 10
PERSISTENT = {"CONN_MAX_AGE": None}


def pool_of(size):
    return {"OPTIONS": {"pool": {"min_size": size, "max_size": size, "timeout": WAIT_SECONDS_MAX}}}


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", GUIDE, re.MULTILINE | re.DOTALL)


def command_of(word):
    """Returns the words of the guide's command that come after this one."""
    [words] = [shlex.split(block) for block in blocks("sh") if word in block.split()]
    return words[words.index(word) + 1 :]


def django_environment(database_url, settings=None, driver="psycopg"):
    return {
        "DJANGO_SETTINGS_MODULE": "settings",
        "DATABASE_URL": database_url,
        "DATABASE_SETTINGS": json.dumps(settings or {}),
        "DRIVER": driver,
    }


@pytest.fixture(scope="module")
def database_url(postgres):
    return postgres.create_database()


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    return shutil.copytree(Path(__file__).parent / "programs/django_project", tmp_path_factory.mktemp("django") / "project")


@pytest.fixture(scope="module")
def manage(project, database_url):
    """Runs a management command to its end, and returns its output."""

    def run(*arguments, **options):
        environment = {**os.environ, **django_environment(database_url, **options)}
        # The project's default is the test's node, and the variable may name the developer's own.
        environment.pop("PICO_ENDPOINT", None)
        return subprocess.check_output([sys.executable, "-m", "django", *arguments], cwd=project, env=environment, text=True)

    return run


@pytest.fixture(scope="module")
def node(project, manage, database_url, tmp_path_factory):
    """Follows the guide: adds its files to the project, migrates, and starts a node that relays the outbox."""
    node = Node(tmp_path_factory.mktemp("relay"), "--outbox", database_url, "--outbox-allow", "/")
    manage("makemigrations", "shop")
    for block in blocks("python"):
        path = re.match(r"# (\S+\.py)\n", block)[1]
        with (project / path).open("a") as file:
            file.write(block.replace("http://127.0.0.1:4437", node.url).replace("django.tasks", FRAMEWORK))
    subprocess.run(" ".join([shlex.quote(PICO), *command_of("pico")]), shell=True, cwd=project, check=True)
    manage("migrate")
    with psycopg.connect(database_url) as connection:
        connection.execute("INSERT INTO shop_order (email) SELECT 'seed@example.com' FROM generate_series(1, %s)", [SEED_ORDERS])
    yield node.start()
    node.stop()


@pytest.fixture
def db(database_url):
    with psycopg.connect(database_url, autocommit=True) as connection:
        yield connection


@pytest.fixture
def start_command(project, database_url, name, start_python, monkeypatch):
    """Starts a management command, whose connections carry the name of the test's queue."""

    def start(*arguments, settings=None, module="django", **options):
        with monkeypatch.context() as patch:
            for variable, value in {**django_environment(database_url, settings), "PGAPPNAME": name}.items():
                patch.setenv(variable, value)
            return start_python("-m", module, *map(str, arguments), cwd=project, **options)

    return start


def send(queue, value):
    """The job has one attempt, so that no retry hides a failure."""
    return queue.job(queue.send(value, output=True, attempts_max=1))


def result(job):
    return job.result(timeout=WAIT_SECONDS_MAX)


def wait_events(db, queue):
    """Returns what each connection of the queue's worker waits for."""
    return [event for (event,) in db.execute("SELECT wait_event FROM pg_stat_activity WHERE application_name = %s", [queue.name])]


def kill_connection(db, pid):
    db.execute("SELECT pg_terminate_backend(%s)", [pid])
    wait_until(lambda: db.execute("SELECT 1 FROM pg_stat_activity WHERE pid = %s", [pid]).fetchone() is None)


def start_iterators(worker, queue, count, total):
    """Each job starts while all earlier ones are in the middle of their rows."""
    jobs = []
    for _ in range(count):
        jobs.append(send(queue, {"iterators": total}))
        assert worker.stdout.readline() == "iterating\n"
    return jobs


def end_jobs_in_every_way(queue):
    with pytest.raises(JobError, match="division by zero"):
        result(send(queue, "fail"))

    send(queue, "sleep")
    wait_until(lambda: queue.describe().delayed == 1)

    running = send(queue, "wait for a cancel")
    with pytest.raises(JobError, match="cancelled"):
        running.result(timeout=WAIT_SECONDS_MAX, on_progress=lambda report: running.cancel())

    result(send(queue, "succeed"))


@pytest.mark.parametrize(
    ("module", "driver"), [("shop.orders", "psycopg"), ("shop.outbox_orders", "psycopg"), in_long_run("shop.outbox_orders", "psycopg2")]
)
def test_the_worker_mails_only_for_the_committed_order_and_stops_at_sigterm(pico, manage, start_command, module, driver):
    emails = pico.queue("emails")
    emails.create()
    assert manage("place_orders", module, driver=driver) == f"{driver}\n"
    wait_until(lambda: emails.describe().ready)
    worker = start_command(*command_of("picomq-worker"), module="picomq_client")
    assert next(line for line in worker.stdout if line.startswith("To:")) == "To: committed@example.com\n"
    worker.terminate()
    assert worker.wait() == 0
    status = emails.describe()
    assert (status.ready, status.leased, status.delayed, status.dead) == (0, 0, 0, 0)


@pytest.mark.parametrize(("driver", "options"), [in_long_run("psycopg", {}), ("psycopg", {"server_side_binding": True}), ("psycopg2", {})])
def test_djangos_cursor_keeps_any_text(queue, manage, driver, options):
    text = "100% %s %(a)s :rows $1 'single' \"double\" \\ 😀"
    script = f"""
from django.db import connection
from shop.queues import pico

queue = pico.queue({queue.name!r})
with connection.cursor() as cursor:
    cursor.execute(*queue.outbox_batch_statement([]))
    cursor.execute(*queue.outbox_statement({text!a} + chr(0), key={text!a}))
"""
    manage("shell", "--command", script, driver=driver, settings={"OPTIONS": options})
    wait_until(lambda: queue.describe().ready)
    jobs = []
    queue.work(jobs.append, until_empty=True)
    assert [(job.json(), job.key) for job in jobs] == [(f"{text}\0", text)]


@pytest.mark.usefixtures("node")
def test_the_migration_can_be_reversed_and_applied_again(manage):
    manage("migrate", "shop", "0001")
    assert "Applying shop.0002_outbox... OK" in manage("migrate", "--no-color", driver="psycopg2")


@pytest.mark.parametrize("kind", ["async", "async_to_sync"])
def test_20_jobs_iterate_over_rows_at_the_same_time_while_another_ends(queue, start_command, kind):
    worker = start_command("scenarios", kind, 20)
    jobs = start_iterators(worker, queue, 19, total=20)
    result(send(queue, "succeed"))
    jobs += start_iterators(worker, queue, 1, total=20)
    assert [result(job) for job in jobs] == [SEED_ORDERS] * 20


@pytest.mark.long
def test_without_a_thread_sensitive_context_each_job_closes_the_connection_of_the_others(queue, start_command):
    *earlier, last = start_iterators(start_command("scenarios", "shared connection", 20), queue, 20, total=20)
    for job in earlier:
        with pytest.raises(JobError, match="closed"):
            result(job)
    assert result(last) == SEED_ORDERS


@pytest.mark.parametrize("kind", [in_long_run("plain"), "async"])
def test_20_slots_share_a_pool_of_two_connections(db, queue, start_command, kind):
    start_command("scenarios", kind, 20, settings=pool_of(2))
    with db.transaction():
        db.execute("SELECT pg_advisory_xact_lock(1)")
        jobs = [send(queue, "wait for the lock") for _ in range(20)]
        wait_until(lambda: queue.describe().leased == 20)
    assert len({result(job)["pid"] for job in jobs}) <= 2


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_a_job_returns_its_connection_to_the_pool_however_it_ends(queue, start_command, kind):
    start_command("scenarios", kind, 4, settings=pool_of(1))
    pid = result(send(queue, "succeed"))["pid"]
    end_jobs_in_every_way(queue)
    assert result(send(queue, "succeed"))["pid"] == pid


def test_a_connection_is_not_closed_while_the_event_loop_closes_its_cursor(queue, start_command):
    start_command("scenarios", "async", 4, settings=pool_of(1))
    pid = result(send(queue, "close a cursor slowly"))["pid"]
    assert result(send(queue, "succeed"))["pid"] == pid


@pytest.mark.parametrize(("kind", "settings"), [("plain", {}), ("async", PERSISTENT), ("decorated", {})])
def test_a_job_leaves_no_connection_open_however_it_ends(db, queue, start_command, kind, settings):
    worker = start_command("scenarios", kind, 4, settings=settings)
    end_jobs_in_every_way(queue)
    wait_until(lambda: wait_events(db, queue) == [])
    assert worker.poll() is None


def test_both_kinds_of_handler_share_a_worker_and_a_pool(pico, queue, start_command):
    plain = pico.queue(f"{queue.name}-plain")
    plain.create(lease=600)
    start_command("scenarios", "mixed", 4, settings=pool_of(1))
    jobs = [send(each, "succeed") for each in [queue, plain] * 4]
    assert len({result(job)["pid"] for job in jobs}) == 1


@pytest.mark.parametrize("kind", [in_long_run("async"), "on_error"])
def test_the_queries_of_a_step_or_of_on_error_after_a_failure_return_their_connection(queue, start_command, kind):
    worker = start_command("scenarios", kind, 4, settings=pool_of(1))
    pid = result(send(queue, "succeed"))["pid"]
    with pytest.raises(JobError, match="declined"):
        result(send(queue, "fail beside a step"))
    assert result(send(queue, "succeed"))["pid"] == pid
    if kind == "on_error":
        assert worker.stdout.readline() == f"{SEED_ORDERS}\n"


def test_a_task_that_outlasts_its_job_takes_no_connection_from_the_pool(queue, start_command):
    start_command("scenarios", "async", 4, settings=pool_of(1))
    pid = result(send(queue, "succeed"))["pid"]
    with pytest.raises(JobError, match="division by zero"):
        result(send(queue, "fail beside a task"))
    assert result(send(queue, "succeed"))["pid"] == pid


def test_a_decorator_that_runs_its_coroutine_itself_leaves_no_connection_open(db, queue, start_command):
    start_command("scenarios", "made plain", 4)
    result(send(queue, "succeed"))
    wait_until(lambda: wait_events(db, queue) == [])


def test_a_coroutine_that_is_cancelled_in_a_query_returns_its_connection_after_that_query(db, queue, start_command):
    worker = start_command("scenarios", "async", 2, settings=pool_of(1))
    pid = result(send(queue, "succeed"))["pid"]
    db.execute("SELECT pg_advisory_lock(1)")
    job = send(queue, "wait for a cancel in a query")
    wait_until(lambda: wait_events(db, queue) == ["advisory"])
    job.cancel()
    assert worker.stdout.readline() == "cancelled\n"
    db.execute("SELECT pg_advisory_unlock(1)")
    assert result(send(queue, "succeed"))["pid"] == pid


@pytest.mark.parametrize(("kind", "settings"), [("plain", PERSISTENT), in_long_run("plain", pool_of(1)), ("async", pool_of(1))])
class TestAReusedConnection:
    def test_has_an_empty_query_log_and_is_replaced_by_the_health_check_if_killed(self, db, queue, start_command, kind, settings):
        start_command("scenarios", kind, 1, settings={**settings, "CONN_HEALTH_CHECKS": True})
        pid = result(send(queue, "succeed"))["pid"]
        assert result(send(queue, "succeed")) == {"pid": pid, "logged_queries": 1}
        kill_connection(db, pid)
        assert result(send(queue, "succeed"))["pid"] != pid

    def test_fails_one_attempt_if_killed_without_health_checks(self, db, queue, start_command, kind, settings):
        start_command("scenarios", kind, 1, settings=settings)
        pid = result(send(queue, "succeed"))["pid"]
        kill_connection(db, pid)
        with pytest.raises(JobError, match="connection"):
            result(send(queue, "succeed"))
        assert result(send(queue, "succeed"))["pid"] != pid


def test_the_order_of_an_atomic_step_outlasts_a_sleep(db, queue, start_command):
    script = f"""
from picomq_client.django import DjangoJob
from shop.queues import pico
from shop.trials import handle_trial

pico.queue({queue.name!r}).work(handle_trial, around=DjangoJob)
"""
    start_command("shell", "--command", script)
    order_id = result(send(queue, {"email": "trial@example.com", "seconds": 0.3}))
    assert db.execute("SELECT id FROM shop_order WHERE email = 'trial@example.com'").fetchall() == [(order_id,)]


def test_the_task_worker_mails_a_receipt_and_stops_at_sigterm(pico, start_command):
    script = """
from shop import task_admin
from shop.tasks import send_receipt

task_admin.cancel(send_receipt.enqueue(2))
task_admin.resend_every_month(3)
send_receipt.enqueue(1)
"""
    assert start_command("shell", "--command", script).wait() == 0
    tasks = pico.queue("default")
    [schedule] = tasks.schedules()
    tasks.unschedule(schedule.name)
    tasks.send(schedule.json())
    worker = start_command(*command_of("manage.py"))
    subjects = (line for line in worker.stdout if line.startswith("Subject:"))
    assert {next(subjects), next(subjects)} == {"Subject: Order 1\n", "Subject: Order 3\n"}
    worker.terminate()
    assert worker.wait() == 0
    assert sorted(job.outcome for job in tasks.jobs(state="done")) == ["cancelled", "succeeded", "succeeded"]


def test_the_guides_tasks_end_as_it_shows(own_node, project, start_command):
    enqueue_receipt = (project / "enqueue_receipt.py").read_text()
    enqueue_others = """
from shop.checkout import check_out
from shop.tasks import send_reminder

for result in [check_out("ada@example.com"), send_reminder.enqueue(0)]:
    while not result.is_finished:
        time.sleep(0.1)
        result.refresh()
    print(result.status)
"""
    start_command(*command_of("manage.py"), url=own_node.url)
    sender = start_command("shell", "--no-imports", "--command", enqueue_receipt + enqueue_others, url=own_node.url)
    assert sender.stdout.read().splitlines() == [*re.findall(r"^#> (.*)", enqueue_receipt, re.MULTILINE), "SUCCESSFUL", "FAILED"]


def test_a_task_that_kills_its_process_runs_again_in_a_new_one(start_command, tmp_path):
    script = f"""
from shop.crashes import crash_once

result = crash_once.enqueue({str(tmp_path / "crashed")!r})
crash_once.get_backend().client.queue(result.task.queue_name).job(result.id).result()
result.refresh()
print(result.status)
"""
    worker = start_command("picomq_worker", "--settings", "crash_settings", "--processes", 1, "--lease", 1)
    sender = start_command("shell", "--settings", "crash_settings", "--no-imports", "--command", script)
    assert sender.stdout.read() == "SUCCESSFUL\n"
    assert (tmp_path / "crashed").exists()
    worker.terminate()
    assert worker.wait() == 0


def test_the_guides_test_of_a_task_passes(start_command, monkeypatch):
    monkeypatch.setenv("PICO_EXECUTABLE", PICO)
    suite = start_command("-p", "picomq_client.testing.plugin", "test_receipts.py", module="pytest")
    assert "1 passed" in suite.stdout.read()
    assert suite.wait() == 0


@pytest.mark.skipif(django.VERSION >= (6, 0), reason="this Django has the tasks framework")
@pytest.mark.parametrize(
    ("change", "text"),
    [
        ("sys.modules['django_tasks'] = None", "has no tasks framework; install django-tasks"),
        ("del django_tasks.TaskResultStatus", "is too old for PicoMQ's backend; install django-tasks"),
    ],
)
def test_the_task_worker_says_which_package_it_needs(start_command, capfd, change, text):
    script = f"""
import sys, django_tasks
from django.core.management import call_command

{change}
call_command("picomq_worker")
"""
    assert start_command("shell", "--command", script).wait() == 1
    assert text in capfd.readouterr().err


def test_a_flask_handler_runs_in_an_application_context(project, queue, start_python):
    worker = start_python("flask_worker.py", cwd=project)
    assert result(send(queue, None)) == "app"
    assert worker.stdout.readline() == "torn down\n"
