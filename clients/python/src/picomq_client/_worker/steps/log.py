"""A worker's copy of one job's records, and the requests that read and extend them. `docs/reference/steps.md` describes those.

One request is in flight at a time. Each names the records that the worker has, and the server stores nothing if there are more. So a
request is safe to repeat, and the worker learns of every record that comes before its own.
"""

from __future__ import annotations

import json
import math
import threading
import time
from typing import Literal

from ..._concurrency.scope import entered
from ..._errors import PicoError
from ..._json import Document, encode_json, json_object
from ..leases import Lease, Leases
from ..routes import Routes

#: Each name has one of each at most: a step's value, the start of a wait, and the end of that wait.
Kind = Literal["value", "start", "end"]

KINDS: dict[str, Kind] = {"step": "value", "wait": "start", "sleep": "start", "signal": "end", "elapsed": "end"}

#: A request gives up after this many responses with 500. The job's records may be damaged, and it must not hold its slot forever.
INTERNAL_ERRORS_MAX = 5


class StepLog:
    def __init__(self, routes: Routes, leases: Leases, lease: Lease) -> None:
        self._routes = routes
        self._leases = leases
        self._lease = lease
        self._request_lock = threading.Lock()
        #: The number of the job's records that the worker has seen.
        self.count = 0
        #: The first record of each kind and name, which is the one that counts.
        self._first: dict[tuple[Kind, str], Document] = {}
        self._responded_at = -math.inf
        #: The server's time less this machine's monotonic one.
        self._clock_offset = 0.0

    def server_time(self) -> float:
        """Waits are measured by the server's clock, because the job may go on at a worker whose clock differs."""
        return time.monotonic() + self._clock_offset

    def find(self, kind: Kind, name: str) -> Document | None:
        return self._first.get((kind, name))

    def refresh(self, age_max: float = math.inf) -> None:
        """Reads the records that the worker lacks, unless it has had a response this recently. That also checks the lease."""
        with self._request_lock:
            if math.isinf(self._responded_at) or time.monotonic() - self._responded_at > age_max:
                self._exchange(None)

    def store(self, record_type: str, name: str, **members: bytes) -> Document | None:
        """Returns the record of this kind and name that counts, which may be another writer's, or None if the server takes no more.

        `members` are the record's others, as JSON.
        """
        kind = KINDS[record_type]
        record = json_object({"type": encode_json(record_type), "name": encode_json(name), **members})
        with self._request_lock:
            has_news = True
            while has_news and self.find(kind, name) is None:
                has_news = self._exchange(record)
            return self.find(kind, name)

    def _exchange(self, record: bytes | None) -> bool:
        """Returns whether the worker has more records than before."""
        count_before = self.count
        response = self._request(record)
        if response["stored"] and record is not None:
            self._leases.note_progress(self._lease)
            self._add([{**json.loads(record), "atMs": response["nowMs"]}], response["next"])
        else:
            self._add(response["steps"], response["next"])
        while response["more"]:
            response = self._request(None)
            self._add(response["steps"], response["next"])
        return self.count > count_before

    def _add(self, records: list[Document], count: int) -> None:
        for record in records:
            self._first.setdefault((KINDS[record["type"]], record["name"]), record)
        self.count = max(self.count, count)

    def _request(self, record: bytes | None) -> Document:
        members = {"receipt": encode_json(self._lease.receipt), "from": encode_json(self.count)}
        if record is not None:
            members["step"] = record
        body = json_object(members)
        internal_errors = 0

        def is_wanted(error: PicoError) -> bool:
            nonlocal internal_errors
            if error.code == "internal" and not error.is_temporary:
                internal_errors += 1
            return internal_errors < INTERNAL_ERRORS_MAX

        # A function that has had its effect must be stored, even if the task that awaits its step is cancelled.
        with entered(None):
            response = self._routes.repeat_unless_rejected(lambda: self._routes.exchange_steps(self._lease.ref, body), is_wanted)
        self._responded_at = time.monotonic()
        self._clock_offset = response["nowMs"] / 1000 - self._responded_at
        if response["status"] == "stale":
            self._leases.note_stale(self._lease)
        return response
