"""The methods that create and describe a queue."""

from __future__ import annotations

import math
from typing import Literal

from .._concurrency.loops import awaitable
from .._durations import Seconds, checked_seconds, to_milliseconds
from .._http.messages import JSON_HEADERS, Request
from .._json import encode_json
from .._paths import stream_name
from .base import QueueBase
from .status import QueueReader, QueueStatus


class ManagingMethods(QueueBase):
    def create(
        self,
        *,
        attempts_max: int | float | None = None,
        backoff: Seconds | None = None,
        backoff_max: Seconds | None = None,
        lease: Seconds | None = None,
        delay: Seconds | None = None,
        deduplication: Seconds | None = None,
        ordered: bool | None = None,
        concurrency_max: int | None = None,
        key_concurrency_max: int | None = None,
        rate_max: int | None = None,
        rate_period: Seconds | None = None,
        history_max: int | None = None,
        source: str | None = None,
        start: Literal["oldest", "now"] | None = None,
        trim: bool | None = None,
        dead_letters: str | None = None,
    ) -> bool:
        """Creates the queue, and returns whether it is new. Every process can call it at its start.

        If the queue exists, the settings that are given must match, or it raises `PicoError` with the code `conflict`.

        Args:
            attempts_max: A job becomes a dead letter after this many failed attempts, 5 by default. `math.inf` is no limit.
            backoff: The wait before the first retry, 1 s by default. It doubles with each attempt.
            backoff_max: The longest wait before a retry, 5 minutes by default.
            lease: How long the jobs of a worker that has died wait, 30 s by default.
            delay: Delays each job that has no delay of its own.
            deduplication: How long the `id` of a job is remembered, 5 minutes by default.
            ordered: Runs the jobs of each key in order, one at a time.
            concurrency_max: The most jobs that all workers run at a time.
            key_concurrency_max: The most jobs of one key that they run at a time.
            rate_max: The most deliveries in any `rate_period`.
            rate_period: 1 s by default.
            history_max: For how many jobs of each outcome the queue remembers how they ended, 1,000 by default.
            source: The stream or topic that holds the jobs, `/{name}` by default.
            start: With `now`, the records that the source already has are skipped.
            trim: Removes finished jobs from the source. It is the default if the queue creates its source.
            dead_letters: The stream or topic of the dead letters, `{source}/dead` by default.
        """
        settings: dict[str, object] = {
            "attemptsMax": attempts_max,
            "backoffMs": _optional_milliseconds("backoff", backoff),
            "backoffMaxMs": _optional_milliseconds("backoff_max", backoff_max),
            "leaseMs": _optional_milliseconds("lease", lease),
            "delayMs": _optional_milliseconds("delay", delay),
            "deduplicationMs": _optional_milliseconds("deduplication", deduplication),
            "ordered": ordered,
            "concurrencyMax": concurrency_max,
            "keyConcurrencyMax": key_concurrency_max,
            "rateMax": rate_max,
            "ratePeriodMs": _optional_milliseconds("rate_period", rate_period),
            "historyMax": history_max,
            "source": None if source is None else stream_name(source),
            "start": start,
            "trim": trim,
            "deadLetters": None if dead_letters is None else stream_name(dead_letters),
        }
        given = {name: value for name, value in settings.items() if value is not None}
        if attempts_max == math.inf:
            given["attemptsMax"] = None
        response = self._transport.call(Request("PUT", self._path, encode_json(given), JSON_HEADERS), lambda response: response)
        response.document("source")
        return response.status == 201

    def describe(self) -> QueueStatus:
        """Counts the queue's jobs."""
        states = ("ready", "leased", "delayed", "dead")
        status = self._transport.call(Request("GET", self._path), lambda response: response.document(*states))
        kept_ms = status.get("deduplicationKeptMs")
        slowest = None
        if reader := status.get("slowestReader"):
            fields = {name: reader[name] for name in ("kind", "name", "stream", "messages", "bytes")}
            slowest = QueueReader(**fields, idle=reader["idleMs"] / 1000, unreachable=reader.get("unreachable", False))
        return QueueStatus(
            **{state: status[state] for state in states},
            deduplication_kept=None if kept_ms is None else kept_ms / 1000,
            forgotten_ids=status.get("forgottenIds", 0),
            slowest_reader=slowest,
        )

    create_async = awaitable(create)
    describe_async = awaitable(describe)


def _optional_milliseconds(name: str, duration: Seconds | None) -> int | None:
    # The server knows each setting's own range. This bound only keeps out an infinity, which JSON lacks.
    return None if duration is None else to_milliseconds(checked_seconds(name, duration, 0, 2**32))
