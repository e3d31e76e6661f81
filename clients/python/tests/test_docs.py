"""Runs the code of the guide, the READMEs and the example. A line that starts with `#>` is what a block prints."""

import importlib.metadata
import importlib.resources
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from support.node import PICO, ROOT
from support.waiting import WAIT_SECONDS_MAX

EXAMPLE = ROOT / "examples/python-worker"
GUIDES_WITH_OWN_TESTS = {"python-django.md", "python-testing.md"}
GUIDES = [f"docs/guides/{path.name}" for path in sorted(ROOT.glob("docs/guides/python*.md")) if path.name not in GUIDES_WITH_OWN_TESTS]
SHARED_GUIDES = [f"docs/guides/{name}.md" for name in ("child-jobs", "compaction", "groups", "payloads", "topics")]


def blocks_of(page):
    return re.findall(r"^```python\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("page", [*GUIDES, *SHARED_GUIDES, "docs/start/install.md", "clients/python/README.md"])
def test_the_blocks_of_a_page_print_what_it_shows(own_node, page, capsys):
    blocks = blocks_of(page)
    assert blocks
    names = {"__name__": "page"}
    for block in blocks:
        # A worker that the page leaves running has to end here.
        code = block.replace("http://127.0.0.1:4437", own_node.url).replace(", concurrency=8)", ", concurrency=8, until_empty=True)")
        exec(code, names)
        assert capsys.readouterr().out.splitlines() == re.findall(r"^#> (.*)", block, re.MULTILINE)


def test_the_test_in_the_readme_passes(tmp_path):
    [block] = [block for block in blocks_of("clients/python/README.md") if block.startswith("# test_emails.py")]
    (tmp_path / "test_emails.py").write_text(block)
    command = [sys.executable, "-m", "pytest", "-p", "picomq_client.testing.plugin"]
    assert " 1 passed " in subprocess.check_output(command, cwd=tmp_path, env={**os.environ, "PICO_EXECUTABLE": PICO}, text=True)


def test_the_fastapi_app_of_the_guide_shuts_down_if_its_worker_fails(node, queue, start_python, tmp_path, capfd):
    [block] = [block for block in blocks_of("docs/guides/python.md") if "FastAPI(" in block]
    setup = f"from picomq_client import Client\nreports = Client({node.url!r}).queue({queue.name!r})\n"
    (tmp_path / "guide.py").write_text(setup + block)
    server = start_python("-m", "uvicorn", "--port", "0", "guide:app", cwd=tmp_path)
    assert queue.job(queue.send({"year": 2026}, output=True)).result(timeout=WAIT_SECONDS_MAX) == {"file": "2026.pdf"}
    queue.delete()
    server.wait(WAIT_SECONDS_MAX)
    assert "the worker has stopped" in capfd.readouterr().err


def test_the_example_prints_its_results_and_stops_cleanly(own_node, start_python):
    pytest.importorskip("django.tasks")
    worker = start_python("manage.py", "picomq_worker", "--processes", "2", url=own_node.url, cwd=EXAMPLE)
    sender = start_python("send.py", "100", "1000", url=own_node.url, cwd=EXAMPLE)
    assert sender.stdout.read() == "25 primes below 100\n168 primes below 1000\n"
    worker.terminate()
    assert worker.wait() == 0


def test_the_installed_command_runs_the_module_of_the_guide(own_node, tmp_path):
    [block] = [block for block in blocks_of("docs/guides/python-workers.md") if block.startswith("# jobs.py")]
    (tmp_path / "jobs.py").write_text(block.replace("http://127.0.0.1:4437", own_node.url))
    own_node.request("PUT", "/_sys/queues/thumbnails")
    own_node.request("POST", "/thumbnails", {"width": 64})
    command = [Path(sys.executable).with_name("picomq-worker"), "jobs:handlers", "--processes", "2", "--until-empty"]
    assert subprocess.check_output(command, cwd=tmp_path, text=True) == "resizing {'width': 64}\n"


def test_the_installed_package_has_its_guide():
    installed = importlib.resources.files("picomq_client").joinpath("README.md")
    assert installed.read_bytes() == (ROOT / "clients/python/README.md").read_bytes()


def test_the_installed_package_has_its_types_and_the_version_of_the_server():
    assert importlib.resources.files("picomq_client").joinpath("py.typed").is_file()
    assert importlib.metadata.version("picomq-client") == json.loads((ROOT / "package.json").read_text())["version"]
