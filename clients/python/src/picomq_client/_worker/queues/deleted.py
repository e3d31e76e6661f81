"""Remembers which of a worker's queues have been deleted, so that it can serve the others.

A queue counts as deleted only if the worker has found it before. Otherwise its name is probably wrong, and the error ends the worker.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence

from ..._errors import PicoError
from ..._json import Document
from ..._log import log
from .unreachable import label_of_queues


class DeletedQueues:
    def __init__(self, queue_count: int, on_deleted: Callable[[PicoError], None], on_none_left: Callable[[PicoError], None]) -> None:
        """Both functions get an error that names the queues. `on_none_left` is called if those were the worker's last ones."""
        self._queue_count = queue_count
        self._on_deleted = on_deleted
        self._on_none_left = on_none_left
        self._lock = threading.Lock()
        self._found: set[str] = set()
        self._deleted: set[str] = set()

    def __contains__(self, queue: str) -> bool:
        return queue in self._deleted

    def among(self, queues: Sequence[str]) -> list[str]:
        return [queue for queue in queues if queue in self._deleted] if self._deleted else []

    def were_all_found(self, queues: Sequence[str]) -> bool:
        return self._found.issuperset(queues)

    def explains(self, error: PicoError, queues: Sequence[str]) -> bool:
        """Whether a request to these queues has failed because one of them has been deleted. A worker's only queue must exist."""
        return self._queue_count > 1 and error.response_headers.get("pico-subcode") == "no_queue" and self.were_all_found(queues)

    def note_response(self, queues: Sequence[str], known: Sequence[str], missing: Sequence[str]) -> None:
        """Notes that `missing` are those of `queues` that do not exist.

        `known` are those that counted as deleted when the request was sent. Only a difference between the two is news, because a slow
        response may be older than a later deletion or creation.
        """
        with self._lock:
            if len(self._found) < self._queue_count:
                self._found.update(queues)
            self._deleted.difference_update(set(known).difference(missing))
            added = set(missing).difference(known, self._deleted)
            self._deleted.update(added)
            is_none_left = len(self._deleted) == self._queue_count
        if not added:
            return
        names = [f'"{queue}"' for queue in missing if queue in added]
        problem = f"cannot find {label_of_queues(names)}"
        if is_none_left:
            self._on_none_left(PicoError(f"{problem}, and no other queue is left", code="not_found"))
            return
        error = PicoError(f"{problem}; a deleted queue is skipped until it is created again", code="not_found")
        log.warning("%s", error)
        self._on_deleted(error)

    def unless_deleted(self, queue: str, request: Callable[[], Document]) -> Document | None:
        """Makes a request to one queue. Returns None if that queue has been deleted."""
        known = self.among([queue])
        response = None
        try:
            response = request()
        except PicoError as error:
            if not self.explains(error, [queue]):
                raise
        self.note_response([queue], known, [queue] if response is None else [])
        return response
