"""Reads a member's units in turn, when a page is asked for. A slow read goes on in the background, while other units take their turns.

Every read starts after the last record that the program has got. So a page that is dropped, as after a cancel, is simply read again.
The units that are at their tails share one request, which says which of them to read.
"""

from __future__ import annotations

import functools
import math
import operator
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass

from .._concurrency.loops import Ending
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request, Response
from .._http.retries import QUIET_SECONDS, WARNING_INTERVAL_SECONDS, backoff, pause_after
from .._http.transport import Transport
from .._json import encode_json
from .._log import log
from .._pages import read_page, stream_tag_of
from .._paths import stream_path
from .._records import Record
from .background import BackgroundCall, Wakeup
from .member import Member
from .unit import HeldUnit

#: Several stored blocks, because the block in which a page ends may be fetched again after all other units have had their turn.
#: It is twice that of the TypeScript client, because a request costs as much as a few hundred records here.
PAGE_BYTES = 1024 * 1024
#: The next unit is read once a read has taken this long. Reading all at once would fill the memory with pages that the loop cannot take.
SLOW_READ_SECONDS = 0.05
READS_MAX = 64
WAIT_SECONDS_MAX = 10.0
#: While some units have records, the others are checked this often.
BUSY_CHECK_SECONDS = 0.1
#: A wait returns as soon as there is one record. Without a pause between waits, a steady load would be read in tiny pages.
PACE_SECONDS_PER_UNIT = 0.01
PACE_SECONDS_MAX = 0.05
#: A deleted unit fails its reads until the server revokes it. A read gets `bad_request` if the stream was created again and is shorter.
MISSING_CODES = ("not_found", "gone", "bad_request")
MISSING_READS_MAX = 10
MISSING_PAUSE_SECONDS = 1.0
#: How often a member that has read everything asks whether the others are alive.
MEMBER_CHECK_SECONDS = 0.25


@dataclass(frozen=True)
class Page:
    unit: HeldUnit
    records: list[Record]
    #: The position after the page, which may have gaps.
    next: int
    #: The number of records before the page that were trimmed before the group read them.
    skipped: int = 0

    def past_last_gap(self, position: int) -> int:
        """Returns `next` if no record of the page is at or after the position, which is otherwise returned."""
        return position if self.records and position <= self.records[-1].seq else self.next


class Fetcher:
    def __init__(self, transport: Transport, member: Member, *, follows: bool, records_max: int | None) -> None:
        self._transport = transport
        self._member = member
        self._follows = follows
        self._records_max = records_max
        #: Whether the last call of `next_page` has found that no page will come, unless a commit unlocks a segment.
        self.has_ended = False
        #: The call of a cancelled task may still be running when the next one begins.
        self._lock = threading.Lock()
        self._wakeup = Wakeup()
        #: Oldest first.
        self._reads: dict[HeldUnit, BackgroundCall[tuple[Response, list[Record]]]] = {}
        self._wait: BackgroundCall[Sequence[HeldUnit]] | None = None
        self._awaited_units: set[HeldUnit] = set()
        self._wait_failures = 0
        #: When the idle units are next checked if no unit has records, and if some have.
        self._wait_at = 0.0
        self._check_at = 0.0
        self._warned_at = -math.inf

    def next_page(self, deadline: float) -> Page | None:
        """Returns None once the member is stopping or, unless it follows, has read everything, and at the monotonic `deadline`."""
        self.has_ended = False
        while not self.has_ended and time.monotonic() < deadline:
            with self._lock, self._member.until_units_change():
                units = [unit for unit in self._member.readable_units() if unit.position != unit.end]
                if self._member.is_stopping:
                    self.has_ended = True
                elif not self._follows and all(unit.position == unit.tail for unit in units):
                    self._try_to_end()
                elif (page := self._take_page()) is not None:
                    return page
                else:
                    self._wakeup.wait(min(self._start_requests(units), deadline) - time.monotonic())
        return None

    def close(self) -> None:
        """Ends the requests. The member must be stopping, so that no other begins."""
        with self._lock:
            for read in self._reads.values():
                read.cancel()
            self._reads.clear()
            if self._wait is not None:
                self._wait.cancel()

    def _try_to_end(self) -> None:
        """The last commits may unlock segments, and a member that has died leaves units. Only a later assignment shows either."""
        self._member.synchronize()
        if self._member.silent_member_count > 0:
            self._wakeup.wait(MEMBER_CHECK_SECONDS)
        else:
            self.has_ended = all(unit.position in (unit.tail, unit.end) for unit in self._member.readable_units())

    def _take_page(self) -> Page | None:
        """Takes in the outcomes of the requests that have ended, up to the first page."""
        if self._wait is not None and self._wait.ending is not None:
            self._note_ready(self._wait.ending, self._wait.started_at)
            self._wait = None
        for unit, read in list(self._reads.items()):
            if unit.is_revoked:
                self._reads.pop(unit).cancel()
            elif read.ending is not None:
                del self._reads[unit]
                if (page := self._page_of(unit, read.ending)) is not None:
                    return page
        return None

    def _start_requests(self, units: Sequence[HeldUnit]) -> float:
        """Starts the read and the wait that are due. Returns the time at which another may be."""
        now = time.monotonic()
        unread = (unit for unit in units if unit.position != unit.tail and unit not in self._reads)
        first = min(unread, key=operator.attrgetter("due_at"), default=None)
        slow_at = max((read.started_at + SLOW_READ_SECONDS for read in self._reads.values()), default=now)
        read_at = math.inf if first is None or len(self._reads) == READS_MAX else max(first.due_at, slow_at)
        is_busy = read_at <= now or slow_at > now
        if first is not None and read_at <= now:
            self._start_read(first)
            slow_at = now + SLOW_READ_SECONDS

        idle = [unit for unit in units if unit.position == unit.tail] if self._follows else []
        is_awaited = not idle or (self._wait is not None and self._awaited_units.issuperset(idle))
        wait_at = math.inf if is_awaited else self._check_at if is_busy else self._wait_at
        if wait_at <= now:
            self._start_wait(idle, 0 if is_busy else WAIT_SECONDS_MAX)
            wait_at = math.inf
        return slow_at if is_busy else min(read_at, wait_at, now + WAIT_SECONDS_MAX)

    def _start_read(self, unit: HeldUnit) -> None:
        parameters = {"segment": unit.segment, "seq": unit.position, "count": self._records_max, "bytes": PAGE_BYTES, "turns": "true"}
        read = functools.partial(read_page, self._transport, stream_path(unit.stream), parameters)
        self._reads[unit] = BackgroundCall(read, self._wakeup)

    def _start_wait(self, idle: Sequence[HeldUnit], seconds: float) -> None:
        """Replaces a wait that lacks some of the units."""
        if self._wait is not None:
            self._wait.cancel()
        self._awaited_units = set(idle)
        self._wait = BackgroundCall(functools.partial(self._request_ready, idle, seconds), self._wakeup)
        self._check_at = self._wait.started_at + BUSY_CHECK_SECONDS

    def _note_ready(self, ending: Ending[Sequence[HeldUnit]], started_at: float) -> None:
        """Forgets the tails of the units that should be read."""
        try:
            ready = ending.unwrap()
        except PicoError:
            # The reads find the unit that is at fault, and report any lasting error. They also serve behind a proxy that rejects waits.
            ready = list(self._awaited_units)
            self._wait_failures += 1
            self._wait_at = started_at + backoff(self._wait_failures)
            self._check_at = self._wait_at
        else:
            self._wait_failures = 0
            self._wait_at = started_at + min(PACE_SECONDS_PER_UNIT * len(ready), PACE_SECONDS_MAX) if ready else self._check_at
        for unit in ready:
            unit.tail = None

    def _request_ready(self, units: Sequence[HeldUnit], seconds: float) -> Sequence[HeldUnit]:
        positions: dict[str, list[tuple[int, int]]] = {}
        for unit in units:
            positions.setdefault(unit.stream, []).append((unit.segment, unit.position))
        streams = [{"name": name, "positions": pairs} for name, pairs in positions.items()]
        body = encode_json({"streams": streams, "waitMs": math.ceil(seconds * 1000)})
        response = self._transport.attempt(Request("POST", "/_sys/wait", body, JSON_HEADERS, wait=seconds, may_arrive_late=True))
        ready = {(stream["name"], segment) for stream in response.document("ready")["ready"] for segment in stream["segments"]}
        return [unit for unit in units if (unit.stream, unit.segment) in ready]

    def _page_of(self, unit: HeldUnit, ending: Ending[tuple[Response, list[Record]]]) -> Page | None:
        """Returns None if the read has failed, and is to be repeated."""
        try:
            page = self._checked_page(unit, *ending.unwrap())
        except PicoError as error:
            oldest = error.response_headers.get("pico-start-seq", "")
            if error.code != "offset_gone" or not oldest.isdecimal() or int(oldest) <= unit.position:
                unit.due_at = time.monotonic() + self._pause_after(unit, error)
                return None
            has_begun = unit.has_position or unit.position > 0
            page = Page(unit, [], int(oldest), skipped=int(oldest) - unit.position if has_begun else 0)
        unit.due_at = time.monotonic()
        unit.failures = 0
        unit.missing_reads = 0
        return page

    def _checked_page(self, unit: HeldUnit, response: Response, records: list[Record]) -> Page:
        position = response.number("pico-next-seq")
        if position is None:
            raise response.malformed("is not a page of records")
        tag = stream_tag_of(response)
        if tag is not None and unit.stream_tag not in (None, tag):
            raise PicoError(f"{unit.stream} was deleted and created again during the read", code="gone")
        unit.stream_tag = tag or unit.stream_tag
        unit.tail = position if response.headers.get("pico-up-to-date") == "true" else None
        unit.end = position if response.headers.get("pico-closed") == "true" else None
        # The page of a single segment does not name it.
        if unit.is_in_topic:
            for record in records:
                record.segment = unit.segment
        return Page(unit, records, position)

    def _pause_after(self, unit: HeldUnit, error: PicoError) -> float:
        """Returns the seconds until the unit is read again, or raises the error if it will not pass."""
        if error.code in MISSING_CODES:
            unit.missing_reads += 1
            if unit.missing_reads < MISSING_READS_MAX:
                return MISSING_PAUSE_SECONDS
            if error.code == "bad_request":
                remedy = "reset the group if that position is wrong"
                error.args = (f"failed to read {unit.name} from the group's position {unit.position} ({error.args[0]}); {remedy}",)
        if not error.is_temporary:
            raise error
        now = time.monotonic()
        if unit.failures == 0:
            unit.first_failure_at = now
        unit.failures += 1
        if now - unit.first_failure_at >= QUIET_SECONDS and now - self._warned_at >= WARNING_INTERVAL_SECONDS:
            self._warned_at = now
            log.warning("retrying after a failed request: %s", error.args[0])
        return pause_after(error, unit.failures, now - unit.first_failure_at)
