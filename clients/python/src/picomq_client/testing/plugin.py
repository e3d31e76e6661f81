"""The plugin for pytest, which a suite turns on with `addopts = -p picomq_client.testing.plugin`.

It has no entry point, so installing the package changes no suite. Each process of pytest-xdist loads it, and so has a node of its own.
"""

from __future__ import annotations

import fnmatch
import os
import sys
from collections.abc import Iterator

import pytest

from .._http.messages import Request, Response
from .._http.transport import Transport
from ._node import TestPico, start_pico, started_urls
from ._queues import restore_settings, settings_by_queue

_NODE = pytest.StashKey[TestPico]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("picomq_url_variable", "the environment variable that gets the URL of the PicoMQ node", default="PICO_ENDPOINT")
    parser.addini("picomq_flags", "flags of pico serve for the PicoMQ node", type="args")
    parser.addini("picomq_token", "the token of the picomq fixture, if picomq_flags require one")
    parser.addini("picomq_allowed_urls", "URLs besides those of test nodes that a Client may use; * matches any text", type="args")


@pytest.hookimpl(hookwrapper=True, trylast=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> Iterator[None]:
    """As a wrapper, it runs before pytest-django imports the settings, and before any conftest.py imports the application."""
    try:
        node = start_pico(flags=early_config.getini("picomq_flags"), token=early_config.getini("picomq_token"))
    except (OSError, RuntimeError, ValueError) as error:
        raise pytest.UsageError(str(error)) from error
    early_config.add_cleanup(lambda: _stop(node))
    early_config.stash[_NODE] = node

    patch = pytest.MonkeyPatch()
    patch.setenv(early_config.getini("picomq_url_variable"), node.url)
    _reject_other_servers(early_config, patch)
    early_config.add_cleanup(patch.undo)
    yield


def pytest_configure(config: pytest.Config) -> None:
    if _NODE not in config.stash:
        remedy = f"remove it from pytest_plugins, and add `-p {__name__}` to addopts"
        raise pytest.UsageError(f"{__name__} was loaded too late to give the application its URL; {remedy}")
    variable = config.getini("picomq_url_variable")
    if os.environ.get(variable) != config.stash[_NODE].url:
        problem = f"{variable} was changed to {os.environ.get(variable)!r}, so the application would not use the test node"
        raise pytest.UsageError(f"{problem}; do not override it in conftest.py, in pytest-env or from a .env file")


@pytest.fixture
def picomq(pytestconfig: pytest.Config) -> Iterator[TestPico]:
    """The PicoMQ node of this test process, with every queue emptied for this test. The queues get their settings back afterwards."""
    node: TestPico = pytestconfig.stash[_NODE]
    node.purge_queues()
    settings = settings_by_queue(node.client)
    yield node
    node._process.raise_if_failed()
    restore_settings(node.client, settings)


@pytest.fixture(autouse=True)
def _picomq_before_other_fixtures(request: pytest.FixtureRequest) -> None:
    """In the order of a test's arguments, `picomq` could discard the jobs that an earlier fixture has just sent."""
    if "picomq" in request.fixturenames:
        request.getfixturevalue("picomq")


def _reject_other_servers(config: pytest.Config, patch: pytest.MonkeyPatch) -> None:
    """With a URL from its code or a .env file, an application's tests would consume a real server's jobs, and pass."""
    variable = config.getini("picomq_url_variable")
    patterns = [pattern.rstrip("/") for pattern in config.getini("picomq_allowed_urls")]
    attempt = Transport.attempt

    def is_allowed(url: str) -> bool:
        return url in started_urls or url in patterns or any(fnmatch.fnmatch(url, pattern) for pattern in patterns)

    def checked_attempt(transport: Transport, request: Request) -> Response:
        url = next((each for each in transport.urls if not is_allowed(each)), None)
        if url is None:
            return attempt(transport, request)
        raise RuntimeError(
            f"{url} is not a test node; create the Client with os.environ[{variable!r}] and do not override that variable, "
            "or add the URL to pytest's setting picomq_allowed_urls"
        )

    patch.setattr(Transport, "attempt", checked_attempt)


def _stop(node: TestPico) -> None:
    """An exception here would keep pytest from its other cleanups. The tests that needed a failed node have failed already."""
    try:
        node.stop()
    except RuntimeError as error:
        print(error, file=sys.stderr)
