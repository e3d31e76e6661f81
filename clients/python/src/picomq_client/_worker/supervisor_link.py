"""What a process that `--processes` has started reports to its supervisor, through a pipe.

Each report is a line with the process's state, and the seconds without a further report after which the supervisor should kill it. That
limit is for a handler that hangs while it holds the GIL, as a regular expression can. Nothing else in its process runs then.
"""

from __future__ import annotations

import contextlib
import math
import os
import threading
from collections.abc import Iterator
from typing import Literal

#: `retiring`: a handler hangs, so the process finishes its other jobs and exits. `stopped`: a signal or `stop` has ended its work.
#: `done`: its work has ended by itself, as with `until_empty`. `failed`: its work has raised an exception.
ProcessState = Literal["working", "retiring", "stopped", "done", "failed"]

#: After its work, a process has this long for its exit handlers. Python would wait forever for a thread pool with a call that hangs.
EXIT_SECONDS_MAX = 10


class SupervisorLink:
    def __init__(self, pipe: int) -> None:
        self.is_retiring = False
        self.was_stopped = False
        self.has_had_stop_signal = False
        self._pipe = pipe
        self._lock = threading.Lock()
        #: One for each worker that is running. The longest counts.
        self._silence_limits: list[float] = []
        self._ending: Literal["done", "failed"] | None = None
        self._is_end_reported = False

    @contextlib.contextmanager
    def running_worker(self, silence_seconds_max: float) -> Iterator[None]:
        with self._lock:
            self._silence_limits.append(silence_seconds_max)
        self.report()
        try:
            yield
        finally:
            with self._lock:
                self._silence_limits.remove(silence_seconds_max)
            self.report()

    def note_end(self, ending: Literal["done", "failed"]) -> None:
        """Call it when the main thread's work has ended. Workers on other threads may go on."""
        self._ending = ending
        self.report()

    def report(self) -> None:
        with self._lock:
            if self._ending is None or self._silence_limits:
                self._is_end_reported = False
                self._write("working", max(self._silence_limits, default=math.inf))
            elif not self._is_end_reported:
                self._is_end_reported = True
                is_stopped = self._ending == "done" and (self.was_stopped or self.has_had_stop_signal)
                self._write("stopped" if is_stopped else self._ending, EXIT_SECONDS_MAX)

    def _write(self, state: ProcessState, silence_seconds_max: float) -> None:
        line = f"{'retiring' if self.is_retiring else state} {silence_seconds_max}\n"
        # The pipe is full if the supervisor is suspended, and closed if it has died.
        with contextlib.suppress(BlockingIOError, BrokenPipeError):
            os.write(self._pipe, line.encode())


#: By process id, because a child that a handler forks has no supervisor.
_links: dict[int, SupervisorLink] = {}


def open_link(pipe: int) -> SupervisorLink:
    return _links.setdefault(os.getpid(), SupervisorLink(pipe))


def current_link() -> SupervisorLink | None:
    """Returns None if this process has no supervisor."""
    return _links.get(os.getpid())
