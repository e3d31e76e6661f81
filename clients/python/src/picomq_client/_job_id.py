"""Finds a job by the id that it was sent with."""

from __future__ import annotations

import re
from collections.abc import Callable

from ._errors import PicoError
from ._http.messages import Request
from ._http.transport import Transport
from ._json import Document
from ._paths import job_path, query, queue_path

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

    def find_ref(self, transport: Transport, queue: str, repeat: Repeat, *, includes_kept: bool = False) -> str | None:
        """Returns None if no job has the id. Only a read may include kept jobs, so that a change cannot reach one that has long ended."""
        request = Request("GET", f"{queue_path(queue)}/ref" + query({"id": self._text, "finishedJobs": "true" if includes_kept else None}))
        ref: str | None = repeat(lambda: transport.attempt(request).document("ref"))["ref"]
        return ref

    def require_ref(self, transport: Transport, queue: str, repeat: Repeat, *, includes_kept: bool = False) -> str:
        ref = self.find_ref(transport, queue, repeat, includes_kept=includes_kept)
        if ref is not None:
            return ref
        outcome = None if includes_kept else self._find_kept_outcome(transport, queue)
        if outcome is not None:
            problem = f"the job with the id {self._text!r} has ended ({outcome}), so it cannot be changed"
            raise PicoError(f"{problem}; to run it again, send a new job", code="not_found")
        reasons = "it has not been stored yet, or it has ended and is not kept (see the queue's keep_finished), or it has been erased"
        if _SQS_MESSAGE_ID.fullmatch(self._text):
            reasons += "; if it is an SQS MessageId, search with jobs(id=...)"
        raise PicoError(f"no job has the id {self._text!r}: {reasons}", code="not_found")

    def _find_kept_outcome(self, transport: Transport, queue: str) -> str | None:
        """This only improves a message, so it is not retried, and must not hide that no job has the id."""
        try:
            ref = self.find_ref(transport, queue, lambda attempt: attempt(), includes_kept=True)
            return None if ref is None else transport.attempt(Request("GET", job_path(queue, ref))).document("state").get("outcome")
        except PicoError:
            return None
