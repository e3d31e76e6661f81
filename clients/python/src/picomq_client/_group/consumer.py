"""Hands a member's records to the program's loop, and notes which of them it has handled.

A record counts as handled only when the generator that has yielded it is resumed. A loop that breaks, raises or is cancelled never
resumes it.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Iterator
from types import TracebackType
from typing import Generic, TypeVar

from .._concurrency.loops import awaitable, in_thread
from .._errors import PicoError
from .._log import log
from .._records import Record
from .fetcher import Fetcher, Page
from .member import Member, lost_unit_error

T = TypeVar("T")

NOT_JOINED = "the consumer is not in its group; use it inside 'with group.consume(...) as consumer:', or 'async with'"


class Consumer:
    """A member of a group, which `Group.consume` returns. Enter it with `with` or `async with`, and iterate over its records.

    A record counts as handled when the loop asks for the next one, and is then committed in the background. However the block ends, the
    member commits what was handled and leaves the group. So after a `break` or an exception, the current record is delivered again.

    Attributes:
        skipped: How many records were trimmed before the group read them, as far as this member has noticed. Each loss is also logged.
    """

    def __init__(self, member: Member, fetcher: Fetcher, set_start: Callable[[], None]) -> None:
        self.skipped = 0
        self._member = member
        self._fetcher = fetcher
        self._set_start = set_start
        self._was_entered = False
        self._is_joined = False
        #: The page that the loop is working on, and the last of its records that the loop has got.
        self._page: Page | None = None
        self._record: Record | None = None

    def __iter__(self) -> Iterator[Record]:
        return iter(_Loop(self, self._records_of))

    def __aiter__(self) -> AsyncIterator[Record]:
        return aiter(_Loop(self, self._records_of))

    def batches(self) -> _Loop[list[Record]]:
        """Yields lists of consecutive records of one unit, for `for` or `async for`. Each counts as handled as a whole."""
        return _Loop(self, self._batch_of)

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
        """Counts the current record or batch as handled now, and returns once that is durable. It waits through any outage.

        Args:
            up_to: Commits the batch only up to and including this record.

        Raises:
            PicoError: With the code `conflict` if the member no longer holds the unit. The loop can go on after that.
        """
        page = self._current_page()
        record = self._record if up_to is None else up_to
        if record is None or (up_to is not None and not any(each is up_to for each in page.records)):
            raise ValueError(f"up_to is {up_to!r}; pass one of the records of the current batch of {page.unit.name}")
        if page.unit.is_lost:
            raise lost_unit_error(page.unit)
        # The last record stands for the gap after it too.
        position = page.next if record is page.records[-1] else record.seq + 1
        page.unit.handled = max(page.unit.handled, position)
        self._member.commit(page.unit)

    commit_async = awaitable(commit)

    def stop(self) -> None:
        """Ends the loop after its current record or batch. It is safe to call from any thread, and from a signal's handler."""
        self._member.stop()

    def __enter__(self) -> Consumer:
        self._check_unused()
        self._set_start()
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
        await in_thread(self._set_start)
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
        self._page = None
        self._member.begin_leaving()

    def _wait_until_left(self, block_error: BaseException | None) -> None:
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

    def _end_page(self) -> None:
        if not self._is_joined:
            raise RuntimeError(NOT_JOINED)
        self._page = None
        self._member.end_work()

    def _begin_page(self, page: Page) -> bool:
        """Returns False if the page's unit has been revoked since the read."""
        unit = page.unit
        if not self._member.begin_work(unit):
            return False
        self._page = page
        if skipped := unit.skipped + page.skipped:
            unit.skipped = 0
            self.skipped += skipped
            log.warning("%d records of %s were trimmed before the group read them; keep them for longer", skipped, unit.stream)
        return True

    def _records_of(self, page: Page) -> Iterator[Record]:
        unit = page.unit
        member = self._member
        now = time.monotonic
        for record in page.records:
            if unit.is_revoked or member.is_stopping or now() >= member.lease_end:
                return
            self._record = record
            yield record
            if unit.is_lost:
                return
            unit.handled = record.seq + 1
        self._finish(page)

    def _batch_of(self, page: Page) -> Iterator[list[Record]]:
        if page.records:
            if self._member.is_stopping or time.monotonic() >= self._member.lease_end:
                return
            self._record = page.records[-1]
            yield list(page.records)
        self._finish(page)

    def _finish(self, page: Page) -> None:
        if not page.unit.is_lost and page.next > page.unit.handled:
            page.unit.handled = page.next


class _Loop(Generic[T]):
    """The records or the batches of a consumer. A new loop goes on with the first record that has not been handled."""

    def __init__(self, consumer: Consumer, items_of: Callable[[Page], Iterator[T]]) -> None:
        self._consumer = consumer
        self._items_of = items_of

    def __iter__(self) -> Iterator[T]:
        consumer = self._consumer
        consumer._end_page()
        while (page := consumer._fetcher.next_page()) is not None:
            if consumer._begin_page(page):
                yield from self._items_of(page)
            consumer._end_page()

    async def __aiter__(self) -> AsyncIterator[T]:
        consumer = self._consumer
        consumer._end_page()
        while (page := await in_thread(consumer._fetcher.next_page)) is not None:
            if consumer._begin_page(page):
                for item in self._items_of(page):
                    yield item
            consumer._end_page()
