"""Awaits an async handler in its task, so that `gather(..., return_exceptions=True)` cannot pass a halt off as a failed branch."""

from __future__ import annotations

import asyncio
import contextvars
import types
import weakref
from collections.abc import Awaitable, Callable, Generator
from typing import Any

from ..._concurrency.variables import set_variable
from ..._errors import Halted, LeaseLost, Snooze

#: The reference is weak, because the task owns its context.
_handler_task: contextvars.ContextVar[Callable[[], object]] = contextvars.ContextVar("picomq_handler_task", default=lambda: None)


def is_handler_task(caller: object) -> bool:
    return caller is _handler_task.get()()


@types.coroutine
def awaiting_handler(handler: Awaitable[object]) -> Generator[Any, Any, object]:
    """It is like `await handler`. But if the handler awaits a list with a halt in it, that `await` raises the halt."""
    get_task: Callable[[], object] = weakref.ref(asyncio.current_task())
    set_variable(_handler_task, get_task)
    coroutine: Any = handler if isinstance(handler, types.GeneratorType) else handler.__await__()
    error: BaseException | None = None
    while True:
        try:
            future = coroutine.send(None) if error is None else coroutine.throw(error)
        except StopIteration as end:
            return end.value
        finally:
            # The error's traceback has this frame.
            error = None
        try:
            yield future
        except BaseException as thrown:
            error = thrown
        else:
            error = _halt_among_results(future)
        del future


def _halt_among_results(future: object) -> BaseException | None:
    """The task resumes its coroutine without an error only if the future has a result."""
    results = future.result() if isinstance(future, asyncio.Future) else None
    return next((each for each in results if isinstance(each, Snooze | LeaseLost | Halted)), None) if type(results) is list else None
