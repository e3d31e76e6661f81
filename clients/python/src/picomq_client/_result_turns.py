"""Asks about any number of waiting jobs in turn, at a bounded rate.

A request keeps its slot for a minimum time, unless its jobs have ended. So waiting is paced, but a backlog of results is read at full
speed.
"""

from __future__ import annotations

import copy
import itertools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ._concurrency.scope import pause
from ._concurrency.slots import Slots, wait_for_event
from ._concurrency.threads import start_in_thread
from ._errors import PicoError
from ._json import Document

BATCH_JOBS_MAX = 100
#: Batches ask about at most 1,000 waiting jobs a second.
BATCH_SLOTS = 10
BATCH_SLOT_SECONDS = 1
#: Single reads ask about at most 200.
READ_SLOTS = 10
READ_SLOT_SECONDS = 0.05
#: Calls that begin together are on different threads, so a batch stays open this long for them.
GATHER_SECONDS = 0.002
#: A request that starts just before the deadline of `result` still gets this long for its response.
LAST_RESPONSE_SECONDS = 2

#: Makes one attempt, and returns the job's end, or None if it has not ended.
ReadEnd = Callable[[], "Document | None"]


@dataclass(eq=False)
class _Turn:
    queue: str
    ref: str
    is_over: threading.Event = field(default_factory=threading.Event)
    #: The job's item in the batch's response, if it has one.
    response: Document = field(default_factory=dict)
    outage: PicoError | None = None


class ResultTurns:
    def __init__(self, send_batch: Callable[[str, list[str]], list[Document]]) -> None:
        self._send_batch = send_batch
        self._lock = threading.Lock()
        #: A set in the order of arrival.
        self._waiting: dict[_Turn, None] = {}
        self._sender_count = 0
        self._read_slots = Slots(READ_SLOTS)
        #: A call reads once more after its deadline, and must not wait behind the paced reads for that.
        self._last_read_slots = Slots(READ_SLOTS)

    def ask(self, queue: str, ref: str, deadline: float, read: ReadEnd) -> Document | None:
        """Asks about the job once, when its turn comes. Returns None if it has not ended, or if the deadline comes first."""
        if time.monotonic() >= deadline:
            with self._last_read_slots.holding(deadline + LAST_RESPONSE_SECONDS) as has_slot:
                return read() if has_slot else None
        response = self._join_batch(queue, ref, deadline)
        if response.get("status") == "open" or "end" in response or time.monotonic() >= deadline:
            return response.get("end")
        with self._read_slots.holding(deadline) as has_slot:
            return _read_paced(read) if has_slot else None

    def _join_batch(self, queue: str, ref: str, deadline: float) -> Document:
        turn = _Turn(queue, ref)
        try:
            with self._lock:
                self._waiting[turn] = None
                if self._sender_count < BATCH_SLOTS:
                    start_in_thread(self._send_waiting)
                    self._sender_count += 1
            wait_for_event(turn.is_over, deadline)
        finally:
            with self._lock:
                self._waiting.pop(turn, None)
        if turn.outage is not None:
            raise copy.copy(turn.outage)
        return turn.response

    def _send_waiting(self) -> None:
        time.sleep(GATHER_SECONDS)
        while batch := self._take_batch():
            started_at = time.monotonic()
            self._send(batch)
            open_share = sum("end" not in turn.response for turn in batch) / len(batch)
            time.sleep(max(GATHER_SECONDS, started_at + BATCH_SLOT_SECONDS * open_share - time.monotonic()))

    def _take_batch(self) -> list[_Turn]:
        """Takes jobs of the queue that has waited longest. If there are none, the sender must end."""
        with self._lock:
            if not self._waiting:
                self._sender_count -= 1
                return []
            queue = next(iter(self._waiting)).queue
            batch = list(itertools.islice((turn for turn in self._waiting if turn.queue == queue), BATCH_JOBS_MAX))
            for turn in batch:
                del self._waiting[turn]
            return batch

    def _send(self, batch: list[_Turn]) -> None:
        outage = None
        try:
            for turn, response in zip(batch, self._send_batch(batch[0].queue, [turn.ref for turn in batch]), strict=True):
                turn.response = dict(response)
        except Exception as error:
            # Single reads would only add to an outage, so it counts as a failed attempt of each call. After any other failure,
            # including a gateway's 404, each call reads alone, and gets its own error there.
            if isinstance(error, PicoError) and error.is_temporary and error.status != 404:
                # The batch is a POST, but it changes nothing.
                error.is_write = error.outcome_unknown = False
                outage = error
        for turn in batch:
            turn.outage = outage
            turn.is_over.set()


def _read_paced(read: ReadEnd) -> Document | None:
    started_at = time.monotonic()
    end = None
    try:
        end = read()
        return end
    finally:
        if end is None:
            pause(max(0.0, started_at + READ_SLOT_SECONDS - time.monotonic()))
