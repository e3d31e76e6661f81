"""A default executor for an event loop, which shows whose calls it is running.

Cancelling a task does not end its call in `asyncio.to_thread`. A few dozen such calls that hang would take all of the pool's threads.
"""

from __future__ import annotations

import contextvars
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar

T = TypeVar("T")

#: If it is set, it has the calls that were submitted in its context, until they end.
unfinished_calls: contextvars.ContextVar[set[Future[Any]] | None] = contextvars.ContextVar("picomq_pool_calls", default=None)


class WatchedPool(ThreadPoolExecutor):
    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        future = super().submit(function, *args, **kwargs)
        if (calls := unfinished_calls.get()) is not None:
            calls.add(future)
            future.add_done_callback(calls.discard)
        return future
