"""Runs the real executable. PICO_TEST_PROGRAM names another than dist/pico."""

import functools
import json
import os
import random
import signal
import socket
import subprocess
from pathlib import Path

import urllib3

from .waiting import WAIT_SECONDS_MAX, wait_until

ROOT = Path(__file__).parents[4]
PICO = os.environ.get("PICO_TEST_PROGRAM", str(ROOT / "dist/pico"))


@functools.cache
def bun():
    """Returns the path of the repository's Bun."""
    return subprocess.check_output(["node", ROOT / "scripts/bootstrap.mjs", "--print-bun"], text=True).strip()


def free_port():
    """Returns a port that no test process gets again while this one lives. `scripts/free-port.ts` explains the range and the claim."""
    while True:
        port = random.SystemRandom().randrange(18_000, 32_000)
        with socket.socket(type=socket.SOCK_DGRAM) as claim, socket.socket() as probe:
            try:
                claim.bind(("127.0.0.1", port))
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            # This keeps it open until the process ends.
            claim.detach()
            return port


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Node:
    """A node that keeps its ports and its data across restarts."""

    def __init__(self, directory, *flags, scheme="http"):
        self.port = free_port()
        self.url = f"{scheme}://127.0.0.1:{self.port}"
        self.admin_port = free_port()
        self.admin_url = f"{scheme}://127.0.0.1:{self.admin_port}"
        listeners = ["--listen", f"127.0.0.1:{self.port}", "--admin-listen", f"127.0.0.1:{self.admin_port}", "--no-ds", "--no-kafka"]
        self._command = [PICO, "serve", "--data-dir", str(directory), "--log-level", "error", *listeners, *flags]
        self._process = None

    def start(self):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PICO_")}
        self._process = subprocess.Popen(self._command, stdout=subprocess.DEVNULL, env=environment)
        wait_until(lambda: is_listening(self.port) or self._process.poll() is not None)
        assert self._process.poll() is None, "the node has exited"
        return self

    def stop(self, signal_number=signal.SIGKILL):
        self._process.send_signal(signal_number)
        self._process.wait(WAIT_SECONDS_MAX)

    def send_signal(self, signal_number):
        self._process.send_signal(signal_number)

    def listed_nodes(self):
        """Returns the URLs that it names to a new client."""
        return self.request("GET", "/_sys/queues", headers={"pico-nodes": "none"}).headers.get("pico-nodes", "").split()[3:]

    def request(self, method, path, document=None, *, body=None, headers=None):
        """Sends a request without the client under test. Returns the response, which must be a success."""
        body = body if document is None else json.dumps(document)
        response = urllib3.request(method, self.url + path, body=body, headers=headers, timeout=WAIT_SECONDS_MAX)
        assert response.status < 300, response.data
        return response

    def receive(self, queue, **options):
        """Leases jobs as a worker would that then dies."""
        return self.request("POST", f"/_sys/queues/{queue.name}/receive", {"waitMs": 30_000, **options}).json()["messages"]
