"""Iterates over a list that the server returns in pages."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Generic, TypeVar

from ._concurrency.loops import in_thread
from ._http.messages import Request
from ._http.transport import Transport
from ._json import Document
from ._paths import query

T = TypeVar("T")

PAGE_SIZE_MAX = 1000


class Listing(Generic[T]):
    """An iterator that fetches each page when it is needed. Use it with `for`, or with `async for`.

    After an exception, a timeout or a cancel, it can be iterated again, and goes on where it was.
    """

    def __init__(
        self,
        transport: Transport,
        path: str,
        queries: Sequence[dict[str, object]],
        member: str,
        read: Callable[[Any], T],
        check_page: Callable[[dict[str, object], Document], None] | None = None,
        keeps: Callable[[T], bool] | None = None,
    ) -> None:
        """Lists all pages of each query in turn. `member` names the items in a page, and `read` converts one of them.

        `check_page` gets the query and the page before any of its items is returned. `keeps` selects among the converted items.
        """
        self._transport = transport
        self._path = path
        self._queries = deque(queries)
        self._member = member
        self._read = read
        self._check_page = check_page
        self._keeps = keeps
        self._cursor: str | None = None
        self._items: deque[T] = deque()

    def __bool__(self) -> bool:
        """By default, even an empty listing would be true. Fetching a page here would block an event loop."""
        raise TypeError("a listing is an iterator, and cannot tell whether it is empty; test list(listing) or next(listing, None)")

    def __iter__(self) -> Listing[T]:
        return self

    def __next__(self) -> T:
        while not self._items:
            if not self._queries:
                raise StopIteration
            self._take(self._fetch())
        return self._items.popleft()

    def __aiter__(self) -> Listing[T]:
        return self

    async def __anext__(self) -> T:
        while not self._items:
            if not self._queries:
                raise StopAsyncIteration
            # The thread changes nothing in the listing, so a cancel loses no page.
            self._take(await in_thread(self._fetch))
        return self._items.popleft()

    def _fetch(self) -> Document:
        request = Request("GET", self._path + query({**self._queries[0], "cursor": self._cursor}))
        return self._transport.call(request, lambda response: response.document(self._member))

    def _take(self, page: Document) -> None:
        if self._check_page is not None:
            self._check_page(self._queries[0], page)
        self._items = deque(item for item in map(self._read, page[self._member]) if self._keeps is None or self._keeps(item))
        self._cursor = page.get("next")
        if self._cursor is None:
            self._queries.popleft()


def checked_page_size(page_size: int | None) -> int | None:
    if page_size is not None and (type(page_size) is not int or not 1 <= page_size <= PAGE_SIZE_MAX):
        raise ValueError(f"page_size is {page_size!r}; pass an int from 1 to {PAGE_SIZE_MAX}")
    return page_size
