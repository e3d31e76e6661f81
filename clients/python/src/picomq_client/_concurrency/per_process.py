"""State that a child must not share with its parent after a `fork`."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class PerProcess(Generic[T]):
    """A value that each process creates for itself on first use.

    A child that used its parent's connections would read its parent's responses, and its parent's threads do not exist in it.

    A process also starts afresh once gevent has patched it, because a socket, lock or queue from before would block all greenlets.
    gunicorn patches a worker only after its `post_fork` hook, which may have used the client.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._by_process: dict[object, T] = {}
        # Finalizing an inherited value could wait for a lock that a thread of the parent held during the fork.
        self._inherited: list[T] = []

    def get(self) -> T:
        """Returns this process's value. Threads that race for the first one may each create one, but all get the same."""
        # Patching replaces the function `get_ident`.
        process = (os.getpid(), threading.get_ident)
        value = self._by_process.get(process)
        if value is not None:
            return value
        # An ancestor's entry must go, because a descendant may get the same id.
        for other, inherited in self._by_process.copy().items():
            if other != process:
                self._inherited.append(inherited)
                self._by_process.pop(other, None)
        # This is atomic without a lock, which a child could inherit in its locked state.
        return self._by_process.setdefault(process, self._create())

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy that `multiprocessing` sends to another process starts without a value too."""
        return (PerProcess, (self._create,))
