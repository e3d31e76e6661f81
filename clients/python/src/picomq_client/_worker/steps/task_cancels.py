"""Notices the cancel of a task at the moment at which it is requested.

The task's own `CancelledError` comes too late for a step. Code that cancels a task need not await it, and a step's function may take long
to clean up, or swallow the error. By then the handler has gone on.

asyncio has no hook for this, so the task's `cancel` is wrapped. The alternative, a task of its own for each function, would cut the
function off from its caller's cancel scopes and from state that is kept per task, such as a database session.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import weakref
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

from ..._concurrency.variables import set_variable

#: The functions that cancel a task when its time is up, by package. `wait_for` does so itself only before Python 3.12.
TIMEOUT_FUNCTIONS = {"asyncio": ("_on_timeout", "wait_for"), "anyio": ("_timeout",), "async_timeout": ("_on_timeout",)}
#: A cancel takes one or two rounds of the event loop to pass each task group or `wait_for` on its way to a step.
LOOP_ROUNDS = 8

#: Tells the handler's task, and those that it creates, whether a timeout has cancelled the handler's task and has yet to raise its error.
_is_handler_timing_out: contextvars.ContextVar[Callable[[], bool]] = contextvars.ContextVar("picomq_timing_out", default=lambda: False)


@contextlib.contextmanager
def watching(task: object, on_cancel: Callable[[bool], None]) -> Iterator[None]:
    """Calls `on_cancel(is_timeout)` at each cancel of the task within the block, in the context of the code that cancels."""
    if not isinstance(task, asyncio.Task):
        yield
        return
    original = task.cancel
    # Nested steps watch the same task.
    was_wrapped = getattr(original, "__self__", None) is not task
    is_watching = True

    def cancel(*args: Any, **kwargs: Any) -> bool:
        # A timer may have kept this function beyond the block.
        if is_watching:
            on_cancel(_is_timeout(sys._getframe(1)))
        return original(*args, **kwargs)

    task.cancel = cancel  # type: ignore[method-assign]
    try:
        yield
    finally:
        is_watching = False
        if was_wrapped:
            task.cancel = original  # type: ignore[method-assign]
        else:
            del task.cancel


def watching_handler(task: object) -> contextlib.AbstractContextManager[None]:
    """A task group or a `finally` block passes a timeout on to its steps only later, when the stack no longer shows that timeout."""
    has_timed_out = False

    def on_cancel(is_timeout: bool) -> None:
        nonlocal has_timed_out
        # AnyIO repeats the cancel of a timeout until its scope is left.
        has_timed_out = is_timeout or (has_timed_out and not is_withdrawn(task))

    if not hasattr(task, "cancelling"):
        return contextlib.nullcontext()
    # The task owns its context. Without a cycle between them, the job's body is freed immediately.
    get_task = weakref.ref(task)
    set_variable(_is_handler_timing_out, lambda: has_timed_out and not is_withdrawn(get_task()))
    return watching(task, on_cancel)


def is_withdrawn(task: object) -> bool:
    """Whether a cancel scope has ended every cancel of the task. Python 3.10 cannot tell."""
    count_cancels = getattr(task, "cancelling", None)
    return count_cancels is not None and count_cancels() == 0


def is_pending(task: object) -> bool:
    """Whether the task has a cancel that no scope has ended. Python 3.10 cannot tell."""
    count_cancels = getattr(task, "cancelling", None)
    return count_cancels is not None and count_cancels() > 0


async def let_cancels_arrive() -> None:
    for _ in range(LOOP_ROUNDS):
        await asyncio.sleep(0)


def _is_timeout(frame: FrameType | None) -> bool:
    """A cancel carries no reason, so only its callers show a timeout. The search ends at the first caller outside the known packages."""
    # The caller is passing on the cancel of its own task, as `wait_for` also does.
    if isinstance(sys.exc_info()[1], asyncio.CancelledError):
        return _is_handler_timing_out.get()()
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        functions = () if module == __name__ else TIMEOUT_FUNCTIONS.get(module.partition(".")[0])
        if functions is None:
            return False
        if frame.f_code.co_name in functions:
            return True
        frame = frame.f_back
    return False
