"""Shortens the timeout of a request that is harmless if it arrives late: a read, or a write with a producer's sequence.

A frozen node never responds, and the retry can reach another. A late delete, change of settings or redrive could undo later work, so those
wait in full.

The cause may also be a slow link or a slow store. So the second attempt gets twice the time, and the third the full timeout. A producer
keeps the longer timeout for as long as its batches need it. If `retry_for` leaves no room for a third attempt,
the second gets the full timeout.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass

from .connections import ConnectionFailure
from .messages import Request
from .urls import without_query

#: A node holds a request for up to 10 s while its stream moves or fails over.
RESPONSE_SECONDS = 12.0
UPLOAD_BYTES_PER_SECOND = 256 * 1024
SHORT_ATTEMPTS = 2
#: With less time for retries, none may be left after a second short attempt.
THIRD_ATTEMPT_SECONDS = 30
#: A request that comes this long after the last slow one is no retry of it.
REMEMBER_SECONDS = 60
REMEMBERED_MAX = 10_000


@dataclass(frozen=True)
class _SlowRequest:
    timeout_count: int
    noted_at: float


class ShortTimeouts:
    def __init__(self, retry_for: float) -> None:
        self._short_attempts = SHORT_ATTEMPTS if retry_for >= THIRD_ATTEMPT_SECONDS else 1
        self._slow_requests: dict[str, _SlowRequest] = {}

    @contextlib.contextmanager
    def attempt(self, request: Request, url: str) -> Iterator[float]:
        """Yields the seconds that the block may wait beyond the request's own wait, or infinity for the full timeout."""
        key = _key_of(request, url)
        if key is None:
            yield math.inf
            return
        started_at = time.monotonic()
        known = self._slow_requests.get(key)
        timeout_count = known.timeout_count if known is not None and started_at - known.noted_at < REMEMBER_SECONDS else 0
        first_timeout = RESPONSE_SECONDS + len(request.body or b"") / UPLOAD_BYTES_PER_SECOND
        try:
            yield first_timeout * 2**timeout_count if timeout_count < self._short_attempts else math.inf
        except ConnectionFailure as failure:
            if isinstance(failure.root, TimeoutError):
                self._remember(key, timeout_count + 1)
            raise
        if time.monotonic() - started_at < request.wait + first_timeout:
            self._slow_requests.pop(key, None)
        else:
            self._remember(key, timeout_count)

    def _remember(self, key: str, timeout_count: int) -> None:
        if len(self._slow_requests) >= REMEMBERED_MAX:
            self._slow_requests.clear()
        self._slow_requests[key] = _SlowRequest(timeout_count, time.monotonic())


def _key_of(request: Request, url: str) -> str | None:
    """Returns what the attempts of one request have in common, or None if the request gets no short timeout.

    It includes the URL, because a quick redirect says nothing about its target. That URL's query may change with each retry.
    """
    if request.keeps_timeout or not request.is_harmless_if_late:
        return None
    return f"{without_query(url)} {request.headers.get('pico-producer-id', request.path)}"
