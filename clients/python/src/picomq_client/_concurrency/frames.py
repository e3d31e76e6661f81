"""Frees the local variables that an exception keeps alive.

An exception refers to the frames that it has passed, and some of those refer to it. Only the garbage collector frees such a cycle, and it
runs after a number of allocations, whatever their size. So a worker would keep the buffers of dozens of failed or sleeping jobs.
"""

from __future__ import annotations

import asyncio
import dis
import gc
import inspect
import operator
import sys
import traceback
from collections.abc import Iterable, Iterator
from types import FrameType

RESUMABLE_FLAGS = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


def clear_finished_frames(errors: Iterable[BaseException]) -> None:
    """The tracebacks can still be printed afterwards."""
    seen: set[FrameType] = set()
    for error in with_linked_errors(errors):
        for passed_frame, _ in traceback.walk_tb(error.__traceback__):
            # A frame also keeps its callers, which the exception may never have reached.
            frame: FrameType | None = passed_frame
            while frame is not None and frame not in seen and _clear_if_finished(frame):
                seen.add(frame)
                frame = frame.f_back


def clear_callers_after(task: asyncio.Task[object]) -> None:
    """Clears the frames of the current stack once its task is done.

    It is for an exception that several tasks raise. Each keeps a traceback of its own, of which the exception has only one.
    """
    frames = [frame for frame, _ in traceback.walk_stack(sys._getframe(1)) if frame.f_code.co_flags & RESUMABLE_FLAGS]

    def clear(_task: object) -> None:
        for frame in frames:
            _clear_if_finished(frame)

    task.add_done_callback(clear)


def with_linked_errors(errors: Iterable[BaseException]) -> Iterator[BaseException]:
    seen_ids: set[int] = set()
    waiting: list[object] = list(errors)
    while waiting:
        error = waiting.pop()
        if not isinstance(error, BaseException) or id(error) in seen_ids:
            continue
        seen_ids.add(id(error))
        waiting += [error.__cause__, error.__context__]
        if isinstance(members := getattr(error, "exceptions", None), tuple):
            waiting += members
        yield error


def _clear_if_finished(frame: FrameType) -> bool:
    if _could_close_generator(frame):
        return False
    try:
        frame.clear()
    except RuntimeError:
        return False
    if sys.version_info < (3, 13):
        # If an error reporter has read the variables, the frame has a copy of them. Reading that again empties it.
        _ = frame.f_locals
    return True


def _could_close_generator(frame: FrameType) -> bool:
    """Before Python 3.13, clearing the frame of a suspended generator or coroutine closes it, as `traceback.clear_frames` does.

    Such a frame is in a traceback if a task that all jobs share, like a connection's reader, has caught the error and passed it on.
    """
    if sys.version_info >= (3, 13) or not frame.f_code.co_flags & RESUMABLE_FLAGS:
        return False
    if sys.version_info >= (3, 11):
        # The collector tracks the generator instead, until that has finished.
        return not gc.is_tracked(frame)
    # One call reads both, so that another thread cannot resume or suspend the generator in between.
    caller, position = operator.attrgetter("f_back", "f_lasti")(frame)
    # Each instruction has two bytes. A frame is suspended at a `yield`, or just before the instruction of an `await`.
    current, *following = (dis.opname[code] for code in frame.f_code.co_code[position : position + 4 : 2])
    return caller is not None or current == "YIELD_VALUE" or following == ["YIELD_FROM"]
