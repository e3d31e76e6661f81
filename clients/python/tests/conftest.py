import contextlib
import os
import subprocess
import sys
import threading
import uuid
from pathlib import Path

import pytest

from picomq_client import Client
from support.node import Node
from support.postgres import Postgres
from support.proxy import PASS, ProxyBridge
from support.workers import BackgroundWorker

PROGRAMS = Path(__file__).parent / "programs"


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    """The node of all tests that do not stop theirs."""
    node = Node(tmp_path_factory.mktemp("node")).start()
    yield node
    node.stop()


@pytest.fixture
def own_node(tmp_path):
    node = Node(tmp_path / "node").start()
    yield node
    node.stop()


@pytest.fixture
def pico(node):
    with Client(node.url) as client:
        yield client


@pytest.fixture
def name():
    return f"test-{uuid.uuid4().hex}"


@pytest.fixture
def queue(pico, name):
    """Its lease outlasts any stall of the machine, and its retries are quick."""
    queue = pico.queue(name)
    queue.create(lease=600, backoff=0.01, attempts_max=3)
    return queue


@pytest.fixture
def may_end():
    """Releases the handlers that wait for it, at the latest after the test."""
    event = threading.Event()
    yield event
    event.set()


@pytest.fixture(scope="session")
def postgres():
    server = Postgres()
    yield server
    server.stop()


@pytest.fixture(scope="session")
def proxy_bridge():
    bridge = ProxyBridge()
    yield bridge
    bridge.stop()


@pytest.fixture
def start_proxy(proxy_bridge, node):
    with contextlib.ExitStack() as cleanups:

        def start(rule=lambda request: PASS):
            proxy = proxy_bridge.start(node.url, rule)
            cleanups.callback(proxy_bridge.close, proxy)
            return proxy

        yield start


@pytest.fixture
def start_worker(start_proxy):
    """It depends on the proxies so that the workers stop before those do."""
    with contextlib.ExitStack() as cleanups:

        def start(queue, handler, **options):
            worker = BackgroundWorker(queue, handler, **options)
            cleanups.callback(worker.stop)
            return worker

        yield start


@pytest.fixture
def start_python(node, name):
    """Runs Python in the directory `programs`, whose scripts find their node and queue in the environment."""
    with contextlib.ExitStack() as cleanups:

        def start(*arguments, url=node.url, cwd=PROGRAMS):
            environment = {**os.environ, "PICO_ENDPOINT": url, "PICO_TOKEN": "", "QUEUE": name}
            process = subprocess.Popen([sys.executable, "-u", *arguments], cwd=cwd, env=environment, stdout=subprocess.PIPE, text=True)
            cleanups.enter_context(process)
            cleanups.callback(process.kill)
            return process

        yield start
