"""`POST /_sys/receive`, which settles and receives for all of a worker's queues in one request.

An old server or a proxy may refuse it. The worker then falls back to each queue's own routes, and tries this one again later.
"""

from __future__ import annotations

import time
from collections.abc import Sequence

from ..._errors import PicoError
from ..._http.transport import Transport
from ..._json import Document, encode_json
from ..._log import log
from ..retry_rules import RetryRules
from ..routes import worker_request
from .replies import ReceivedJob, Reply

PATH = "/_sys/receive"
QUEUES_MAX = 1000
PROBE_INTERVAL_SECONDS = 60
#: These say nothing about the route, and each queue's own would get them too.
ROUTE_INDEPENDENT_STATUSES = (401, 408, 429, 499)


class Refused(Exception):
    """The request must go to each queue's own routes."""

    def __init__(self, cause: PicoError) -> None:
        super().__init__(cause)
        self.may_have_taken_effect = cause.outcome_unknown


class SharedRoute:
    def __init__(self, transport: Transport, retries: RetryRules, queues: Sequence[str]) -> None:
        self._transport = transport
        self._retries = retries
        self._queues = list(queues)
        self._known_queues = frozenset(queues)
        self._has_succeeded = False
        self._refused_at: float | None = None

    def is_usable(self) -> bool:
        is_refused = self._refused_at is not None and time.monotonic() - self._refused_at < PROBE_INTERVAL_SECONDS
        return 1 < len(self._queues) <= QUEUES_MAX and not is_refused

    def send(self, request: Document) -> Reply:
        """Makes one attempt. By default it only settles, and lists the queues in the worker's order. Raises `Refused` or `PicoError`."""
        body = encode_json({"queues": self._queues, "max": 0, **request})
        try:
            reply = self._post(body, wait=request.get("waitMs", 0) / 1000)
        except PicoError as error:
            if _is_refusal(error):
                log.debug("each queue gets its own requests for %d s: %s", PROBE_INTERVAL_SECONDS, error)
                self._refused_at = time.monotonic()
                raise Refused(error) from error
            # A gateway may respond like this to a path that it does not know, but also while the server is down.
            if not self._has_succeeded and (error.status or 0) >= 500:
                raise Refused(error) from error
            raise
        self._has_succeeded = True
        self._retries.note_response()
        return reply

    def _post(self, body: bytes, wait: float) -> Reply:
        response = self._transport.attempt(worker_request(PATH, body, wait))
        document = response.document("messages", "stale", "failed")
        if any(message.get("queue") not in self._known_queues for message in document["messages"]):
            raise response.malformed("has a job that does not name one of the worker's queues")
        jobs = [ReceivedJob(message["queue"], message) for message in document["messages"]]
        return Reply(jobs, stale=set(document["stale"]), failed=set(document["failed"]), unreachable=document.get("unreachable", ()))


def _is_refusal(error: PicoError) -> bool:
    if error.code == "malformed_answer":
        return True
    return error.status is not None and error.status < 500 and error.status not in ROUTE_INDEPENDENT_STATUSES
