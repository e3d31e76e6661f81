"""Keeps a consumer's loops in one task or thread, and its async iterators usable after a cancel."""

from __future__ import annotations

import asyncio
import inspect
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, Generic, TypeVar

from .._concurrency.loops import in_thread

T = TypeVar("T")

SECOND_LOOP = (
    "another task or thread is already looping over this consumer, so records would count as handled too early; "
    "to work in parallel, call group.consume once in each task or thread"
)


class Loops:
    """The iterators of one consumer. They share its place, which is safe only if one task or thread uses them in turn."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        #: The task or thread of each generator. A `break` drops the generator, and with it the entry.
        self._owners: weakref.WeakKeyDictionary[Any, object] = weakref.WeakKeyDictionary()
        self._is_fetching = False

    def start(self, generator: Iterator[T]) -> Iterator[T]:
        self.claim(generator, _current_owner())
        return generator

    def start_async(self, create_generator: Callable[[], AsyncIterator[T]]) -> AsyncIterator[T]:
        return _ResumingIterator(self, create_generator)

    def claim(self, generator: object, owner: object) -> None:
        with self._lock:
            if any(other_owner != owner and not _has_ended(other) for other, other_owner in self._owners.items()):
                raise RuntimeError(SECOND_LOOP)
            self._owners[generator] = owner

    async def fetch(self, function: Callable[[], T]) -> T:
        """One task can make several iterators and await them together. They would all get the same page."""
        if self._is_fetching:
            raise RuntimeError(SECOND_LOOP)
        self._is_fetching = True
        try:
            return await in_thread(function)
        finally:
            self._is_fetching = False


class _ResumingIterator(Generic[T]):
    """A cancel ends an async generator for good. The consumer has all the state, so a new generator goes on in its place."""

    def __init__(self, loops: Loops, create_generator: Callable[[], AsyncIterator[T]]) -> None:
        self._loops = loops
        self._create_generator = create_generator
        # `asyncio.wait_for` may run each step in a task of its own, so the owner is the task that has made the iterator.
        self._owner = _current_owner()
        self._generator = self._start()

    def __aiter__(self) -> _ResumingIterator[T]:
        return self

    def __anext__(self) -> Awaitable[T]:
        if self._generator.ag_frame is None:
            self._generator = self._start()
        step: Awaitable[T] = self._generator.__anext__()
        return step

    def _start(self) -> Any:
        generator = self._create_generator()
        self._loops.claim(generator, self._owner)
        return generator


def _has_ended(generator: Any) -> bool:
    frame = generator.ag_frame if inspect.isasyncgen(generator) else generator.gi_frame
    return frame is None


def _current_owner() -> object:
    try:
        return asyncio.current_task() or threading.get_ident()
    except RuntimeError:
        return threading.get_ident()
