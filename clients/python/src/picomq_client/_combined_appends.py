"""Combines the waiting appends of one stream or topic into one batch. Each partition stores its records whole or not at all.

A request has one stamp, so its records never change between attempts. It is sent by a thread of its own, for as long as a caller waits.
A call ends as soon as its own records are stored, so a partition that fails affects only the calls that have records for it.
A rejected request is halved, and the halves are sent in turn. Only the calls at fault fail, and the others keep their order.
"""

from __future__ import annotations

import contextvars
import copy
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from ._concurrency.scope import Scope, current_scope, entered
from ._concurrency.threads import start_in_thread
from ._errors import PicoError
from ._http.retries import RetryRule
from ._new_records import BATCH_RECORDS_MAX
from ._stored_parts import NoteStored, StoredPart, positions_of

COMBINED_BYTES_MAX = 256 * 1024
#: Any other lasting rejection of a batch may be due to its size, or to one of its appends.
WHOLE_STREAM_CODES = ("closed", "not_found", "transport")

#: Stores records under one stamp.
SendBatch = Callable[[Sequence[bytes], RetryRule, NoteStored], Sequence[StoredPart]]


@dataclass(eq=False)
class Part:
    """One call's records, and what has become of them in a batch."""

    records: Sequence[bytes]
    #: When the call stops retrying.
    deadline: float
    first_seq: int | None = None
    error: BaseException | None = None
    ended: threading.Event = field(default_factory=threading.Event)

    def wait(self) -> int | None:
        """Returns once the records are stored, with the first one's sequence number if that is known."""
        scope = current_scope() or Scope()
        with scope.on_cancel(self.ended.set):
            self.ended.wait()
        scope.raise_if_cancelled()
        if self.error is not None:
            raise self.error
        return self.first_seq


def count_fitting(parts: Iterable[Part | None]) -> int:
    """Returns how many of the first parts fit into one batch. None stands for one that is not encoded yet, and counts as empty."""
    count = 0
    record_count = 0
    size_bytes = 0
    for part in parts:
        if part is not None:
            record_count += len(part.records)
            size_bytes += sum(len(record) for record in part.records)
        if record_count > BATCH_RECORDS_MAX or size_bytes > COMBINED_BYTES_MAX:
            break
        count += 1
    return count


class CombinedBatch:
    def __init__(self, parts: Sequence[Part]) -> None:
        self._parts = parts
        self._needed_parts = set(parts)
        self._scope = Scope()

    def start(self, send: SendBatch) -> None:
        context = contextvars.copy_context()
        try:
            start_in_thread(lambda: context.run(self._run, send))
        except RuntimeError:
            # The process can start no more threads, so the first call's thread sends the batch.
            context.run(self._run, send)

    def abandon(self, part: Part) -> None:
        """Notes that the part's caller has gone. The last one cancels the request."""
        self._needed_parts.discard(part)
        if not self._needed_parts:
            self._scope.cancel()

    def _run(self, send: SendBatch) -> None:
        try:
            with entered(self._scope):
                _store_in_order(self._parts, send)
        except BaseException as error:
            for part in _open_parts(self._parts):
                part.error = error
                part.ended.set()


def _store_in_order(parts: Sequence[Part], send: SendBatch) -> None:
    """Returns once each of the parts has ended."""
    try:
        _CombinedRequest(parts).store(send)
    except PicoError as error:
        left = _open_parts(parts)
        if len(parts) > 1 and not (error.outcome_unknown or error.is_temporary or error.code in WHOLE_STREAM_CODES):
            middle = len(left) // 2
            for half in (left[:middle], left[middle:]):
                if needed := _open_parts(half):
                    _store_in_order(needed, send)
        else:
            for part in left:
                part.error = _own_error(error, outcome_unknown=error.outcome_unknown)
                part.ended.set()


class _CombinedRequest:
    """The attempts to store some parts together."""

    def __init__(self, parts: Sequence[Part]) -> None:
        self._parts = parts
        self._records = [record for part in parts for record in part.records]
        #: What the attempts so far have reported. Only the first that stores a record has its position.
        self._stored: list[StoredPart] = []
        self._stored_indexes: set[int] = set()

    def store(self, send: SendBatch) -> None:
        self._note_stored(send(self._records, self._should_retry, self._note_stored))
        # A response need not list the records.
        for part in self._parts:
            part.ended.set()

    def _note_stored(self, stored: Sequence[StoredPart]) -> None:
        """Ends the calls whose records are all stored."""
        self._stored += [part for part in stored if not self._stored_indexes.issuperset(part.indexes)]
        self._stored_indexes.update(*(part.indexes for part in stored))
        positions = positions_of(self._stored, len(self._records))
        start = 0
        for part in self._parts:
            end = start + len(part.records)
            if not part.ended.is_set() and self._stored_indexes.issuperset(range(start, end)):
                position = positions[start]
                part.first_seq = None if position is None else position.seq
                part.ended.set()
            start = end

    def _should_retry(self, error: PicoError, _elapsed: float, next_pause: float) -> bool:
        """Each call fails at its own deadline. If the batch goes on for the others, it may yet store that call's records."""
        retry_at = time.monotonic() + next_pause
        parts = _open_parts(self._parts)
        overdue = [part for part in parts if part.deadline < retry_at]
        if not error.is_temporary or len(overdue) == len(parts):
            return False
        for part in overdue:
            part.error = _own_error(error, outcome_unknown=True)
            part.ended.set()
        return True


def _open_parts(parts: Iterable[Part]) -> list[Part]:
    return [part for part in parts if not part.ended.is_set()]


def _own_error(error: PicoError, *, outcome_unknown: bool) -> PicoError:
    """Each call gets a copy, because raising an exception changes it."""
    own = copy.copy(error)
    own.__cause__ = error.__cause__
    own.outcome_unknown = outcome_unknown
    return own
