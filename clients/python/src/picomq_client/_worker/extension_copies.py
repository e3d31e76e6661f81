"""Sends copies of an extension that has had no response.

A frozen node never responds, and a short lease would expire before the request times out. Behind a load balancer, a copy can reach another
node. The server may only be slow, so the first request stays open with its full timeout, and the first successful response counts.
"""

from __future__ import annotations

import contextlib
import queue
import time
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from .._concurrency.loops import Ending
from .._concurrency.scope import Scope, entered
from .._concurrency.threads import start_in_thread

T = TypeVar("T")

#: From this length on, a lease outlasts the request's timeout and its retry.
LONG_LEASE_SECONDS = 30
#: The share of the lease between two requests. The first is sent after a quarter too, so a third copy would be too late.
COPY_SHARE = 1 / 4
COPIES_MAX = 2


def send_with_copies(lease_seconds: float, send: Callable[[], T]) -> tuple[T, float]:
    """Returns the response, and the monotonic time at which its request was sent.

    It raises if the first request fails. The failures of copies are ignored. In the end, it aborts the requests that are still open.
    """

    def send_timed() -> tuple[T, float]:
        sent_at = time.monotonic()
        return send(), sent_at

    if lease_seconds >= LONG_LEASE_SECONDS:
        return send_timed()

    scopes: list[Scope] = []
    endings: queue.SimpleQueue[Ending[tuple[T, float]]] = queue.SimpleQueue()

    def send_within(scope: Scope) -> None:
        with entered(scope):
            ending = Ending.of(send_timed)
        if ending.error is None or scope is scopes[0]:
            endings.put(ending)

    def start_request() -> None:
        scope = Scope()
        scopes.append(scope)
        start_in_thread(partial(send_within, scope))

    try:
        start_request()
        for _ in range(COPIES_MAX):
            with contextlib.suppress(queue.Empty):
                return endings.get(timeout=COPY_SHARE * lease_seconds).unwrap()
            start_request()
        return endings.get().unwrap()
    finally:
        for scope in scopes:
            scope.cancel()
