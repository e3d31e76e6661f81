"""A worker's requests to its queue, and for how long it retries them. The scenarios in `test/e2e/worker-rules` check these rules."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request
from .._http.transport import Transport
from .._json import Document, encode_json
from .._paths import queue_path
from .outages import Outages

T = TypeVar("T")

#: Well below the default lease, so that one retry can still extend it.
RESPONSE_SECONDS_MAX = 10
SLOW_UPLOAD_BYTES_PER_SECOND = 20_000
#: A worker that is stopping retries its last requests this long. The leases then expire, and the jobs are delivered again.
STOP_RETRY_SECONDS = 10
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


class Routes:
    """Each request makes one attempt, unless it is passed to `repeat`."""

    def __init__(self, transport: Transport, queue: str, on_outage: Callable[[PicoError], None]) -> None:
        self.transport = transport
        self.queue = queue
        #: The monotonic time at which the worker began to stop, or None.
        self.stopped_at: float | None = None
        self._path = queue_path(queue)
        self._has_connected = False
        self._outages = Outages(on_outage, quiet_seconds=0)
        # Creating the streams of output and steps needs the database, so those can fail while receives succeed.
        self._storing_outages = Outages(on_outage, STORING_QUIET_SECONDS)

    def repeat(self, attempt: Callable[[], T], is_wanted: Callable[[], bool] = lambda: True) -> T:
        """Retries through any outage, for as long as the request is wanted. During a stop, it raises the last error after a while."""
        return self._repeat(attempt, lambda error: self._is_outage(error) and is_wanted(), self._outages)

    def repeat_unless_rejected(self, attempt: Callable[[], T], is_wanted: Callable[[PicoError], bool]) -> T:
        """Like `repeat`, for a request that stores a handler's work. It also outlasts a token that is not accepted for a while."""
        return self._repeat(attempt, lambda error: not is_rejection(error) and is_wanted(error), self._storing_outages)

    def _is_outage(self, error: PicoError) -> bool:
        if error.is_temporary or error.code == "internal":
            return True
        # Before the first response, any other error means a wrong address. Later it comes from a gateway or a certificate, and may pass.
        return self._has_connected and not is_rejection(error) and error.code != "unauthenticated"

    def _repeat(self, attempt: Callable[[], T], may_pass: Callable[[PicoError], bool], outages: Outages) -> T:
        def should_retry(error: PicoError, elapsed: float, _: float) -> bool:
            is_out_of_time = self.stopped_at is not None and min(elapsed, time.monotonic() - self.stopped_at) > STOP_RETRY_SECONDS
            if not may_pass(error) or is_out_of_time:
                return False
            outages.note_failure(error, elapsed)
            return True

        result = self.transport.repeat(attempt, should_retry)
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

    def receive(self, request: Document) -> Document:
        """If the response is lost, its jobs are delivered again when their leases expire."""
        return self._post("/receive", encode_json(request), "messages", wait=request["waitMs"] / 1000)

    def settle(self, request: Document) -> Document:
        return self._post("/settle", encode_json(request), "stale")

    def is_empty(self) -> bool:
        status = self.transport.attempt(Request("GET", self._path)).document("ready", "leased", "delayed")
        return bool(status["ready"] + status["leased"] + status["delayed"] == 0)

    def write_output(self, ref: str, body: bytes, is_start: bool) -> str:
        """Returns `running`, `stale`, or `finished` if the job has a result."""
        return str(self._post(f"/messages/{ref}/output{'?started=true' if is_start else ''}", body, "status")["status"])

    def exchange_steps(self, ref: str, body: bytes) -> Document:
        return self._post(f"/messages/{ref}/steps", body, "status")

    def _post(self, route: str, body: bytes, required: str, wait: float = 0) -> Document:
        timeout = RESPONSE_SECONDS_MAX + len(body) / SLOW_UPLOAD_BYTES_PER_SECOND
        document = self.transport.attempt(Request("POST", self._path + route, body, JSON_HEADERS, wait, timeout)).document(required)
        self._has_connected = True
        return document
