"""The options of `work`, with their defaults and their checks. `Queue.work` explains them."""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import TypedDict

from .._durations import Seconds, checked_seconds
from .callbacks import check_error_listener, check_handler, check_hook
from .command_defaults import command_defaults
from .job import Job

CONCURRENCY_MAX = 10_000
LEASE_SECONDS_MIN = 1
LEASE_SECONDS_MAX = 12 * 3600
TIMEOUT_SECONDS_MIN = 0.001

Handler = Callable[[Job], object]
ContextManager = AbstractContextManager[object] | AbstractAsyncContextManager[object]
Hook = Callable[[Job], ContextManager]
ErrorListener = Callable[[BaseException, Job | None], object]


class WorkOptions(TypedDict, total=False):
    concurrency: int
    until_empty: bool
    until_idle: bool
    timeout: Seconds | None
    cancel_coroutines: bool
    lease: Seconds | None
    sleep_after: Seconds | None
    around: Hook | None
    on_error: ErrorListener | None
    stop: threading.Event | asyncio.Event | None
    handle_signals: bool


class WorkSettings:
    def __init__(self, handlers: Mapping[str, Handler], options: WorkOptions, fair: bool) -> None:
        """Raises `TypeError` or `ValueError`."""
        _check_handlers(handlers)
        if "fair" in options:
            raise TypeError("fair divides a worker between several queues; pass it to Client.work")
        for name in options:
            if name not in WorkOptions.__annotations__:
                raise TypeError(f"work has no option {name!r}; its options are {', '.join(WorkOptions.__annotations__)}")

        #: By the names of their queues, in order of priority unless the worker is fair.
        self.handlers = dict(handlers)
        self.fair = fair
        self.concurrency = options.get("concurrency", 1)
        #: The most jobs that the worker has at a time.
        self.slot_count = self.concurrency
        self.until_empty = options.get("until_empty", False)
        self.until_idle = options.get("until_idle", False)
        self.stops_by_itself = self.until_empty or self.until_idle
        self.timeout = _optional_seconds("timeout", options.get("timeout"), TIMEOUT_SECONDS_MIN)
        self.cancel_coroutines = options.get("cancel_coroutines", False)
        self.lease = _optional_seconds("lease", options.get("lease"), LEASE_SECONDS_MIN, LEASE_SECONDS_MAX)
        self.sleep_after = _optional_seconds("sleep_after", options.get("sleep_after"))
        self.around = options.get("around", command_defaults.around)
        self.on_error = options.get("on_error")
        self.stop = options.get("stop")
        self.handle_signals = options.get("handle_signals", True)

        if type(self.concurrency) is not int or not 1 <= self.concurrency <= CONCURRENCY_MAX:
            raise ValueError(f"concurrency is {self.concurrency!r}; pass an int from 1 to {CONCURRENCY_MAX}")
        if type(fair) is not bool:
            raise TypeError(f"fair is {fair!r}; pass True or False")
        if self.around is not None:
            check_hook(self.around)
        if self.on_error is not None:
            check_error_listener(self.on_error)
        if self.stop is not None and not hasattr(self.stop, "is_set"):
            raise TypeError(f"stop is {self.stop!r}; pass a threading.Event")


def _check_handlers(handlers: Mapping[str, Handler]) -> None:
    remedy = 'pass the name of each queue with its handler, as in {"urgent": handler, "bulk": handler}'
    if not isinstance(handlers, Mapping) or not all(isinstance(name, str) for name in handlers):
        raise TypeError(f"handlers is {handlers!r}; {remedy}")
    if not handlers:
        raise ValueError(f"handlers is empty; {remedy}")
    for name, handler in handlers.items():
        check_handler("the handler" if len(handlers) == 1 else f"the handler of {name!r}", handler)


def _optional_seconds(name: str, duration: Seconds | None, lowest: float = 0, highest: float = math.inf) -> float | None:
    return None if duration is None else checked_seconds(name, duration, lowest, highest)
