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
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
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


def run_pytest(directory, *arguments, executable=PICO, exit_code=pytest.ExitCode.OK):
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PICO_", "PYTEST_", "DJANGO_"))}
    environment.update(PICO_EXECUTABLE=executable, TMPDIR=str(directory))
    command = [sys.executable, "-m", "pytest", "-W", "error", *arguments]
    ended = subprocess.run(command, cwd=directory, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert ended.returncode == exit_code, ended.stdout
    return ended.stdout


def test_the_tests_of_the_guide_pass_and_leave_no_node(project):
    (project / "settings.py").write_text(DJANGO_SETTINGS)
    (project / "conftest.py").write_text("import mail")
    assert " 6 passed in " in run_pytest(project, "--ds=settings")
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
