"""Rejects None as the value of a key in a compacted stream. It is stored as the JSON `null`, but Kafka's clients delete a key with it."""

from __future__ import annotations

import time

from ._errors import PicoError
from ._http.transport import Transport
from ._log import log
from ._topic.settings import get_settings

#: A program that appends many such values to another stream gets its settings only this often.
CHECK_INTERVAL_SECONDS = 60
REMEDY = 'call append_tombstone(key) to delete a key, or append the text "null" to store that'


class NullValueGuard:
    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self._name = name
        self._next_check_at = 0.0

    def check(self) -> None:
        """Raises `ValueError` if the stream is compacted."""
        if time.monotonic() < self._next_check_at:
            return
        try:
            if get_settings(self._transport, self._name).compact:
                raise ValueError(f"the value is None, which would not delete its key in the compacted stream {self._name}; {REMEDY}")
        except PicoError as error:
            # The append creates a stream that is not compacted, or fails in the same way.
            if error.code == "not_found":
                return
            # A token may be allowed only to append.
            if error.code != "permission_denied":
                raise
            log.warning("None is stored in %s as null, which deletes no key; %s", self._name, REMEDY)
        self._next_check_at = time.monotonic() + CHECK_INTERVAL_SECONDS
