"""The arguments of `Queue.work`, checked."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass

from .._durations import Seconds, checked_seconds, to_milliseconds
from .callbacks import check_error_listener, check_handler, check_hook
from .job import Job

CONCURRENCY_MAX = 10_000
LEASE_SECONDS_MIN = 1
LEASE_SECONDS_MAX = 12 * 3600

Handler = Callable[[Job], object]
ContextManager = AbstractContextManager[object] | AbstractAsyncContextManager[object]
Hook = Callable[[Job], ContextManager]
ErrorListener = Callable[[BaseException, Job | None], object]


@dataclass(frozen=True)
class WorkOptions:
    handler: Handler
    concurrency: int
    until_empty: bool
    lease_ms: int | None
    sleep_after: float | None
    stop: threading.Event | asyncio.Event | None
    around: Hook | None
    on_error: ErrorListener | None

    @staticmethod
    def checked(
        handler: Handler,
        concurrency: int,
        until_empty: bool,
        lease: Seconds | None,
        sleep_after: Seconds | None,
        stop: threading.Event | asyncio.Event | None,
        around: Hook | None,
        on_error: ErrorListener | None,
    ) -> WorkOptions:
        check_handler("the handler", handler)
        if around is not None:
            check_hook(around)
        if on_error is not None:
            check_error_listener(on_error)
        if type(concurrency) is not int or not 1 <= concurrency <= CONCURRENCY_MAX:
            raise ValueError(f"concurrency is {concurrency!r}; pass an int from 1 to {CONCURRENCY_MAX}")
        if stop is not None and not hasattr(stop, "is_set"):
            raise TypeError(f"stop is {stop!r}; pass a threading.Event")
        lease_ms = None if lease is None else to_milliseconds(checked_seconds("lease", lease, LEASE_SECONDS_MIN, LEASE_SECONDS_MAX))
        sleep_after_seconds = None if sleep_after is None else checked_seconds("sleep_after", sleep_after)
        return WorkOptions(handler, concurrency, until_empty, lease_ms, sleep_after_seconds, stop, around, on_error)
