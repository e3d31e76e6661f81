"""Finds a job by the id that it was sent with."""

from __future__ import annotations

import re
from collections.abc import Callable

from ._errors import PicoError
from ._http.messages import Request
from ._http.transport import Transport
from ._json import Document
from ._paths import query, queue_path

#: A lookup does not find a message by this, but a list of jobs does.
_SQS_MESSAGE_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")

#: Calls its argument until that succeeds, or a limit is reached.
Repeat = Callable[[Callable[[], Document]], Document]


class JobId:
    def __init__(self, text: object) -> None:
        problem = f"the id is {text!r}; pass the str that the job was sent with"
        if not isinstance(text, str):
            raise TypeError(problem)
        if text == "":
            raise ValueError(problem)
        self._text = text

    def __repr__(self) -> str:
        return repr(self._text)

    def find_ref(self, transport: Transport, queue: str, repeat: Repeat) -> str | None:
        """Returns None if no job has the id."""
        request = Request("GET", f"{queue_path(queue)}/ref" + query({"id": self._text}))
        ref: str | None = repeat(lambda: transport.attempt(request).document("ref"))["ref"]
        return ref

    def require_ref(self, transport: Transport, queue: str, repeat: Repeat) -> str:
        ref = self.find_ref(transport, queue, repeat)
        if ref is None:
            reasons = "it has not been stored yet, was cancelled, or ended more than the queue's deduplication ago"
            if _SQS_MESSAGE_ID.fullmatch(self._text):
                reasons += "; if it is an SQS MessageId, search with jobs(id=...)"
            raise PicoError(f"no job has the id {self._text!r}: {reasons}", code="not_found")
        return ref
