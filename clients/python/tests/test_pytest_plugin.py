"""Runs pytest on the files of docs/guides/python-testing.md. The first line of a block names its file."""

import os
import re
import subprocess
import sys

import pytest

from support.node import PICO, ROOT

# Reading the variable here fails unless the plugin has run before pytest-django.
DJANGO_SETTINGS = """
import os
PICO_ENDPOINT = os.environ["PICO_ENDPOINT"]
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes"]
from psycopg.conninfo import conninfo_to_dict
options = conninfo_to_dict(os.environ["DATABASE_URL"])
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}}
"""

# The fixture stands in for the application's migration.
DJANGO_CONFTEST = """
import os, subprocess, pytest, mail
from django.db import connection

@pytest.fixture(scope="session")
def django_db_setup(django_db_setup, django_db_blocker):
    with django_db_blocker.unblock(), connection.cursor() as cursor:
        cursor.execute(subprocess.check_output([os.environ["PICO_EXECUTABLE"], "outbox", "sql"], text=True))
"""

# What the guide advises in prose.
ADVICE_TESTS = """
from django.contrib.auth.models import User
from django.db import transaction
from freezegun import freeze_time
from picomq_client.testing import raise_error, start_pico
from mail import emails, send_email

def test_a_bad_email_becomes_a_dead_letter(picomq):
    emails.update_settings(backoff=0)
    emails.send({})
    emails.work(send_email, until_empty=True)
    assert emails.describe().dead == 1

@freeze_time("2020-01-01", real_asyncio=True)
def test_a_reminder_waits(picomq):
    job = emails.job(emails.send({"to": "ada@example.com"}, delay=86_400))
    assert job.describe().state == "delayed"
    job.retry()
    emails.work(send_email, until_empty=True, on_error=raise_error)
    assert job.describe().outcome == "succeeded"

def sign_up(name):
    user = User.objects.create(username=name, is_active=False)
    transaction.on_commit(lambda: emails.send(user.pk))

def activate(job):
    User.objects.filter(pk=job.json()).update(is_active=True)

def test_a_new_user_is_activated(picomq, db, django_capture_on_commit_callbacks):
    with django_capture_on_commit_callbacks(execute=True):
        sign_up("ada")
    emails.work(activate, until_empty=True, on_error=raise_error)
    assert User.objects.get(username="ada").is_active

def test_a_new_node_has_no_queues():
    with start_pico() as node:
        assert list(node.client.list_queues()) == []
"""

ISOLATION_TESTS = """
import os, pathlib, pytest
from mail import emails

@pytest.fixture
def sent():
    emails.send({}, id="the same in each test")

@pytest.mark.parametrize("run", range(2))
def test_only_the_job_of_an_earlier_fixture_is_there(sent, picomq, run, worker_id):
    assert emails.describe().ready == 1
    assert os.environ["PICO_ENDPOINT"] == picomq.url
    pathlib.Path(f"{worker_id}.url").write_text(picomq.url)
"""


@pytest.fixture
def project(tmp_path):
    page = (ROOT / "docs/guides/python-testing.md").read_text()
    for block in re.findall(r"^```\w+\n(.*?)^```$", page, re.MULTILINE | re.DOTALL):
        (tmp_path / block.splitlines()[0].removeprefix("# ")).write_text(block)
    return tmp_path


def run_pytest(directory, *arguments, executable=PICO, launcher=(), exit_code=pytest.ExitCode.OK):
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PICO_", "PYTEST_", "DJANGO_"))}
    environment.update(PICO_EXECUTABLE=executable, TMPDIR=str(directory))
    command = [sys.executable, "-m", *launcher, "pytest", "-W", "error", *arguments]
    ended = subprocess.run(command, cwd=directory, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert ended.returncode == exit_code, ended.stdout
    return ended.stdout


def test_the_tests_of_the_guide_pass_and_leave_no_node(project, postgres, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", postgres.create_database())
    (project / "settings.py").write_text(DJANGO_SETTINGS)
    (project / "conftest.py").write_text(DJANGO_CONFTEST)
    (project / "test_advice.py").write_text(ADVICE_TESTS)
    assert " 10 passed in " in run_pytest(project, "--ds=settings")
    assert not list(project.glob("pico-testing-*"))


def test_each_test_has_empty_queues_and_each_xdist_process_its_own_node(project):
    (project / "test_isolation.py").write_text(ISOLATION_TESTS)
    assert " 4 passed in " in run_pytest(project, "test_isolation.py", "-n", "2", "--dist=each")
    assert len({path.read_text() for path in project.glob("*.url")}) == 2


def test_the_variable_and_the_flags_can_be_chosen(project):
    (project / "test_it.py").write_text("""
import os
def test_it(picomq):
    assert (os.environ["QUEUE_URL"], picomq.kafka_address) == (picomq.url, "")
""")
    assert " 1 passed in " in run_pytest(project, "test_it.py", "-o", "picomq_url_variable=QUEUE_URL", "-o", "picomq_flags=--no-kafka")


def test_a_suite_that_has_not_asked_for_the_plugin_gets_nothing(tmp_path):
    assert "picomq_client" not in run_pytest(tmp_path, "--fixtures", "--verbose", executable="missing")


def test_a_missing_executable_is_reported_without_a_traceback(project):
    output = run_pytest(project, executable="missing", exit_code=pytest.ExitCode.USAGE_ERROR)
    assert output.startswith("ERROR: PICO_EXECUTABLE is 'missing'")


def test_loading_the_plugin_from_a_conftest_is_refused_with_the_remedy(tmp_path):
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["picomq_client.testing.plugin"]')
    assert "add `-p picomq_client.testing.plugin` to addopts" in run_pytest(tmp_path, exit_code=pytest.ExitCode.USAGE_ERROR)


def test_no_test_runs_if_the_suite_overrides_the_variable(project):
    (project / "conftest.py").write_text('import os; os.environ["PICO_ENDPOINT"] = "another"')
    assert "PICO_ENDPOINT was changed to 'another'" in run_pytest(project, exit_code=pytest.ExitCode.USAGE_ERROR)


def test_a_client_of_another_server_reaches_it_only_if_that_is_allowed(project, node, queue):
    queue.send("real")
    (project / "test_it.py").write_text(f"""
from picomq_client import Client
queue = Client("{node.url}").queue("{queue.name}")
def test_send():
    queue.send("from a test")
def test_work(picomq):
    queue.work(print, until_empty=True)
""")
    output = run_pytest(project, "test_it.py", exit_code=pytest.ExitCode.TESTS_FAILED)
    assert " 2 failed in " in output
    assert f"{node.url} is not a test node; create the Client with os.environ['PICO_ENDPOINT']" in output
    assert [(job.state, job.message.json()) for job in queue.jobs()] == [("ready", "real")]
    assert " 2 passed in " in run_pytest(project, "test_it.py", "-o", "picomq_allowed_urls=http://127.0.0.1:*")


def test_a_variable_that_is_overridden_during_collection_leads_to_no_request(project, start_proxy):
    proxy = start_proxy()
    (project / "test_it.py").write_text(f'import os; os.environ["PICO_ENDPOINT"] = "{proxy.url}"; import mail')
    assert "is not a test node" in run_pytest(project, "test_it.py", exit_code=pytest.ExitCode.INTERRUPTED)
    assert proxy.requests == []


def test_settings_and_schedules_do_not_reach_the_next_test(project):
    (project / "test_it.py").write_text("""
import math, pytest
from mail import emails, pico
declared = emails.update_settings(attempts_max=math.inf, labels={"a": "1"}).settings
emails.schedule("declared", {}, every=0.1)
pico.queue("replaced").create()
pico.queue("deleted").create()

@pytest.mark.parametrize("run", range(2))
def test_changes(picomq, run):
    status = emails.describe()
    assert (status.settings, status.ready, list(emails.schedules())) == (declared, 0, [])
    emails.update_settings(paused=True, protected=True, backoff=0, attempts_max=1, rate_max=1, labels={"a": None, "b": "2"})
    emails.schedule("added", {}, every=0.1)

def test_deletes(picomq):
    pico.queue("deleted").delete()
    pico.queue("replaced").delete()
    pico.queue("replaced").create(ordered=True)
""")
    assert " 3 passed in " in run_pytest(project, "test_it.py")


def test_the_fixture_can_have_a_token(project):
    token = subprocess.check_output([PICO, "auth", "generate"], text=True).strip()
    (project / "test_it.py").write_text("def test_it(picomq): assert picomq.client.queue('emails').create()")
    settings = ["-o", f"picomq_flags=--auth required --auth-bootstrap-token {token}", "-o", f"picomq_token={token}"]
    assert " 1 passed in " in run_pytest(project, "test_it.py", *settings)


GEVENT_TEST = """
import gevent
from picomq_client._concurrency.scope import pause
def test_a_pause_lets_other_greenlets_run(picomq):
    other = gevent.spawn(lambda: None)
    pause(0.01)
    assert other.ready()
"""


def test_gevent_can_patch_in_a_conftest(project):
    (project / "conftest.py").write_text("from gevent import monkey; monkey.patch_all()")
    (project / "test_it.py").write_text(GEVENT_TEST)
    assert " 3 passed in " in run_pytest(project, "test_it.py", "test_mail.py", "-W", "ignore:Monkey-patching ssl")


def test_gevent_can_patch_before_pytest_starts(project):
    (project / "test_it.py").write_text(GEVENT_TEST)
    assert " 3 passed in " in run_pytest(project, "test_it.py", "test_mail.py", launcher=["gevent.monkey", "--module"])


# Each handler raises the alarm itself, so that pytest-timeout fires inside it on a machine of any speed.
HUNG_HANDLER_TESTS = """
import asyncio, contextlib, signal, threading, time, pytest

def raise_alarm():
    signal.pthread_kill(threading.main_thread().ident, signal.SIGALRM)

def hang(job):
    raise_alarm()
    time.sleep(3600)

async def hang_async(job):
    raise_alarm()
    await asyncio.sleep(3600)

@pytest.mark.timeout(600)
@pytest.mark.parametrize("options", [{}, {"around": contextlib.nullcontext}, {"concurrency": 2}])
@pytest.mark.parametrize(
    "handler", [hang, hang_async, lambda job: job.step("hang", hang, job), lambda job: job.step_async("hang", hang_async, job)]
)
def test_hung(picomq, handler, options, tmp_path):
    queue = picomq.client.queue(tmp_path.name)
    queue.create(attempts_max=1, lease=600)
    queue.send(1)
    queue.work(handler, until_empty=True, **options)
"""


def test_pytest_timeout_fails_a_test_whose_handler_hangs(project):
    (project / "test_hung.py").write_text(HUNG_HANDLER_TESTS)
    output = run_pytest(project, "test_hung.py", "--tb=line", exit_code=pytest.ExitCode.TESTS_FAILED)
    assert " 12 failed in " in output
    assert output.count("from pytest-timeout") >= 12
