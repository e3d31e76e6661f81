"""Appends batches of records to a stream or a topic, each exactly once.

A request carries a producer's *stamp*: an id, an epoch and a sequence number. The server stores a stamp's records only once, so the request
is safe to repeat after a lost response.

Invariants:
- A stamp is used by one request at a time, in one process. Two requests with the same stamp would lose one's records as duplicates.
- Two requests in flight to one stream have different ids, or else one would fence the other.
- A stamp is used again only after a success. After any failure its sequence may or may not be taken.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from ._concurrency.per_process import PerProcess
from ._errors import PicoError
from ._http.messages import Request
from ._http.retries import system_random
from ._http.transport import Transport
from ._new_records import BINARY_BATCH, BatchFormat
from ._stored_parts import NoteStored, StoredPart, read_parts_of_error, read_stored_parts

#: All clients share this many ids, because a stream remembers each id for days, and only a limited number.
PRODUCER_IDS = 2048
#: An epoch is the time in units of 1/1024 ms, plus up to a minute, so that clients which start together choose different ones.
EPOCHS_PER_SECOND = 1_024_000
EPOCH_SPREAD = 60 * EPOCHS_PER_SECOND
#: A request tries this many other ids before it takes one from a client with a higher epoch.
OTHER_IDS_MAX = 4
NEW_STAMPS_MAX = 16
#: The streams for which a process keeps stamps, and numbers of partitions.
PATHS_MAX = 10_000

#: Calls an attempt until it succeeds, or gives up.
Repeat = Callable[[Callable[[], "_Appended"]], "_Appended"]


@dataclass(frozen=True)
class Stamp:
    id: str
    epoch: int
    seq: int = 0


@dataclass
class KnownPartitions:
    """How many partitions a topic had when the server last said so. A plain stream has one, and an elastic topic ignores it."""

    #: None until the server has said so.
    count: int | None


@dataclass(frozen=True)
class _Appended:
    parts: list[StoredPart]
    #: True if the other segments have rejected the stamp, so that only these parts are stored.
    is_partly_fenced: bool = False


class _Stamps:
    """The stamps of one process. Each that `take` or `renew` returns is in use until it is passed to `renew` or `release`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_path: OrderedDict[str, list[Stamp]] = OrderedDict()
        self._used_ids: dict[str, set[str]] = {}
        # An odd step visits every id before it repeats one, so this process takes none from itself. It is random, so that two processes
        # which meet at one id do not meet at the next too.
        self._numbers = itertools.count(system_random.randrange(PRODUCER_IDS), system_random.randrange(1, PRODUCER_IDS, 2))

    def take(self, path: str) -> Stamp:
        with self._lock:
            used_ids = self._used_ids.setdefault(path, set())
            stamps = self._by_path.get(path, [])
            while stamps and stamps[-1].id in used_ids:
                stamps.pop()
            stamp = stamps.pop() if stamps else self._create(used_ids)
            used_ids.add(stamp.id)
            return stamp

    def renew(self, path: str, rejected: Stamp) -> Stamp:
        with self._lock:
            used_ids = self._used_ids[path]
            stamp = self._create(used_ids)
            used_ids.add(stamp.id)
            used_ids.remove(rejected.id)
            return stamp

    def release(self, path: str, stamp: Stamp, *, has_succeeded: bool) -> None:
        with self._lock:
            self._used_ids[path].remove(stamp.id)
            if not self._used_ids[path]:
                del self._used_ids[path]
            if not has_succeeded:
                return
            self._by_path.setdefault(path, []).append(replace(stamp, seq=stamp.seq + 1))
            self._by_path.move_to_end(path)
            if len(self._by_path) > PATHS_MAX:
                self._by_path.popitem(last=False)

    def _create(self, used_ids: set[str]) -> Stamp:
        """Goes beyond the shared ids only if there are more requests in flight than those."""
        has_free_id = len(used_ids) < PRODUCER_IDS
        numbers = (number % PRODUCER_IDS for number in self._numbers) if has_free_id else itertools.count(len(used_ids))
        ids = (f"queue-sender-{number}" for number in numbers)
        free_id = next(candidate for candidate in ids if candidate not in used_ids)
        return Stamp(free_id, int(time.time() * EPOCHS_PER_SECOND) + system_random.randrange(EPOCH_SPREAD))


class Appender:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._stamps = PerProcess(_Stamps)
        self._partitions: dict[str, KnownPartitions] = {}

    def partitions_of(self, path: str) -> KnownPartitions:
        """The first append to a topic learns the number. All handles of a stream share the result."""
        if len(self._partitions) > PATHS_MAX:
            self._partitions.clear()
        return self._partitions.setdefault(path, KnownPartitions(None))

    def append(
        self,
        path: str,
        records: Sequence[bytes],
        partitions: KnownPartitions,
        *,
        headers: Mapping[str, str] | None = None,
        batch_format: BatchFormat = BINARY_BATCH,
        may_duplicate: bool = False,
        repeat: Repeat | None = None,
        note_stored: NoteStored | None = None,
    ) -> list[StoredPart]:
        """Returns once the append is durable. `path` must have a query. `repeat` can replace the retries of the transport.

        If a response is lost, and the stamp is rejected in the retry, it is unknown whether the records are stored. With `may_duplicate`
        they are then sent under a new stamp, and otherwise the call fails.
        """
        parts: list[StoredPart] = []
        missing: Sequence[int] = range(len(records))
        new_stamp_count = 0
        may_be_stored = False

        def among_all_records(batch_parts: Sequence[StoredPart]) -> list[StoredPart]:
            return [replace(part, indexes=[missing[index] for index in part.indexes]) for part in batch_parts]

        def note_batch_parts(batch_parts: Sequence[StoredPart]) -> None:
            if note_stored is not None:
                note_stored(among_all_records(batch_parts))

        stamps = self._stamps.get()
        stamp = stamps.take(path)
        has_succeeded = False
        try:
            while True:
                batch_records = [records[index] for index in missing]
                batch = _Batch(self._transport, path, batch_records, batch_format, headers or {}, stamp, partitions, note_batch_parts)
                try:
                    appended = (repeat or self._transport.repeat)(batch.attempt)
                except PicoError as error:
                    may_be_stored = may_be_stored or error.outcome_unknown
                    if (may_be_stored and not may_duplicate) or not _is_stamp_rejected(error) or new_stamp_count == NEW_STAMPS_MAX:
                        error.outcome_unknown = may_be_stored or bool(parts)
                        raise
                    new_stamp_count += 1
                    # Another id is better, because the holder of this one may have a batch to retry.
                    stamp = (_take_over(stamp, error) if new_stamp_count > OTHER_IDS_MAX else None) or stamps.renew(path, stamp)
                    continue
                parts += among_all_records(appended.parts)
                if not appended.is_partly_fenced:
                    has_succeeded = True
                    return parts
                # The records of one key are in one part, so they stay in order.
                missing = sorted(set(missing).difference(*(part.indexes for part in parts)))
                stamp = stamps.renew(path, stamp)
        finally:
            stamps.release(path, stamp, has_succeeded=has_succeeded)


class _Batch:
    """The attempts to store some records under one stamp.

    Each states the number of partitions, because one that is added after the first attempt would store a retry's records again. A retry
    also states its age. If the number is outdated, the server uses it only if an earlier attempt may have done so. Otherwise it stores
    nothing, and reports the number to repeat the request with. If the number is not known, the server works it out from the age.
    """

    def __init__(
        self,
        transport: Transport,
        path: str,
        records: Sequence[bytes],
        batch_format: BatchFormat,
        headers: Mapping[str, str],
        stamp: Stamp,
        partitions: KnownPartitions,
        note_stored: NoteStored,
    ) -> None:
        stamp_headers = {"pico-producer-id": stamp.id, "pico-producer-epoch": str(stamp.epoch), "pico-producer-seq": str(stamp.seq)}
        self._transport = transport
        self._path = path
        self._body = batch_format.encode(records)
        self._record_count = len(records)
        self._headers = {**headers, **stamp_headers, "content-type": batch_format.content_type}
        self._partitions = partitions
        self._note_stored = note_stored
        #: Other batches may change `partitions` between the attempts of this one.
        self._partition_count = partitions.count
        #: When the first attempt with an unknown outcome began.
        self._uncertain_since: float | None = None

    def attempt(self) -> _Appended:
        while True:
            started = time.monotonic()
            age = "" if self._uncertain_since is None else f"&retryAgeMs={round((started - self._uncertain_since) * 1000)}"
            count = "1&partitionsGuessed=true" if self._partition_count is None else self._partition_count
            request = Request("POST", f"{self._path}&expectedPartitions={count}{age}", self._body, self._headers)
            try:
                response = self._transport.attempt(request)
                if self._partitions.count is None:
                    self._partitions.count = response.number("pico-partitions")
                return _Appended(read_stored_parts(response, self._record_count))
            except PicoError as error:
                if parts := read_parts_of_error(error):
                    self._note_stored(parts)
                # An earlier attempt may have reached the other segments before they fenced the stamp.
                if parts and error.code == "fenced" and self._uncertain_since is None:
                    return _Appended(parts, is_partly_fenced=True)
                if error.outcome_unknown and self._uncertain_since is None:
                    self._uncertain_since = started
                reported = error.response_headers.get("pico-partitions", "")
                if error.code != "match_failed" or not reported.isdecimal() or int(reported) == self._partition_count:
                    raise
                self._partition_count = int(reported)
                self._partitions.count = self._partition_count


def _is_stamp_rejected(error: PicoError) -> bool:
    """Another client has taken the id, the stream has forgotten it or was created again, or the topic has gained partitions."""
    headers = error.response_headers
    return error.code == "fenced" or "pico-expected-seq" in headers or (error.code == "conflict" and "pico-partitions" in headers)


def _take_over(stamp: Stamp, error: PicoError) -> Stamp | None:
    """Returns a stamp that fences the id's holder. That is the last resort of a client whose clock is behind."""
    holder_epoch = error.response_headers.get("pico-producer-epoch", "")
    return Stamp(stamp.id, int(holder_epoch) + 1 + system_random.randrange(EPOCH_SPREAD)) if holder_epoch.isdecimal() else None
