"""What a process that `--processes` has started reports to its supervisor, through a pipe.

Each report is a line with the process's state, and the seconds without a further report after which the supervisor should kill it. That
limit is for a handler that hangs while it holds the GIL, as a regular expression can. Nothing else in its process runs then.
"""

from __future__ import annotations

import contextlib
import math
import os
import threading
from typing import Literal

#: `retiring`: a handler hangs, so the process finishes its other jobs and exits. `stopped`: a signal has ended its work.
#: `done`: its work has ended by itself, as with `until_empty`. `failed`: its work has raised an exception.
ProcessState = Literal["working", "retiring", "stopped", "done", "failed"]

#: After its work, a process has this long for its exit handlers. Python would wait forever for a thread pool with a call that hangs.
EXIT_SECONDS_MAX = 10


class SupervisorLink:
    def __init__(self, pipe: int) -> None:
        self.state: ProcessState = "working"
        self.has_had_stop_signal = False
        self._pipe = pipe
        self._lock = threading.Lock()
        self._silence_limits: set[float] = set()
        self._has_ended = False

    def add_worker(self, silence_seconds_max: float) -> None:
        """Call it before a worker takes a job. If the process has several workers, the longest limit counts."""
        with self._lock:
            self._silence_limits.add(silence_seconds_max)
        self.report()

    def retire(self) -> None:
        self.state = "retiring"

    def report(self) -> None:
        with self._lock:
            if not self._has_ended:
                self._write(max(self._silence_limits, default=math.inf))

    def report_end(self, state: Literal["done", "failed"]) -> None:
        with self._lock:
            self._has_ended = True
            if self.state == "working":
                self.state = "stopped" if state == "done" and self.has_had_stop_signal else state
            self._write(EXIT_SECONDS_MAX)

    def _write(self, silence_seconds_max: float) -> None:
        # The pipe is full if the supervisor is suspended, and closed if it has died.
        with contextlib.suppress(BlockingIOError, BrokenPipeError):
            os.write(self._pipe, f"{self.state} {silence_seconds_max}\n".encode())


#: By process id, because a child that a handler forks has no supervisor.
_links: dict[int, SupervisorLink] = {}


def open_link(pipe: int) -> SupervisorLink:
    return _links.setdefault(os.getpid(), SupervisorLink(pipe))


def current_link() -> SupervisorLink | None:
    """Returns None if this process has no supervisor."""
    return _links.get(os.getpid())
