"""Appends batches of records to a stream or a topic, each exactly once.

A request carries a producer's *stamp*: an id, an epoch and a sequence number. The server stores a stamp's records only once, so the request
is safe to repeat after a lost response.

Invariants:
- A stamp is used by one request at a time, in one process. Two requests with the same stamp would lose one's records as duplicates.
- A stamp is used again only after a success. After any failure its sequence may or may not be taken.
"""

from __future__ import annotations

import functools
import itertools
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from ._concurrency.per_process import PerProcess
from ._errors import PicoError
from ._http.messages import Request, Response
from ._http.retries import system_random
from ._http.transport import Transport
from ._new_records import BATCH_TYPE, encode_batch

#: All clients share this many ids, because a stream remembers each id for days, and only a limited number.
PRODUCER_IDS = 2048
#: An epoch is the time in units of 1/1024 ms, plus up to a minute, so that clients which start together choose different ones.
EPOCHS_PER_SECOND = 1_024_000
EPOCH_SPREAD = 60 * EPOCHS_PER_SECOND
#: A request tries this many other ids before it takes one from a client with a higher epoch.
OTHER_IDS_MAX = 4
NEW_STAMPS_MAX = 16
#: The streams for which a process keeps stamps.
PATHS_MAX = 10_000


@dataclass(frozen=True)
class Stamp:
    id: str
    epoch: int
    seq: int = 0


@dataclass(frozen=True)
class Position:
    """Where one record is stored."""

    segment: int
    seq: int
    timestamp_ms: int


@dataclass
class KnownPartitions:
    """How many partitions a queue's source had when the server last said so. A plain stream has one, and an elastic topic ignores it."""

    count: int


@dataclass(frozen=True)
class Appended:
    """Where a batch went. `first_seq` is None if the response does not say: after a retry, or if the batch went to several segments."""

    segment: int
    first_seq: int | None
    timestamp_ms: int | None
    #: The position of each record of a batch that went to several segments. The server lists them only for the jobs of a queue.
    positions: Sequence[Position] | None = None
    is_topic: bool = False


class _Stamps:
    """The stamps of one process that no request is using."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_path: OrderedDict[str, list[Stamp]] = OrderedDict()
        # An odd step visits every id before it repeats one, so this process takes none from itself. It is random, so that two processes
        # which meet at one id do not meet at the next too.
        self._numbers = itertools.count(system_random.randrange(PRODUCER_IDS), system_random.randrange(1, PRODUCER_IDS, 2))

    def take(self, path: str) -> Stamp:
        with self._lock:
            stamps = self._by_path.get(path)
            if stamps:
                return stamps.pop()
        return self.create()

    def create(self) -> Stamp:
        with self._lock:
            number = next(self._numbers) % PRODUCER_IDS
        return Stamp(f"queue-sender-{number}", int(time.time() * EPOCHS_PER_SECOND) + system_random.randrange(EPOCH_SPREAD))

    def put(self, path: str, stamp: Stamp) -> None:
        with self._lock:
            self._by_path.setdefault(path, []).append(stamp)
            self._by_path.move_to_end(path)
            if len(self._by_path) > PATHS_MAX:
                self._by_path.popitem(last=False)


class Appender:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._stamps = PerProcess(_Stamps)

    def append(
        self,
        path: str,
        records: Sequence[bytes],
        *,
        headers: Mapping[str, str] | None = None,
        may_duplicate: bool = False,
        partitions: KnownPartitions | None = None,
        repeat: Callable[[Callable[[], Appended]], Appended] | None = None,
    ) -> Appended:
        """Returns once the append is durable.

        If a response is lost, and the stamp is rejected in the retry, it is unknown whether the records are stored. With `may_duplicate`
        they are then sent under a new stamp, and otherwise the call fails.

        With `partitions`, every attempt goes to the same partitions. `path` must then have a query. Otherwise, `repeat` can replace
        the retries of the transport.
        """
        repeat = repeat or self._transport.repeat
        stamps = self._stamps.get()
        stamp = stamps.take(path)
        body = encode_batch(records)
        new_stamp_count = 0
        may_be_stored = False
        while True:
            try:
                if partitions is None:
                    appended = repeat(functools.partial(self._attempt, stamp, path, body, headers or {}))
                else:
                    appended = self._append_over(partitions, stamp, path, body, headers or {})
                break
            except PicoError as error:
                may_be_stored = may_be_stored or error.outcome_unknown
                if (may_be_stored and not may_duplicate) or not _is_stamp_rejected(error) or new_stamp_count == NEW_STAMPS_MAX:
                    error.outcome_unknown = may_be_stored
                    raise
                new_stamp_count += 1
                # Another id is better, because the holder of this one may have a batch to retry.
                stamp = (_take_over(stamp, error) if new_stamp_count > OTHER_IDS_MAX else None) or stamps.create()
        stamps.put(path, replace(stamp, seq=stamp.seq + 1))
        return appended

    def _append_over(self, partitions: KnownPartitions, stamp: Stamp, path: str, body: bytes, headers: Mapping[str, str]) -> Appended:
        """States the number of partitions, because one that is added after the first attempt would store a retry's records again.

        A retry also states its age. If the number is outdated, the server uses it only if an earlier attempt may have done so. Otherwise it
        stores nothing, and reports the number to repeat the request with.
        """
        count = partitions.count
        # When the first attempt with an unknown outcome began.
        uncertain_since: float | None = None

        def attempt() -> Appended:
            nonlocal count, uncertain_since
            while True:
                started = time.monotonic()
                age = "" if uncertain_since is None else f"&retryAgeMs={round((started - uncertain_since) * 1000)}"
                try:
                    return self._attempt(stamp, f"{path}&expectedPartitions={count}{age}", body, headers)
                except PicoError as error:
                    if error.outcome_unknown and uncertain_since is None:
                        uncertain_since = started
                    reported = error.response_headers.get("pico-partitions", "")
                    if error.code != "match_failed" or not reported.isdecimal() or int(reported) == count:
                        raise
                    count = int(reported)
                    partitions.count = count

        return self._transport.repeat(attempt)

    def _attempt(self, stamp: Stamp, path: str, body: bytes, headers: Mapping[str, str]) -> Appended:
        stamp_headers = {"pico-producer-id": stamp.id, "pico-producer-epoch": str(stamp.epoch), "pico-producer-seq": str(stamp.seq)}
        request = Request("POST", path, body, {**headers, **stamp_headers, "content-type": BATCH_TYPE})
        return _read_appended(self._transport.attempt(request))


def _read_appended(response: Response) -> Appended:
    is_topic = "pico-topic-version" in response.headers
    has_several_parts = len(response.body) > 0 and is_topic
    if has_several_parts:
        return Appended(0, None, None, _read_positions(response), is_topic=True)
    if "pico-next-seq" not in response.headers:
        raise response.malformed("is not that of an append")
    segment = response.number("pico-segment") or response.number("pico-partition") or 0
    return Appended(segment, response.number("pico-start-seq"), response.number("pico-timestamp"), is_topic=is_topic)


def _read_positions(response: Response) -> list[Position] | None:
    parts = response.json()
    if not isinstance(parts, list) or not all(isinstance(part, dict) and "indexes" in part for part in parts):
        return None
    by_index = {
        index: Position(part["segment"], seq, part["timestamp"])
        for part in parts
        for seq, index in enumerate(part["indexes"], part["start_seq"])
    }
    return [by_index[index] for index in sorted(by_index)]


def _is_stamp_rejected(error: PicoError) -> bool:
    """Another client has taken the id, the stream has forgotten it or was created again, or the topic has gained partitions."""
    headers = error.response_headers
    return error.code == "fenced" or "pico-expected-seq" in headers or (error.code == "conflict" and "pico-partitions" in headers)


def _take_over(stamp: Stamp, error: PicoError) -> Stamp | None:
    """Returns a stamp that fences the id's holder. That is the last resort of a client whose clock is behind."""
    holder_epoch = error.response_headers.get("pico-producer-epoch", "")
    return Stamp(stamp.id, int(holder_epoch) + 1 + system_random.randrange(EPOCH_SPREAD)) if holder_epoch.isdecimal() else None
