"""Reads a member's units in turn, on the thread that asks for a page.

Every read starts at the unit's handled position. So a page that is dropped, as after a cancel or a `break`, is simply read again.
The units that are at their tails share one request, which says which of them to read.
"""

from __future__ import annotations

import math
import operator
import time
from collections.abc import Sequence
from dataclasses import dataclass

from .._concurrency.scope import pause
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request
from .._http.retries import QUIET_SECONDS, WARNING_INTERVAL_SECONDS, pause_after
from .._http.transport import Transport
from .._json import encode_json
from .._log import log
from .._pages import read_page, stream_tag_of
from .._paths import stream_path
from .._records import Record
from .member import Member
from .unit import HeldUnit

#: Several stored blocks, because the block in which a page ends may be fetched again after all other units have had their turn.
#: It is twice that of the TypeScript client, because a request costs as much as a few hundred records here.
PAGE_BYTES = 1024 * 1024
WAIT_SECONDS_MAX = 10.0
#: While some units have records, the others are checked this often.
BUSY_CHECK_SECONDS = 0.1
#: A wait returns as soon as there is one record. Without a pause between waits, a steady load would be read in tiny pages.
PACE_SECONDS_PER_UNIT = 0.01
PACE_SECONDS_MAX = 0.05
#: The units are read this often if the wait fails, as behind a proxy that rejects it. Their reads report any lasting error.
POLL_SECONDS = 1.0
#: A deleted unit fails its reads until the server revokes it. A read gets `bad_request` if the stream was created again and is shorter.
MISSING_CODES = ("not_found", "gone", "bad_request")
MISSING_READS_MAX = 10


@dataclass(frozen=True)
class Page:
    unit: HeldUnit
    records: list[Record]
    #: The position after the page, which may have gaps.
    next: int
    #: The number of records before the page that were trimmed before the group read them.
    skipped: int = 0


class Fetcher:
    def __init__(self, transport: Transport, member: Member, *, follows: bool, records_max: int | None) -> None:
        self._transport = transport
        self._member = member
        self._follows = follows
        self._records_max = records_max
        #: When the idle units are next checked if no unit has records, and if some have.
        self._wait_at = 0.0
        self._check_at = 0.0
        self._warned_at = -math.inf

    def next_page(self) -> Page | None:
        """Returns None once the member is stopping or, unless it follows, has read everything."""
        while True:
            with self._member.until_units_change():
                units = [unit for unit in self._member.readable_units() if unit.handled != unit.end]
                if self._member.is_stopping:
                    return None
                if not self._follows and all(unit.handled == unit.tail for unit in units):
                    # The last commits may unlock segments, which only a later assignment shows.
                    self._member.synchronize()
                    if all(unit.handled in (unit.tail, unit.end) for unit in self._member.readable_units()):
                        return None
                elif (page := self._read_or_wait(units)) is not None:
                    return page

    def _read_or_wait(self, units: Sequence[HeldUnit]) -> Page | None:
        now = time.monotonic()
        idle = [unit for unit in units if unit.handled == unit.tail] if self._follows else []
        first = min((unit for unit in units if unit.handled != unit.tail), key=operator.attrgetter("due_at"), default=None)
        if first is not None and first.due_at <= now:
            if idle and now >= self._check_at:
                self._find_ready(idle, 0)
            return self._read(first)
        free_seconds = WAIT_SECONDS_MAX if first is None else min(first.due_at - now, WAIT_SECONDS_MAX)
        if not idle:
            pause(free_seconds)
        elif now < self._wait_at:
            pause(min(self._wait_at - now, free_seconds))
        else:
            self._find_ready(idle, free_seconds)
        return None

    def _find_ready(self, idle: Sequence[HeldUnit], seconds: float) -> None:
        """Forgets the tails of the units that should be read."""
        started_at = time.monotonic()
        try:
            ready = self._request_ready(idle, seconds)
        except PicoError:
            ready = idle
            self._wait_at = started_at + POLL_SECONDS
            self._check_at = self._wait_at
        else:
            self._check_at = started_at + BUSY_CHECK_SECONDS
            self._wait_at = started_at + min(PACE_SECONDS_PER_UNIT * len(ready), PACE_SECONDS_MAX) if ready else self._check_at
        for unit in ready:
            unit.tail = None

    def _request_ready(self, units: Sequence[HeldUnit], seconds: float) -> Sequence[HeldUnit]:
        positions: dict[str, list[tuple[int, int]]] = {}
        for unit in units:
            positions.setdefault(unit.stream, []).append((unit.segment, unit.handled))
        streams = [{"name": name, "positions": pairs} for name, pairs in positions.items()]
        body = encode_json({"streams": streams, "waitMs": math.ceil(seconds * 1000)})
        response = self._transport.attempt(Request("POST", "/_sys/wait", body, JSON_HEADERS, wait=seconds, may_arrive_late=True))
        ready = {(stream["name"], segment) for stream in response.document("ready")["ready"] for segment in stream["segments"]}
        return [unit for unit in units if (unit.stream, unit.segment) in ready]

    def _read(self, unit: HeldUnit) -> Page | None:
        """Makes one attempt, so that a unit whose node is down does not hold up the others."""
        try:
            page = self._request_page(unit)
        except PicoError as error:
            oldest = error.response_headers.get("pico-start-seq", "")
            if error.code != "offset_gone" or not oldest.isdecimal() or int(oldest) <= unit.handled:
                unit.due_at = time.monotonic() + self._pause_after(unit, error)
                return None
            has_begun = unit.has_position or unit.handled > 0
            page = Page(unit, [], int(oldest), skipped=int(oldest) - unit.handled if has_begun else 0)
        unit.due_at = time.monotonic()
        unit.failures = 0
        unit.missing_reads = 0
        return page

    def _request_page(self, unit: HeldUnit) -> Page:
        parameters = {"segment": unit.segment, "seq": unit.handled, "count": self._records_max, "bytes": PAGE_BYTES, "turns": "true"}
        response, records = read_page(self._transport, stream_path(unit.stream), parameters)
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
                return POLL_SECONDS
            if error.code == "bad_request":
                remedy = "reset the group if that position is wrong"
                error.args = (f"failed to read {unit.name} from the group's position {unit.handled} ({error.args[0]}); {remedy}",)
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
