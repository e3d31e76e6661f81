"""Hands a member's records to the program's loop, and notes which of them it has handled.

All loops over one consumer share its place, so each goes on after the last record that any has got. A record counts as handled only
when the next one is asked for, which a block that ends with a `break`, an exception or a cancel never does.
"""

from __future__ import annotations

import contextlib
import math
import operator
import time
from collections.abc import AsyncIterator, Iterator
from types import TracebackType

from .._concurrency.loops import awaitable, in_thread
from .._errors import PicoError
from .._log import log
from .._records import Record
from .fetcher import Fetcher, Page
from .iteration import Loops
from .member import Member, lost_unit_error
from .unit import HeldUnit, format_unit

NOT_JOINED = "the consumer is not in its group; use it inside 'with group.consume(...) as consumer:', or 'async with'"
#: A loop that has gathered records gets an empty batch after this long without a page, so that it can handle and commit them.
QUIET_SECONDS = 1.0


class Consumer:
    """A member of a group, which `Group.consume` returns. Enter it with `with` or `async with`, and iterate over its records.

    A record counts as handled when the loop asks for the next one, and is then committed in the background. However the block ends, the
    member commits what was handled and leaves the group. So after a `break` or an exception, the current record is delivered again.
    With `auto_commit=False`, only `commit` makes records count as handled.

    Only one task or thread at a time may loop over it. An `anext` that is cancelled, as by `asyncio.wait_for`, can be repeated.

    Attributes:
        skipped: How many records were trimmed before the group read them, as far as this member has noticed. Each loss is also logged.
    """

    def __init__(self, member: Member, fetcher: Fetcher, *, auto_commit: bool) -> None:
        self.skipped = 0
        self._member = member
        self._fetcher = fetcher
        self._loops = Loops()
        self._was_entered = False
        self._is_joined = False
        self._auto_commit = auto_commit
        #: The page that the loop is working on, and those of its records that the loop has not got.
        self._page: Page | None = None
        self._unread: Iterator[Record] = iter(())
        self._open_loop_count = 0
        #: Without `auto_commit`, the units of the earlier pages that wait for `commit`.
        self._uncommitted: set[HeldUnit] = set()
        self._has_warned_of_end = False

    def __iter__(self) -> Iterator[Record]:
        return self._loops.start(self._records())

    def __aiter__(self) -> AsyncIterator[Record]:
        return self._loops.start_async(self._records_async)

    # A shared generator would cost a call for each record, so each of these two loops has the steps of a record in full.

    def _records(self) -> Iterator[Record]:
        member = self._member
        auto_commit = self._auto_commit
        now = time.monotonic
        with self._open_loop():
            while self._has_unread() or self._turn_page(self._fetch_for_records()):
                unit = self._current_page().unit
                for record in self._unread:
                    if unit.is_revoked or member.is_stopping or now() >= member.lease_end:
                        self._end_page()
                        break
                    if auto_commit:
                        unit.handled = unit.position
                    unit.position = record.seq + 1
                    yield record

    async def _records_async(self) -> AsyncIterator[Record]:
        member = self._member
        auto_commit = self._auto_commit
        now = time.monotonic
        with self._open_loop():
            while self._has_unread() or self._turn_page(await self._loops.fetch(self._fetch_for_records)):
                unit = self._current_page().unit
                for record in self._unread:
                    if unit.is_revoked or member.is_stopping or now() >= member.lease_end:
                        self._end_page()
                        break
                    if auto_commit:
                        unit.handled = unit.position
                    unit.position = record.seq + 1
                    yield record

    def batches(self) -> _Batches:
        """Yields lists of consecutive records of one unit, for `for` or `async for`. Each counts as handled as a whole.

        With `auto_commit=False`, it also yields an empty list while records wait for `commit`: after each second without a batch, and
        before the loop ends.
        """
        return _Batches(self)

    @property
    def unit(self) -> str:
        """The unit of the current record or batch, such as `/logs`, `/orders?partition=1` or `/orders?segment=3`."""
        return self._current_page().unit.name

    @property
    def stream(self) -> str:
        """The name of the stream or topic of the current record or batch."""
        return self._current_page().unit.stream

    def has_lost_unit(self) -> bool:
        """Whether another member may have the current record or batch, because this one was removed or is cut off from the server.

        Once it has returned True, that work no longer counts as handled. So the loop can skip the rest of it with `continue`.
        """
        unit = self._current_page().unit
        if time.monotonic() >= self._member.lease_end:
            self._member.abandon(unit)
        return unit.is_lost

    def commit(self, up_to: Record | None = None) -> None:
        """Counts all that the loop has got as handled, including the current record or batch, and returns once that is durable.

        It waits through any outage, but for only 15 s after `stop`.

        Args:
            up_to: Commits only the unit of the current batch, up to and including this record.

        Raises:
            PicoError: With the code `conflict` if the member no longer holds one of the units. The others are committed, and the loop
                can go on.
        """
        self._check_joined()
        positions: dict[HeldUnit, int] = {}
        if up_to is None:
            positions = {unit: unit.position for unit in self._uncommitted}
            self._uncommitted.clear()
        if self._page is not None or self._auto_commit or up_to is not None:
            page = self._current_page()
            if up_to is not None and not any(each is up_to for each in page.records):
                raise ValueError(f"up_to is {up_to!r}; pass one of the records of the current batch of {page.unit.name}")
            positions[page.unit] = page.past_last_gap(page.unit.position if up_to is None else up_to.seq + 1)
        lost = [unit for unit in positions if unit.is_lost]
        for unit in lost:
            del positions[unit]
            # No later commit reports these records again.
            unit.position = unit.handled
        for unit, position in positions.items():
            unit.position = max(unit.position, position)
            unit.handled = max(unit.handled, position)
        if positions:
            self._member.commit(positions)
        if lost:
            raise lost_unit_error(lost[0])

    commit_async = awaitable(commit)

    def stop(self) -> None:
        """Ends the loop after its current record or batch. It is safe to call from any thread, and from a signal's handler.

        In an outage, the block then ends within 20 s. It raises `PicoError` if handled records could not be committed.
        """
        self._member.stop()

    def __enter__(self) -> Consumer:
        self._check_unused()
        self._member.start()
        try:
            self._member.wait_until_joined()
        except BaseException as error:
            self.__exit__(type(error), error, None)
            raise
        self._is_joined = True
        return self

    async def __aenter__(self) -> Consumer:
        self._check_unused()
        self._member.start()
        try:
            await in_thread(self._member.wait_until_joined)
        except BaseException as error:
            await self.__aexit__(type(error), error, None)
            raise
        self._is_joined = True
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._begin_leaving()
        self._wait_until_left(error)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        # This comes before the first `await`, so that the member also leaves if the task is cancelled again.
        self._begin_leaving()
        await in_thread(lambda: self._wait_until_left(error))

    def _check_unused(self) -> None:
        if self._was_entered:
            raise RuntimeError("the consumer has been used before; call consume again for a new one")
        self._was_entered = True

    def _begin_leaving(self) -> None:
        self._is_joined = False
        self._drop_page()
        self._member.begin_leaving()

    def _wait_until_left(self, block_error: BaseException | None) -> None:
        self._fetcher.close()
        try:
            self._member.wait_until_left()
        except PicoError as error:
            if block_error is None:
                raise
            if error is not block_error:
                log.warning("failed to make the last commit, so the group may deliver the last records again: %s", error)

    def _current_page(self) -> Page:
        if self._page is None:
            raise RuntimeError("the consumer has no current record; use this inside the loop over its records or batches")
        return self._page

    def _check_joined(self) -> None:
        if not self._is_joined:
            raise RuntimeError(NOT_JOINED)

    @contextlib.contextmanager
    def _open_loop(self) -> Iterator[None]:
        """The current unit cannot move while a loop is open. After a `break` it can, because no other loop may follow."""
        if self._page is not None:
            self._member.begin_work(self._page.unit)
        self._open_loop_count += 1
        try:
            yield
        finally:
            self._open_loop_count -= 1
            if self._open_loop_count == 0:
                self._member.end_work()

    def _has_unread(self) -> bool:
        """Ends the page if the loop has got all of it."""
        self._check_joined()
        if operator.length_hint(self._unread) > 0:
            return True
        self._end_page()
        return False

    def _end_page(self) -> None:
        page = self._page
        if page is None:
            return
        unit = page.unit
        if not unit.is_lost:
            # A gap after committed records needs no commit by the program.
            is_handled = self._auto_commit or unit.handled == unit.position
            unit.position = page.past_last_gap(unit.position)
            if is_handled:
                unit.handled = unit.position
        if not self._auto_commit and unit.handled < unit.position:
            self._uncommitted.add(unit)
        else:
            self._uncommitted.discard(unit)
        self._drop_page()
        self._member.end_work()

    def _drop_page(self) -> None:
        if self._page is not None:
            # This also ends the page for any other loop that is open.
            self._page.records.clear()
        self._page = None

    def _turn_page(self, page: Page | None) -> bool:
        """Returns False if there is none."""
        if page is None:
            return False
        unit = page.unit
        self._member.begin_work(unit)
        self._page = page
        self._unread = iter(page.records)
        if skipped := unit.skipped + page.skipped:
            unit.skipped = 0
            self.skipped += skipped
            log.warning("%d records of %s were trimmed before the group read them; keep them for longer", skipped, unit.stream)
        return True

    def _fetch(self) -> Page | None:
        """Returns None at the end, and also after a quiet time if records wait for `commit`."""
        return self._fetcher.next_page(time.monotonic() + QUIET_SECONDS if self._uncommitted else math.inf)

    def _fetch_for_records(self) -> Page | None:
        """Returns None only at the end."""
        while (page := self._fetch()) is None:
            if not self._member.is_stopping:
                self._warn_of_uncommitted_end()
            if self._fetcher.has_ended:
                break
        return page

    def _warn_of_uncommitted_end(self) -> None:
        for unit in self._uncommitted:
            may_have_children = unit.name == format_unit(unit.stream, "elastic", unit.segment)
            if may_have_children and unit.position == unit.end and not self._has_warned_of_end:
                self._has_warned_of_end = True
                remedy = "loop over consumer.batches(), and commit when a batch is empty"
                log.warning("the end of %s is not committed, so no segment after it is read; %s", unit.name, remedy)

    def _take_batch(self) -> list[Record]:
        """Returns the rest of the page, or nothing if the loop must not get it."""
        unit = self._current_page().unit
        if unit.is_revoked or self._member.is_stopping or time.monotonic() >= self._member.lease_end:
            self._end_page()
            return []
        if self._auto_commit:
            unit.handled = unit.position
        if records := list(self._unread):
            unit.position = records[-1].seq + 1
        return records


class _Batches:
    """The batches of a consumer, for `for` or `async for`."""

    def __init__(self, consumer: Consumer) -> None:
        self._consumer = consumer
        #: The last batch was empty. If the loop has not committed after that, it is not asked again at the end.
        self._has_reminded = False

    def __iter__(self) -> Iterator[list[Record]]:
        return self._consumer._loops.start(self._batches())

    def __aiter__(self) -> AsyncIterator[list[Record]]:
        return self._consumer._loops.start_async(self._batches_async)

    def _batches(self) -> Iterator[list[Record]]:
        consumer = self._consumer
        with consumer._open_loop():
            while (batches := self._due(consumer._has_unread() or consumer._turn_page(consumer._fetch()))) is not None:
                yield from batches

    async def _batches_async(self) -> AsyncIterator[list[Record]]:
        consumer = self._consumer
        fetch = consumer._loops.fetch
        with consumer._open_loop():
            while (batches := self._due(consumer._has_unread() or consumer._turn_page(await fetch(consumer._fetch)))) is not None:
                for batch in batches:
                    yield batch

    def _due(self, has_page: bool) -> list[list[Record]] | None:
        """Returns the batch to yield, if there is one, or None at the end."""
        consumer = self._consumer
        if has_page:
            records = consumer._take_batch()
            self._has_reminded = self._has_reminded and not records
            return [records] if records else []
        if consumer._fetcher.has_ended and (self._has_reminded or not consumer._uncommitted):
            return None
        self._has_reminded = True
        return [[]]
