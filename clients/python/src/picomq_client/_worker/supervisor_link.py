"""What a process that `--processes` has started reports to its supervisor, through a pipe.

Each report is a line with the process's state, whether it is retiring, the share of its slots that its last jobs use, and the seconds
without a further report after which the supervisor should kill it. That limit is for a handler that hangs while it holds the GIL, as a
regular expression can. Nothing else in its process runs then.

A line that begins with `nodes` has a cluster's list of nodes instead. A replacement needs that if the node at its own URL has died.
"""

from __future__ import annotations

import contextlib
import math
import os
import threading
from collections.abc import Iterator
from typing import Literal

from .._http.nodes.known_lists import export_lists

#: `idle`: no worker is running, as during the import. `working`: one is, so an exit may cut jobs off. `stopped`: a signal or `stop` has
#: ended its work. `spent`: it has run its `--jobs-per-process`. `done`: its work has ended by itself, as with `until_empty`. `failed`: its
#: work has raised an exception.
ProcessState = Literal["idle", "working", "stopped", "spent", "done", "failed"]

#: After its work, a process has this long for its exit handlers. Python would wait forever for a thread pool with a call that hangs.
EXIT_SECONDS_MAX = 10
NODES_PREFIX = "nodes "


class SupervisorLink:
    def __init__(self, pipe: int, jobs_max: int | None) -> None:
        #: Whether a handler hangs, so that the process finishes its other jobs and exits.
        self.is_retiring = False
        #: How many more attempts the workers of this process may start.
        self.jobs_left = math.inf if jobs_max is None else jobs_max
        self.was_stopped = False
        #: Whether a signal's handler has raised an exception while a job ran.
        self.was_interrupted = False
        self.has_had_stop_signal = False
        #: Whether a signal has stopped the workers, so that the time for the exit begins when they have ended.
        self.must_exit = False
        #: The `concurrency` of its largest worker.
        self.slot_count = 1
        self._busy_slot_count = 0
        self._pipe = pipe
        self._lock = threading.Lock()
        #: One for each worker that is running. The longest counts.
        self._silence_limits: list[float] = []
        self._ending: Literal["done", "failed"] | None = None
        self._is_end_reported = False
        self._has_worker_failed = False
        self._reported_lists: list[str] = []

    @contextlib.contextmanager
    def running_worker(self, silence_seconds_max: float) -> Iterator[None]:
        with self._lock:
            self._silence_limits.append(silence_seconds_max)
            self._has_worker_failed = False
        self.report()
        try:
            yield
        except Exception:
            self._has_worker_failed = True
            raise
        finally:
            with self._lock:
                self._silence_limits.remove(silence_seconds_max)
            self.report()

    def count_job(self) -> bool:
        """Returns False if the process may start no more."""
        with self._lock:
            if self.jobs_left == 0:
                return False
            self.jobs_left -= 1
            self._busy_slot_count += 1
            return True

    def free_slot(self) -> None:
        with self._lock:
            self._busy_slot_count -= 1

    def note_end(self, ending: Literal["done", "failed"]) -> None:
        """Call it when the main thread's work has ended. Workers on other threads may go on."""
        with self._lock:
            self._ending = ending
            # The end of the workers may have been reported as a clean one.
            if ending == "failed":
                self._is_end_reported = False
        self.report()

    def report(self) -> None:
        with self._lock:
            self._report_new_lists()
            must_exit = self.must_exit or self.jobs_left == 0
            if must_exit and self._is_end_reported:
                # The time for the exit runs out even if the program calls `work` again.
                return
            if self._silence_limits:
                self._is_end_reported = False
                self._write("working", max(self._silence_limits))
            elif self._ending is None and not must_exit:
                self._write("failed" if self._has_worker_failed else "idle", math.inf)
            elif not self._is_end_reported:
                self._is_end_reported = True
                self._write(self._final_state(), EXIT_SECONDS_MAX)

    def _report_new_lists(self) -> None:
        lists = export_lists()
        if all(self._write_line(NODES_PREFIX + line) for line in lists if line not in self._reported_lists):
            self._reported_lists = lists

    def _final_state(self) -> ProcessState:
        if self._ending == "failed" or self.was_interrupted or (self._ending is None and self._has_worker_failed):
            return "failed"
        if self.jobs_left == 0:
            return "spent"
        return "stopped" if self.was_stopped or self.has_had_stop_signal else "done"

    def _write(self, state: ProcessState, silence_seconds_max: float) -> None:
        last_jobs_share = self._busy_slot_count / self.slot_count if self.jobs_left == 0 else 0
        self._write_line(f"{state} {self.is_retiring} {last_jobs_share} {silence_seconds_max}")

    def _write_line(self, line: str) -> bool:
        """Returns False if the pipe is full because the supervisor is suspended, or closed because it has died."""
        try:
            os.write(self._pipe, f"{line}\n".encode())
        except (BlockingIOError, BrokenPipeError):
            return False
        return True


#: By process id, because a child that a handler forks has no supervisor.
_links: dict[int, SupervisorLink] = {}


def open_link(pipe: int, jobs_max: int | None) -> SupervisorLink:
    return _links.setdefault(os.getpid(), SupervisorLink(pipe, jobs_max))


def current_link() -> SupervisorLink | None:
    """Returns None if this process has no supervisor."""
    return _links.get(os.getpid())
