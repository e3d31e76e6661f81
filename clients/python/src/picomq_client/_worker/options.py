"""The arguments of `Queue.work`, checked."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable
from dataclasses import dataclass

from .._durations import Seconds, checked_seconds, to_milliseconds
from .job import Job

CONCURRENCY_MAX = 10_000
LEASE_SECONDS_MIN = 1
LEASE_SECONDS_MAX = 12 * 3600


@dataclass(frozen=True)
class WorkOptions:
    handler: Callable[[Job], object]
    concurrency: int
    until_empty: bool
    lease_ms: int | None
    sleep_after: float | None
    stop: threading.Event | asyncio.Event | None

    @staticmethod
    def checked(
        handler: Callable[[Job], object],
        concurrency: int,
        until_empty: bool,
        lease: Seconds | None,
        sleep_after: Seconds | None,
        stop: threading.Event | asyncio.Event | None,
    ) -> WorkOptions:
        _check_handler(handler)
        if type(concurrency) is not int or not 1 <= concurrency <= CONCURRENCY_MAX:
            raise ValueError(f"concurrency is {concurrency!r}; pass an int from 1 to {CONCURRENCY_MAX}")
        if stop is not None and not hasattr(stop, "is_set"):
            raise TypeError(f"stop is {stop!r}; pass a threading.Event")
        lease_ms = None if lease is None else to_milliseconds(checked_seconds("lease", lease, LEASE_SECONDS_MIN, LEASE_SECONDS_MAX))
        sleep_after_seconds = None if sleep_after is None else checked_seconds("sleep_after", sleep_after)
        return WorkOptions(handler, concurrency, until_empty, lease_ms, sleep_after_seconds, stop)


def _check_handler(handler: Callable[[Job], object]) -> None:
    """A handler that cannot run would otherwise turn the whole queue into dead letters."""
    if not callable(handler):
        raise TypeError(f"the handler is {handler!r}; pass a function that takes a job")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("the handler is a generator, which nothing would run; replace yield with job.report")
    try:
        signature = inspect.signature(handler, follow_wrapped=False)
    except ValueError:
        # Some built-in functions do not describe their parameters.
        return
    try:
        signature.bind(None)
    except TypeError as error:
        raise TypeError(f"the handler cannot be called with a job as its only argument: {error}") from None
