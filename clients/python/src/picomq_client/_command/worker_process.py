"""One worker process, as its supervisor sees it.

It leads a process group of its own. So a Ctrl-C does not reach the programs that its handlers run, and those can be killed with it.
"""

from __future__ import annotations

import contextlib
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from typing import cast

from .._http.nodes.known_lists import import_list, lists_as_environment
from .._log import log
from .._worker.supervisor_link import NODES_PREFIX, ProcessState

#: Tells a worker process the id of its supervisor, and the pipe for its reports.
SUPERVISOR_VARIABLE = "PICOMQ_WORKER_SUPERVISOR"
#: More than a pipe holds, so a read never ends within a report.
READ_BYTES = 1024 * 1024


class WorkerProcess:
    def __init__(self, command: Sequence[str], directory: str | None) -> None:
        """Raises `OSError` if the process cannot be started."""
        #: It is None until the first report. Django's management command loads the project before that.
        self.state: ProcessState | None = None
        self.is_retiring = False
        #: Once it has started its `--jobs-per-process`, the share of its slots that still have a job. It is 0 until then.
        self.last_jobs_share = 0.0
        self.exit_code: int | None = None
        self.started_at = time.monotonic()
        self._silent_seconds_left = math.inf
        self._must_repeat_stop = False
        with contextlib.ExitStack() as own_ends, contextlib.ExitStack() as passed_ends:
            self._reports, report_writer = os.pipe()
            own_ends.callback(os.close, self._reports)
            passed_ends.callback(os.close, report_writer)
            os.set_blocking(self._reports, False)
            os.set_blocking(report_writer, False)

            lifeline_reader, lifeline_writer = os.pipe()
            own_ends.callback(os.close, lifeline_writer)
            passed_ends.callback(os.close, lifeline_reader)

            self._process = subprocess.Popen(
                command,
                cwd=directory,
                env={**os.environ, **lists_as_environment(), SUPERVISOR_VARIABLE: f"{os.getpid()} {report_writer}"},
                stdin=subprocess.DEVNULL,
                pass_fds=(report_writer, lifeline_reader),
                start_new_session=True,
            )
            self.id = self._process.pid
            _kill_group_when_closed(lifeline_reader, self.id)
            self._pipes = own_ends.pop_all()

    def poll(self, elapsed_seconds: float) -> None:
        """Updates `state` and `exit_code`. Do not call it again once there is an exit code."""
        self.exit_code = self._process.poll()
        self._silent_seconds_left -= elapsed_seconds
        self._read_reports()
        if self.exit_code is not None:
            # A program that a handler has started would otherwise run beside its job's next attempt.
            self.kill()
            self._pipes.close()
        elif self._silent_seconds_left < 0:
            problem = "is still blocked long after its timeout" if self.state == "working" else "does not exit"
            log.warning("worker process %d %s, so it is killed", self.id, problem)
            self._silent_seconds_left = math.inf
            self.kill()
        elif self._must_repeat_stop and self.state == "working":
            self.stop()

    def stop(self) -> None:
        # Until a worker runs, a handler that the application has set may swallow the signal.
        self._must_repeat_stop = self.state != "working"
        self._process.terminate()

    def kill(self) -> None:
        # macOS denies the permission if only zombies are left.
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.id, signal.SIGKILL)

    def has_failed(self) -> bool:
        """Whether it has ended with an exception, as opposed to a crash."""
        return self.state == "failed" or (self.state is None and self.exit_code is not None and self.exit_code > 0)

    def has_stopped_badly(self) -> bool:
        """Whether its exit during a stop is a failure. One in the middle of its work is, even with code 0."""
        if self.state == "idle":
            # A signal ends a process that has no worker, and so no jobs.
            return self.exit_code not in (0, -signal.SIGTERM, -signal.SIGHUP)
        return self.state in ("working", "failed")

    def describe_exit(self) -> str:
        assert self.exit_code is not None
        if self.exit_code >= 0:
            return f"has exited with code {self.exit_code}"
        return f"was ended by signal {-self.exit_code} ({signal.strsignal(-self.exit_code)})"

    def _read_reports(self) -> None:
        with contextlib.suppress(BlockingIOError):
            for report in os.read(self._reports, READ_BYTES).decode().splitlines():
                if report.startswith(NODES_PREFIX):
                    import_list(report.removeprefix(NODES_PREFIX))
                    continue
                state, is_retiring, last_jobs_share, seconds = report.split()
                self.is_retiring = is_retiring == "True"
                self.last_jobs_share = float(last_jobs_share)
                self.state = cast(ProcessState, state)
                self._silent_seconds_left = float(seconds)


def _kill_group_when_closed(reader: int, group_id: int) -> None:
    """Asks Linux to kill the group once the pipe is readable. Nothing is ever written to it, so that happens when the supervisor dies.

    Unlike the thread that watches the supervisor on all systems, this works while a handler holds the GIL.
    """
    if sys.platform == "linux":
        import fcntl

        # Some sandboxes lack these calls.
        with contextlib.suppress(OSError):
            fcntl.fcntl(reader, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(reader, fcntl.F_SETOWN, -group_id)
            fcntl.fcntl(reader, fcntl.F_SETFL, os.O_ASYNC)
