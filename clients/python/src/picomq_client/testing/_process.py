"""The process of one throwaway node. It is started through `_launcher.py`, which outlives the test process to clean up."""

from __future__ import annotations

import _thread
import contextlib
import os
import re
import subprocess
import sys
import threading
from collections.abc import Sequence

from . import _launcher

LOG_CHARACTERS_MAX = 16_384
FREE_PORT = "127.0.0.1:0"
IGNORED_VARIABLE = re.compile(r"PICO_|BUN_|NODE_OPTIONS$", re.IGNORECASE)
#: These are variables, so that a caller's flags override them.
DEFAULT_SETTINGS = {
    "PICO_LISTEN": FREE_PORT,
    "PICO_DS_LISTEN": FREE_PORT,
    "PICO_ADMIN_LISTEN": FREE_PORT,
    "PICO_KAFKA_LISTEN": FREE_PORT,
    "PICO_SQS_LISTEN": FREE_PORT,
    "PICO_LOG_FORMAT": "text",
}
#: `pico serve` prints a line such as `admin on http://127.0.0.1:9090` for each listener.
ANNOUNCEMENT = re.compile(r"(?P<listener>serving|durable streams|admin|kafka|sqs) on (?P<address>\S+)")
#: It is announced last, and no flag turns it off.
LAST_LISTENER = "sqs"


def node_environment() -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if not IGNORED_VARIABLE.match(name)}
    return {**inherited, **DEFAULT_SETTINGS}


class NodeProcess:
    def __init__(self, executable: str, flags: Sequence[str]) -> None:
        self._addresses: dict[str, str] = {}
        self._log = ""
        self._is_ready_or_ended = threading.Event()
        self._launcher = subprocess.Popen(
            # -I and -S keep the application's modules, and hooks such as those of coverage tools, out of the launcher.
            [sys.executable, "-I", "-S", _launcher.__file__, executable, "serve", *flags],
            env=node_environment(),
            # A buffer has a lock, which the reading thread would hold during a fork or the interpreter's exit.
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            # The launcher must survive a signal to the test runner's whole process group.
            start_new_session=True,
        )
        self._reading = threading.Lock()
        self._reading.acquire()
        # `threading` must not know this thread. Otherwise gevent leaves the existing locks unpatched, and the import of a conftest.py
        # that patches fails with "cannot release un-acquired lock".
        _thread.start_new_thread(self._read_output, ())

    def wait_until_ready(self, timeout: float) -> dict[str, str]:
        """Returns the addresses, by the words before "on" in their announcements."""
        if not self._is_ready_or_ended.wait(timeout):
            raise TimeoutError(self._with_log(f"the PicoMQ node was not ready after {timeout:g} s; raise timeout if the machine is slow"))
        if LAST_LISTENER not in self._addresses:
            raise RuntimeError(self._with_log("the PicoMQ node did not start"))
        return self._addresses

    def stop(self) -> None:
        """Returns once the node and its directory are gone."""
        pipe = self._launcher.stdin
        assert pipe is not None
        if not pipe.closed:
            # The pipe is broken if the node has failed.
            with pipe, contextlib.suppress(OSError):
                pipe.write(b"\n")
        self._launcher.wait()
        self._wait_for_reader()

    def raise_if_failed(self) -> None:
        if self._launcher.poll() not in (None, 0):
            self._wait_for_reader()
            raise RuntimeError(self._with_log("the PicoMQ node failed before it was stopped"))

    def _with_log(self, summary: str) -> str:
        return f"{summary}\n{self._log}".strip()

    def _wait_for_reader(self) -> None:
        with self._reading:
            pass

    def _read_output(self) -> None:
        assert self._launcher.stdout is not None
        try:
            with self._launcher.stdout as output:
                for line in output:
                    self._read_line(line.decode(errors="replace"))
            self._is_ready_or_ended.set()
        finally:
            self._reading.release()

    def _read_line(self, line: str) -> None:
        announcement = ANNOUNCEMENT.match(line)
        if announcement is None:
            self._log = (self._log + line)[-LOG_CHARACTERS_MAX:]
            return
        self._addresses[announcement["listener"]] = announcement["address"]
        if announcement["listener"] == LAST_LISTENER:
            self._is_ready_or_ended.set()
