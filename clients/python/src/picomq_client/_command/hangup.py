"""What SIGHUP means to a worker command. It never cuts a job off.

On a terminal it is a stop, because the terminal has probably closed. Elsewhere it is a restart, which loads new code, as in Celery and
gunicorn. A SIGHUP that is ignored, as under `nohup`, or that the application handles itself, is left alone.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator

from .._http.nodes.known_lists import lists_as_environment
from .._log import log
from .._worker import supervisor_link
from .._worker.command_defaults import command_defaults
from .._worker.signals import has_workers, is_restarting, is_stopping, stop_for_restart
from .._worker.terminal import discard_output_if_terminal_is_closed, has_controlling_terminal

CHECK_SECONDS = 0.1


def own_command_line() -> list[str]:
    return [sys.executable, *sys.orig_argv[1:]]


def linked_directory() -> str | None:
    """Returns the shell's path of the working directory, if that has a symbolic link. A deploy may point the link to new code."""
    path = os.environ.get("PWD", "")
    with contextlib.suppress(OSError):
        if os.path.isabs(path) and path != os.getcwd() and os.path.samefile(path, os.curdir):
            return path
    return None


def on_hangup(*, stop: Callable[[], None], restart: Callable[[], None]) -> None:
    """Calls one of the two at each SIGHUP, from the signal's handler."""
    if sys.platform == "win32" or signal.getsignal(signal.SIGHUP) != signal.SIG_DFL:
        return
    # Once the terminal has closed, it is too late to ask.
    respond = stop if has_controlling_terminal() else restart

    def handle(*_: object) -> None:
        discard_output_if_terminal_is_closed()
        respond()

    def restore_in_child() -> None:
        if signal.getsignal(signal.SIGHUP) is handle:
            signal.signal(signal.SIGHUP, signal.SIG_DFL)

    signal.signal(signal.SIGHUP, handle)
    os.register_at_fork(after_in_child=restore_in_child)
    # `_Restart` has blocked it, if this process is the result of one.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])


def stop_workers() -> None:
    """A terminal that closes causes several signals, of which none may count as a second request to stop."""
    # Unlike SIG_IGN, this is not passed on to the programs that the running jobs start.
    signal.signal(signal.SIGHUP, lambda *_: discard_output_if_terminal_is_closed())
    if not is_stopping():
        signal.raise_signal(signal.SIGTERM)


@contextlib.contextmanager
def restarting_at_hangup() -> Iterator[None]:
    """For a command without a supervisor. If the block ends with an error, so does the command."""
    restart = _Restart()
    on_hangup(stop=stop_workers, restart=restart.request)
    try:
        yield
    except BaseException as error:
        restart.has_failed = not isinstance(error, SystemExit) or bool(error.code)
        raise


class _Restart:
    """Runs the command line again in this process, whose id a service manager knows."""

    def __init__(self) -> None:
        self.has_failed = False
        self._process_id = os.getpid()
        # The application may change both.
        self._directory = linked_directory() or os.getcwd()
        self._environment = dict(os.environ)
        self._is_requested = False
        self._has_begun = False
        #: Whichever thread takes it runs the exit handlers, among which is `_run`. The main thread cannot exit meanwhile.
        self._exit_lock = threading.RLock()

    def request(self) -> None:
        stop_for_restart()
        if self._is_requested or not is_restarting():
            return
        self._is_requested = True
        # Exit handlers run once the workers of other threads have ended too.
        atexit.register(self._run)
        threading.Thread(target=self._run_unless_program_exits, name="picomq-restart", daemon=True).start()

    def _run_unless_program_exits(self) -> None:
        """The program may be serving requests, or waiting for an event that only SIGTERM sets."""
        while has_workers():
            time.sleep(CHECK_SECONDS)
        time.sleep(supervisor_link.EXIT_SECONDS_MAX)
        with self._exit_lock:
            if self._is_due():
                text = "the program has not ended %g s after its workers, so it is cut off; with --processes 1, it gets SIGTERM first"
                log.warning(text, supervisor_link.EXIT_SECONDS_MAX)
                self._execute()

    def _is_due(self) -> bool:
        return not self.has_failed and not self._has_begun and is_restarting()

    def _run(self) -> None:
        if os.getpid() != self._process_id:
            return
        with self._exit_lock:
            if self._is_due():
                self._execute()

    def _execute(self) -> None:
        self._has_begun = True
        command_defaults.announce("restarting")
        # Tracers and error trackers send what they have left in their exit handlers.
        atexit._run_exitfuncs()
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                stream.flush()
        if not is_restarting():
            return
        # Another SIGHUP would end the new program before it has its handler.
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
        try:
            os.chdir(self._directory)
            os.execve(sys.executable, own_command_line(), {**self._environment, **lists_as_environment()})
        except OSError as error:
            os.write(2, f"the worker cannot be restarted: {error}\n".encode())
            os._exit(1)
