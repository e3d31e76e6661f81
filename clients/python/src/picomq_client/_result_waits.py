"""Bounds the requests of one client's calls of `result` without callbacks, so that a slow cluster does not get more work.

Calls that begin together share their first batches. After those, or if one fails, a call takes a long poll of its own. While all polls
are taken, it takes turns with the other calls instead.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from ._concurrency.slots import wait_for_event
from ._concurrency.threads import start_in_thread
from ._errors import PicoError
from ._http.messages import JSON_HEADERS, Request
from ._http.transport import Transport
from ._json import Document, encode_json
from ._paths import queue_path
from ._result_turns import BATCH_JOBS_MAX, GATHER_SECONDS, ReadEnd, ResultTurns

POLLS_MAX = 100
FIRST_BATCHES_IN_FLIGHT_MAX = 64
#: A batch ends with its first job. So a call leaves after this many, or a slow job would be named again whenever another ends.
BATCHES_MAX = 4
#: How long the server holds a batch.
BATCH_WAIT_SECONDS = 1
BATCH_TIMEOUT_SECONDS = 10
#: After a proxy has refused a batch, or has not responded to it, calls skip their first batches for this long.
REFUSAL_PAUSE_SECONDS = 60


@dataclass
class _Wait:
    ref: str
    is_over: threading.Event = field(default_factory=threading.Event)
    #: The job's item in the batch's response, if it has one.
    response: Document | None = None


@dataclass
class _QueueWaits:
    #: The calls of `result` in progress, including those that wait alone.
    call_count: int = 0
    #: The batch that has not been sent yet.
    gathering: list[_Wait] | None = None


class ResultWaits:
    """The waits of one client in one process."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._lock = threading.Lock()
        #: The queues that have calls in progress.
        self._queues: dict[str, _QueueWaits] = {}
        self._paused_until = -math.inf
        self._first_batches_in_flight = 0
        self._poll_count = 0
        self._turns = ResultTurns(self._request_batch)

    @contextlib.contextmanager
    def counting(self, queue: str) -> Iterator[None]:
        """Surrounds a whole call, so that later calls know that they have company."""
        with self._lock:
            waits = self._queues.setdefault(queue, _QueueWaits())
            waits.call_count += 1
        try:
            yield
        finally:
            with self._lock:
                waits.call_count -= 1
                if waits.call_count == 0:
                    del self._queues[queue]

    @contextlib.contextmanager
    def asking(self, queue: str, ref: str, deadline: float, *, poll: ReadEnd, read: ReadEnd) -> Iterator[ReadEnd]:
        """Yields a function that asks about the job once. A call keeps its poll between attempts, which also bounds the retries."""
        has_poll = False

        def ask() -> Document | None:
            nonlocal has_poll
            with self._lock:
                if not has_poll and self._poll_count < POLLS_MAX:
                    has_poll = True
                    self._poll_count += 1
            return poll() if has_poll else self._turns.ask(queue, ref, deadline, read)

        try:
            yield ask
        finally:
            if has_poll:
                with self._lock:
                    self._poll_count -= 1

    def wait_in_first_batches(self, queue: str, ref: str, deadline: float) -> Document | None:
        """Returns the job's end, or None if it is not known yet. Call it within `counting`."""
        for _ in range(BATCHES_MAX):
            time_left = deadline - time.monotonic()
            wait = self._join_batch(queue, ref) if time_left > 0 else None
            if wait is None:
                return None
            wait_for_event(wait.is_over, deadline)
            response = wait.response or {}
            if response.get("status") != "open":
                return response.get("end")
        return None

    def _join_batch(self, queue: str, ref: str) -> _Wait | None:
        """Returns None if there is no other call and a poll is free, so that a lone one loses no time."""
        with self._lock:
            waits = self._queues[queue]
            if (waits.call_count == 1 and self._poll_count < POLLS_MAX) or time.monotonic() < self._paused_until:
                return None
            if waits.gathering is None or len(waits.gathering) == BATCH_JOBS_MAX:
                if self._first_batches_in_flight == FIRST_BATCHES_IN_FLIGHT_MAX:
                    return None
                batch: list[_Wait] = []
                # A thread of its own sends the batch, because each of the calls may time out or be cancelled.
                start_in_thread(lambda: self._gather_and_send(queue, waits, batch))
                waits.gathering = batch
                self._first_batches_in_flight += 1
            wait = _Wait(ref)
            waits.gathering.append(wait)
            return wait

    def _gather_and_send(self, queue: str, waits: _QueueWaits, batch: list[_Wait]) -> None:
        time.sleep(GATHER_SECONDS)
        with self._lock:
            if waits.gathering is batch:
                waits.gathering = None
        # Whatever has failed here, such as a token function's wrong type, fails again in each call, which can raise it.
        with contextlib.suppress(Exception):
            if len(batch) > 1 or self._poll_count == POLLS_MAX:
                self._send(queue, batch)
        with self._lock:
            self._first_batches_in_flight -= 1
        for wait in batch:
            wait.is_over.set()

    def _send(self, queue: str, batch: list[_Wait]) -> None:
        started_at = time.monotonic()
        try:
            responses = self._request_batch(queue, [wait.ref for wait in batch])
        except PicoError as error:
            # A gateway's 404 counts as temporary. A 500 does not, but says nothing about the next batch.
            is_refused = (not error.is_temporary and error.status != 500) or error.status == 404
            has_timed_out = time.monotonic() - started_at >= min(BATCH_TIMEOUT_SECONDS, self._transport.timeout)
            if is_refused or has_timed_out:
                self._paused_until = time.monotonic() + REFUSAL_PAUSE_SECONDS
            return
        for wait, response in zip(batch, responses, strict=True):
            wait.response = response

    def _request_batch(self, queue: str, refs: list[str]) -> list[Document]:
        body = encode_json({"requests": [{"ref": ref} for ref in refs]})
        path = f"{queue_path(queue)}/results"
        request = Request("POST", path, body, JSON_HEADERS, wait=BATCH_WAIT_SECONDS, timeout=BATCH_TIMEOUT_SECONDS, may_arrive_late=True)
        return list(self._transport.attempt(request).document("responses")["responses"])
