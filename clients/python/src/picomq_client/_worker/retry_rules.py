"""For how long a worker retries its requests. The scenarios in `test/e2e/worker-rules` check these rules."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import TypeVar

from .._errors import PicoError
from .._http.transport import Transport
from .outages import Outages
from .shared_retries import RetriedWrite, SharedRetries

T = TypeVar("T")

#: A worker that is stopping retries its last requests this long. The leases then expire, and the jobs are delivered again.
STOP_RETRY_SECONDS = 60
#: A job's reports, its result and its outcome are sent one after another, and would each wait that long. So this limit applies to a request
#: that first fails after another has been given up.
LATE_RETRY_SECONDS = 10
#: A failure to store output or steps is reported only after this long.
STORING_QUIET_SECONDS = 2
#: No retry changes these.
REJECTION_CODES = (
    "bad_request",
    "schema_violation",
    "permission_denied",
    "not_found",
    "gone",
    "conflict",
    "closed",
    "method_not_allowed",
    "payload_too_large",
)


def is_rejection(error: BaseException) -> bool:
    return isinstance(error, PicoError) and error.code in REJECTION_CODES and not error.is_temporary


class RetryRules:
    def __init__(self, transport: Transport, on_outage: Callable[[PicoError], None]) -> None:
        self._transport = transport
        #: The monotonic time at which the worker began to stop, or None.
        self.stopped_at: float | None = None
        self._first_given_up_at = math.inf
        self._has_connected = False
        self._outages = Outages(on_outage, quiet_seconds=0)
        # Creating the streams of output and steps needs the database, so those can fail while receives succeed.
        self._storing_outages = Outages(on_outage, STORING_QUIET_SECONDS)
        self._shared = SharedRetries()

    def note_response(self) -> None:
        self._has_connected = True

    def repeat(self, attempt: Callable[[], T], is_wanted: Callable[[], bool] = lambda: True) -> T:
        """Retries through any outage, for as long as the request is wanted. During a stop, it raises the last error after a while."""
        return self._repeat(attempt, lambda error: self._is_outage(error) and is_wanted(), self._outages)

    def repeat_extension(self, attempt: Callable[[], None]) -> None:
        """Like `repeat`, but during a stop it gives up early, so that it does not shorten the retries of later outcomes."""
        started_at = time.monotonic()
        self.repeat(attempt, lambda: self.stopped_at is None or time.monotonic() - started_at < LATE_RETRY_SECONDS)

    def repeat_unless_rejected(self, queue: str, attempt: Callable[[], T], is_wanted: Callable[[], bool]) -> T:
        """Like `repeat`, for a request that stores a handler's work. It also outlasts a token that is not accepted for a while.

        Such requests share their retries; see `shared_retries.py`.
        """
        write: RetriedWrite | None = None

        def may_wait(since: float) -> bool:
            return is_wanted() and not self._is_out_of_time(time.monotonic() - since)

        def attempt_in_turn() -> T:
            failed = write
            if failed is not None and not self._shared.wait_for_turn(failed, lambda: may_wait(failed.first_failure_at)):
                raise failed.last_error
            return attempt()

        def may_pass(error: PicoError) -> bool:
            nonlocal write
            if is_rejection(error) or not is_wanted():
                return False
            write = write or RetriedWrite(queue, error)
            self._shared.note_failure(write, error)
            return True

        try:
            return self._repeat(attempt_in_turn, may_pass, self._storing_outages)
        finally:
            if write is not None:
                self._shared.remove(write)

    def _is_out_of_time(self, failing_seconds: float) -> bool:
        if self.stopped_at is None:
            return False
        now = time.monotonic()
        is_late = now - failing_seconds >= self._first_given_up_at
        limit = min(LATE_RETRY_SECONDS, STOP_RETRY_SECONDS) if is_late else STOP_RETRY_SECONDS
        if min(failing_seconds, now - self.stopped_at) <= limit:
            return False
        self._first_given_up_at = min(self._first_given_up_at, now)
        return True

    def _is_outage(self, error: PicoError) -> bool:
        if error.is_temporary or error.code == "internal":
            return True
        # Before the first response, any other error means a wrong address. Later it comes from a gateway or a certificate, and may pass.
        return self._has_connected and not is_rejection(error) and error.code != "unauthenticated"

    def _repeat(self, attempt: Callable[[], T], may_pass: Callable[[PicoError], bool], outages: Outages) -> T:
        def should_retry(error: PicoError, elapsed: float, _: float) -> bool:
            if not may_pass(error) or self._is_out_of_time(elapsed):
                return False
            outages.note_failure(error, elapsed)
            return True

        result = self._transport.repeat(attempt, should_retry)
        outages.note_success()
        return result

    def repeat_until_stop(self, attempt: Callable[[], T]) -> T | None:
        """Like `repeat`, for a request that a stop makes pointless. Returns None if it fails during one."""
        try:
            return self.repeat(attempt, lambda: self.stopped_at is None)
        except PicoError:
            if self.stopped_at is None:
                raise
            return None
