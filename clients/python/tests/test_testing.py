"""`start_pico` and its node."""

import ast
import asyncio
import os
import signal
import subprocess
import sys
import time
import urllib.parse

import freezegun
import pytest
import time_machine
import urllib3

from picomq_client import PermanentError, PicoError
from picomq_client.testing import start_pico, start_pico_async
from picomq_client.testing._executable import find_executable
from support.dead_letters import send_dead_letters
from support.node import PICO, ROOT, is_listening
from support.waiting import wait_until

EDITOR = "echo ' GNU nano, version 7.2'"


@pytest.fixture(scope="module")
def shared():
    with start_pico(executable=PICO) as node:
        yield node


@pytest.fixture
def data_root(tmp_path, monkeypatch):
    """The directory in which a node gets its own."""
    root = tmp_path / "temporary"
    root.mkdir()
    monkeypatch.setenv("TMPDIR", str(root))
    monkeypatch.setenv("PICO_EXECUTABLE", PICO)
    return root


def write_pico(directory, script):
    directory.mkdir(exist_ok=True)
    path = directory / "pico"
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return path


def is_serving(url):
    return is_listening(urllib.parse.urlsplit(url).port)


def test_a_node_ignores_the_users_settings_and_leaves_nothing(data_root, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / ".env").write_text("PICO_KAFKA_PARTITIONS=many\n")
    (tmp_path / "config.toml").write_text("this is not TOML")
    monkeypatch.setenv("PICO_CONFIG", "config.toml")
    monkeypatch.setenv("PICO_LOG_LEVEL", "loud")
    with start_pico() as node:
        urls = {node.url, node.durable_streams_url, node.admin_url, node.sqs_url, f"//{node.kafka_address}"}
        assert [is_serving(url) for url in urls] == [True] * 5
        assert len(list(data_root.glob("pico-testing-*"))) == 1
    assert not is_serving(node.url)
    assert not list(data_root.glob("pico-testing-*"))
    node.stop()


def test_a_data_directory_in_the_flags_is_kept_for_a_restart(tmp_path):
    options = {"executable": PICO, "flags": ["--data-dir", tmp_path, "--no-kafka"]}
    with start_pico(**options) as node:
        node.client.stream("notes").append("kept", create=True)
    with asyncio.run(start_pico_async(**options)) as node:
        assert [record.text for record in node.client.stream("notes").read()] == ["kept"]
        assert node.kafka_address == ""


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_a_node_ends_with_a_killed_test_process_that_has_forked(data_root, kill):
    program = """
import os, sys
sys.modules["pytest"] = None  # Makes an import of pytest fail.
from picomq_client.testing import start_pico
url = start_pico().url
if os.fork():
    print(url, flush=True)
sys.stdin.read()
"""
    command = [sys.executable, "-c", program]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        url = process.stdout.readline().strip()
        assert is_serving(url)
        kill(process.pid, signal.SIGKILL)
        wait_until(lambda: not list(data_root.glob("pico-testing-*")))
        assert not is_serving(url)


def test_a_failed_start_raises_the_log(data_root):
    with pytest.raises(RuntimeError, match=r"(?s)did not start.*--no-such-flag.*exited with code"):
        start_pico(flags=["--no-such-flag"])
    assert not list(data_root.glob("pico-testing-*"))


def test_a_node_that_has_died_raises_its_log(data_root, tmp_path):
    node = start_pico(executable=write_pico(tmp_path, f'echo $$ > "$0.pid"; exec "{PICO}" "$@"'))
    os.kill(int((tmp_path / "pico.pid").read_text()), signal.SIGKILL)
    wait_until(lambda: not list(data_root.glob("pico-testing-*")))
    for call in (node.stop, node.purge_queues):
        with pytest.raises(RuntimeError, match=r"(?s)failed before it was stopped.*node ready.*signal 9"):
            call()


def test_a_node_that_is_not_ready_in_time_is_removed(data_root, tmp_path):
    script = '[ "$1" = --version ] && echo "pico 0.6.0" || sleep 600'
    with pytest.raises(TimeoutError, match=r"not ready after 0\.1 s"):
        start_pico(executable=write_pico(tmp_path, script), timeout=0.1)
    assert not list(data_root.glob("pico-testing-*"))


def test_the_search_skips_an_editor_and_a_stop_ends_the_child_of_a_wrapper(tmp_path, monkeypatch):
    editor = write_pico(tmp_path / "editor", EDITOR)
    wrapper = write_pico(tmp_path / "wrapper", f'"{PICO}" "$@"; exit $?')
    monkeypatch.delenv("PICO_EXECUTABLE", raising=False)
    monkeypatch.setenv("PATH", f"{editor.parent}:{wrapper.parent}")
    with start_pico() as node:
        assert is_serving(node.url)
    wait_until(lambda: not is_serving(node.url))


@pytest.mark.parametrize("script", [EDITOR, "read key", "/bin/sleep 600", "while true; do echo screen; done"])
def test_an_editor_on_the_path_is_named_in_the_error_even_if_it_never_exits(tmp_path, monkeypatch, script):
    editor = write_pico(tmp_path, script)
    monkeypatch.delenv("PICO_EXECUTABLE", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(FileNotFoundError, match=r"(?s)set PICO_EXECUTABLE.*text editor") as caught:
        start_pico(timeout=0.2)
    assert f"skipped {editor}" in str(caught.value)


@pytest.fixture
def wheel_prefix(tmp_path, monkeypatch):
    """A directory outside the environment, as with `pip install --user`, that has the server's wheel but not yet its executable."""
    info = tmp_path / "lib/packages/picomq_server-1.2.3.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Name: picomq-server\nVersion: 1.2.3\n")
    (info / "RECORD").write_text(f"{info.name}/METADATA,,\n../../bin/pico,,\n")
    monkeypatch.syspath_prepend(info.parent)
    monkeypatch.delenv("PICO_EXECUTABLE", raising=False)
    return tmp_path


def test_the_wheel_comes_before_the_path_and_after_the_variable(wheel_prefix, monkeypatch):
    installed = write_pico(wheel_prefix / "bin", "echo pico 1.2.3")
    other = write_pico(wheel_prefix / "other", "echo pico 1.0.0")
    monkeypatch.setenv("PATH", str(other.parent))
    assert find_executable(None, 60) == str(installed)
    monkeypatch.setenv("PICO_EXECUTABLE", str(other))
    assert find_executable(None, 60) == str(other)


def test_the_wheel_is_found_in_a_target_directory_of_pip(wheel_prefix):
    write_pico(wheel_prefix / "bin", EDITOR)
    moved = write_pico(wheel_prefix / "lib/packages/bin", "echo pico 1.2.3")
    assert find_executable(None, 60) == str(moved)


def test_a_wheel_that_does_not_work_is_reported_with_its_remedy(wheel_prefix):
    with pytest.raises(FileNotFoundError, match="its pico is missing; install the wheel"):
        start_pico()
    write_pico(wheel_prefix / "bin", "echo 'Error loading shared library libstdc++.so.6: No such file or directory' >&2; exit 127")
    with pytest.raises(FileNotFoundError, match=r"does not start.*apk add libstdc"):
        start_pico()


def test_a_wrong_executable_is_reported_with_its_origin(tmp_path, monkeypatch):
    monkeypatch.setenv("PICO_EXECUTABLE", str(tmp_path / "missing"))
    with pytest.raises(FileNotFoundError, match=r"PICO_EXECUTABLE is '.*missing', which cannot be run"):
        start_pico()
    with pytest.raises(FileNotFoundError, match=r"executable is .*GNU nano"):
        start_pico(executable=write_pico(tmp_path, EDITOR))


@pytest.mark.parametrize("flags", ["--no-kafka", None, ["--kafka-partitions", 4], ["--protocol", "ds"], ["--protocol=ds"]])
def test_invalid_flags_are_rejected(flags):
    with pytest.raises((TypeError, ValueError), match=r"; (pass a list|omit it)"):
        start_pico(flags=flags)


def test_purging_empties_a_protected_queue_and_frees_its_ids(shared, name):
    def reject(job):
        raise PermanentError("no such user")

    queue = shared.client.queue(f"{name}/é ?")
    queue.create(protected=True)
    queue.send("dead", id="first")
    queue.work(reject, until_empty=True)
    queue.send("ready")
    queue.send("delayed", delay=3600)
    shared.purge_queues()

    status = queue.describe()
    assert (status.ready, status.delayed, status.dead) == (0, 0, 0)
    assert status.settings.trim
    with pytest.raises(PicoError, match="protected"):
        queue.purge()
    queue.send("again", id="first")
    bodies = []
    queue.work(lambda job: bodies.append(job.json()), until_empty=True)
    assert bodies == ["again"]


@pytest.mark.parametrize("has_own_queue", [True, False])
def test_purging_empties_protected_dead_letters_and_protects_them_again(shared, name, has_own_queue):
    failed = f"{name}-failed"
    if has_own_queue:
        shared.client.queue(failed).create()
    queue = shared.client.queue(name)
    queue.create(dead_letters=failed, protected=True)
    send_dead_letters(queue, [1])
    settings_url = f"{shared.url}/_streams/{failed}"
    urllib3.request("PATCH", settings_url, json={"protected": True})
    shared.purge_queues()

    status = queue.describe()
    assert (status.dead, status.settings.protected) == (0, True)
    assert urllib3.request("GET", settings_url).json()["protected"]


def test_the_package_reads_the_clock_only_through_the_global_name_that_a_node_replaces():
    violations = []
    paths = list(ROOT.glob("clients/python/src/**/*.py"))
    assert paths
    for path in paths:
        module = ast.parse(path.read_text())
        violations += [f"{path}:{node.lineno}" for node in ast.walk(module) if bypasses_real_time(node, module)]
    assert violations == [], "use a plain `import time` at the top of the module; see testing/_real_time.py"


def bypasses_real_time(node, module):
    if isinstance(node, ast.ImportFrom):
        return node.module == "time"
    if isinstance(node, ast.Import):
        return any(each.name == "time" and (each.asname or node not in module.body) for each in node.names)
    return isinstance(node, ast.Attribute) and ast.unparse(node).endswith(("datetime.now", ".utcnow", ".today"))


@pytest.mark.parametrize("day", ["2001-01-01", "2101-01-01"])
@pytest.mark.parametrize("freeze", [freezegun.freeze_time, lambda day: time_machine.travel(day, tick=False)], ids=["freezegun", "machine"])
def test_a_frozen_time_reaches_the_handler_but_not_the_client(shared, name, freeze, day):
    def handler(job):
        job.sleep("rest", 0.01)
        job.cancelled.wait(0.01)
        return [time.time(), job.step("now", lambda: time.time())]

    queue = shared.client.queue(name)
    queue.create(lease=600, attempts_max=1)
    started_at = time.time()
    with freeze(day):
        job = queue.job(queue.send(None, delay=86_400, output=True))
        assert job.describe().due_at == pytest.approx(started_at + 86_400, abs=600)
        with pytest.raises(TimeoutError):
            job.result(timeout=0.01)
        job.retry()
        queue.work(handler, until_empty=True)
        assert job.result() == [time.time(), time.time()]
