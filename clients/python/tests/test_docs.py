"""Runs the code of the guide, the READMEs and the example. A line that starts with `#>` is what a block prints."""

import importlib.metadata
import importlib.resources
import json
import re

import pytest

from support.node import ROOT
from support.waiting import wait_until

EXAMPLE = ROOT / "examples/python-worker"
GUIDES_WITH_OWN_TESTS = {"python-django.md", "python-testing.md"}
GUIDES = [f"docs/guides/{path.name}" for path in sorted(ROOT.glob("docs/guides/python*.md")) if path.name not in GUIDES_WITH_OWN_TESTS]


@pytest.mark.parametrize("page", [*GUIDES, "README.md", "clients/python/README.md"])
def test_the_blocks_of_a_page_print_what_it_shows(own_node, page, capsys):
    blocks = re.findall(r"^```python\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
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
