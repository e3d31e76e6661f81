"""Stops every worker of the process at SIGTERM or Ctrl-C.

Only the main thread may set signal handlers. So its workers install them, and the workers of other threads stop with those.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

from .._concurrency.per_process import PerProcess
from .supervisor_link import current_link

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class _Listeners:
    def __init__(self) -> None:
        self.stops: list[Callable[[], None]] = []
        self.main_thread_count = 0


_listeners = PerProcess(_Listeners)
#: The handlers in whose place ours is installed.
_replaced: dict[signal.Signals, Any] = {}
_forking = threading.local()


@contextlib.contextmanager
def stopping_on_signals(stop: Callable[[], None], is_enabled: bool) -> Iterator[None]:
    """Calls `stop` at the first signal during the block. It must take no lock, because the main thread may hold any at that moment."""
    if not is_enabled:
        yield
        return
    listeners = _listeners.get()
    is_main_thread = threading.current_thread() is threading.main_thread()
    listeners.stops.append(stop)
    if (link := current_link()) is not None and link.has_had_stop_signal:
        stop()
    if is_main_thread:
        listeners.main_thread_count += 1
        _install()
    try:
        yield
    finally:
        listeners.stops.remove(stop)
        if is_main_thread:
            listeners.main_thread_count -= 1
            if listeners.main_thread_count == 0:
                _restore()


def keep_handlers_installed() -> None:
    """For a supervised process, whose workers may all be on other threads. Call it on the main thread."""
    _listeners.get().main_thread_count += 1
    _install()


def is_request_to_exit(error: BaseException) -> bool:
    """Whether a signal has raised this in the middle of a job's handler. The handler's own `sys.exit`, as in `argparse`, is a failure."""
    if not isinstance(error, SystemExit) and not _is_failure_of_test(error):
        return isinstance(error, KeyboardInterrupt)
    signal_handlers = {getattr(_function_of(signal.getsignal(number)), "__code__", None) for number in signal.valid_signals()}
    return any(frame.f_code in signal_handlers for frame, _ in traceback.walk_tb(error.__traceback__))


def _is_failure_of_test(error: BaseException) -> bool:
    """pytest-timeout raises this from a signal. Any other exception from a signal may be a program's own timeout for one job."""
    pytest = sys.modules.get("pytest")
    return pytest is not None and isinstance(error, pytest.fail.Exception)


def _function_of(handler: object) -> object:
    """Looks inside a `functools.partial`."""
    return getattr(handler, "func", handler)


def _is_default(handler: object) -> bool:
    """A handler of the program's own stays in place. That of `asyncio.run` would cancel the running jobs with all other tasks."""
    is_of_asyncio = getattr(_function_of(handler), "__module__", None) == "asyncio.runners"
    return handler in (signal.SIG_DFL, signal.default_int_handler) or is_of_asyncio


def _install() -> None:
    for number in STOP_SIGNALS:
        handler = signal.getsignal(number)
        if _is_default(handler):
            _replaced[number] = handler
            signal.signal(number, _on_signal)


def _restore() -> None:
    for number in STOP_SIGNALS:
        if signal.getsignal(number) is _on_signal:
            signal.signal(number, _replaced[number])


def _on_signal(number: int, _frame: FrameType | None) -> None:
    stops = list(_listeners.get().stops)
    for stop in stops:
        stop()
    link = current_link()
    if link is None:
        # A second signal has its usual effect.
        _restore()
    elif stops or link.has_had_stop_signal:
        # systemd signals all processes of a service, and the supervisor passes its own signal on. That is not a second request.
        link.has_had_stop_signal = True
    else:
        # No worker is running, so there are no jobs to wait for.
        _restore()
        signal.raise_signal(number)


def _block_before_fork() -> None:
    """A child that a handler forks has no worker, and must not miss the SIGTERM with which `multiprocessing` ends it.

    Python discards a signal that its own handler has caught just after a fork. So the signals wait until the defaults are back.
    """
    handled = [number for number in STOP_SIGNALS if signal.getsignal(number) is _on_signal]
    _forking.blocked = set(handled) - set(signal.pthread_sigmask(signal.SIG_BLOCK, handled))


def _unblock_after_fork() -> None:
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _forking.blocked)


def _restore_in_child() -> None:
    _restore()
    _unblock_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_before_fork, after_in_parent=_unblock_after_fork, after_in_child=_restore_in_child)
