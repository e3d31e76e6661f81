"""Runs a command's worker in this process, or in several.

Each of those runs the whole command line again. A fork would start sooner, but would share the database connections and the locks that
the application has made while it was imported.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from collections.abc import Callable

from .._worker.signals import keep_handlers_installed
from .._worker.supervisor_link import SupervisorLink, open_link
from .supervisor import Supervisor
from .worker_process import SUPERVISOR_VARIABLE

REPORT_SECONDS = 0.25


def is_supervisor(count: int | None) -> bool:
    """Whether `run_in_processes` will leave the work to other processes."""
    return count is not None and SUPERVISOR_VARIABLE not in os.environ


def run_in_processes(count: int | None, work: Callable[[], object]) -> int:
    """Calls `work` in each of `count` processes, or here if that is None. Returns the exit code."""
    if count is None:
        work()
        return 0
    if is_supervisor(count):
        return Supervisor([sys.executable, *sys.orig_argv[1:]], count).run()
    # The variable is removed, so that a command that a handler runs does not take itself for a worker process.
    supervisor_id, pipe = map(int, os.environ.pop(SUPERVISOR_VARIABLE).split())
    _work_for(supervisor_id, open_link(pipe), work)
    return 0


def _work_for(supervisor_id: int, link: SupervisorLink, work: Callable[[], object]) -> None:
    link.report()
    keep_handlers_installed()
    threading.Thread(target=_report_while_alive, args=(supervisor_id, link), name="picomq-supervisor-link", daemon=True).start()
    try:
        work()
    except BaseException as error:
        is_clean_exit = isinstance(error, SystemExit) and not error.code
        link.note_end("done" if is_clean_exit else "failed")
        raise
    link.note_end("done")


def _report_while_alive(supervisor_id: int, link: SupervisorLink) -> None:
    while os.getppid() == supervisor_id:
        link.report()
        time.sleep(REPORT_SECONDS)
    # On Linux, the kernel has done this already.
    os.killpg(0, signal.SIGKILL)
