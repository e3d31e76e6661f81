"""Runs the code of the guide, the READMEs and the example. A line that starts with `#>` is what a block prints."""

import importlib.metadata
import importlib.resources
import json
import re

import pytest

from support.node import ROOT
from support.waiting import WAIT_SECONDS_MAX, wait_until

EXAMPLE = ROOT / "examples/python-worker"
GUIDES_WITH_OWN_TESTS = {"python-django.md", "python-testing.md"}
GUIDES = [f"docs/guides/{path.name}" for path in sorted(ROOT.glob("docs/guides/python*.md")) if path.name not in GUIDES_WITH_OWN_TESTS]


def blocks_of(page):
    return re.findall(r"^```python\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("page", [*GUIDES, "docs/guides/child-jobs.md", "README.md", "clients/python/README.md"])
def test_the_blocks_of_a_page_print_what_it_shows(own_node, page, capsys):
    blocks = blocks_of(page)
    assert blocks
    if page.endswith("README.md"):
        # The README has created this queue by then.
        own_node.request("PUT", "/_sys/queues/emails")
    names = {"__name__": "page"}
    for block in blocks:
        # A worker that the page leaves running has to end here.
        code = block.replace("http://127.0.0.1:4437", own_node.url).replace(", concurrency=8)", ", concurrency=8, until_empty=True)")
        exec(code, names)
        assert capsys.readouterr().out.splitlines() == re.findall(r"^#> (.*)", block, re.MULTILINE)


def test_the_fastapi_app_of_the_guide_shuts_down_if_its_worker_fails(node, queue, start_python, tmp_path, capfd):
    [block] = [block for block in blocks_of("docs/guides/python.md") if "FastAPI(" in block]
    setup = f"from picomq_client import Client\nreports = Client({node.url!r}).queue({queue.name!r})\n"
    (tmp_path / "guide.py").write_text(setup + block)
    server = start_python("-m", "uvicorn", "--port", "0", "guide:app", cwd=tmp_path)
    assert queue.job(queue.send({"year": 2026}, output=True)).result(timeout=WAIT_SECONDS_MAX) == {"file": "2026.pdf"}
    queue.delete()
    server.wait(WAIT_SECONDS_MAX)
    assert "the worker has stopped" in capfd.readouterr().err


def test_the_example_prints_the_progress_and_the_result_and_stops_cleanly(own_node, start_python):
    own_node.request("PUT", "/_sys/queues/reports")
    worker = start_python("worker.py", url=own_node.url, cwd=EXAMPLE)
    sender = start_python("send.py", "2", url=own_node.url, cwd=EXAMPLE)
    assert sender.stdout.read() == "progress {'percent': 50}\nprogress {'percent': 100}\nresult {'file': 'report-2.pdf'}\n"

    own_node.request("POST", "/reports", {"title": "no pages"})
    [letter] = wait_until(lambda: own_node.request("GET", "/_sys/queues/reports/dead").json()["messages"])
    assert (letter["attempts"], letter["error"].startswith("expected a body such as")) == (1, True)
    worker.terminate()
    assert worker.wait() == 0


def test_the_installed_package_has_its_types_and_the_version_of_the_server():
    assert importlib.resources.files("picomq_client").joinpath("py.typed").is_file()
    assert importlib.metadata.version("picomq-client") == json.loads((ROOT / "package.json").read_text())["version"]
