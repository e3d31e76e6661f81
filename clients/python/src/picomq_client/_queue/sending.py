"""The methods that send jobs to a queue."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Generic

from .._concurrency.loops import awaitable
from .._durations import Seconds
from .._new_jobs import NewJob, encode_job, with_options
from .._new_records import Headers, checked_items
from .._value_types import Body
from .base import QueueBase


class SendingMethods(QueueBase, Generic[Body]):
    def send(
        self,
        value: Body | NewJob,
        *,
        key: str | bytes | None = None,
        id: str | None = None,
        unique: str | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
        output: bool = False,
    ) -> str:
        """Sends one job, and returns its reference once it is durable. A retry after a lost response creates no duplicate.

        Args:
            value: Bytes are sent as they are, and any other value as JSON.
            key: In an ordered queue, the jobs of one key run in order.
            id: Drops the job if one with this id is unfinished, or has succeeded and was sent within the queue's `deduplication`.
                Use it if your own code may send twice. A death or a cancel frees the id at once.
            unique: Drops the job if an earlier one with this name still waits for its first delivery.
            delay: Holds the job back for up to 30 days. It counts on this machine's clock.
            deliver_at: Holds the job back until this time, which needs a time zone and is at most 30 days away. A time in the past means
                no delay. It cannot be combined with `delay`.
            headers: Texts or bytes for the handler, such as a trace's id. Those that begin with `pico-` hold the options of a job, and
                are left out, so a handler can pass its own headers on.
            attempts_max: Replaces the queue's limit for this job.
            priority: From -100 to 100, and higher goes first. Any but the default of 0 needs a queue with `fair=True`.
            output: Stores what the handler reports and returns, for `JobHandle.result`.

        Raises:
            PicoError: Its `outcome_unknown` says whether the job may be stored. The code is `bad_request` for a priority in a queue
                without `fair`.
        """
        options = NewJob(
            None,
            key=key,
            id=id,
            unique=unique,
            delay=delay,
            deliver_at=deliver_at,
            headers=headers,
            attempts_max=attempts_max,
            priority=priority,
            output=output,
        )
        return self._send([value], options)[0]

    def send_many(
        self,
        values: Iterable[Body | NewJob],
        *,
        key: str | bytes | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
        output: bool = False,
    ) -> list[str]:
        """Sends a job for each value, up to 1,000 in a request, and returns their references in order.

        The options apply to every job. To give a job options of its own, such as an `id`, pass a `NewJob` in place of its value. If any
        value cannot be encoded, has an invalid option, or has a priority that the queue refuses, none is sent. The server checks the rest
        request by request, such as a job's size. Earlier requests stay stored.

        Raises:
            PicoError: Its `refs` has the references of the first jobs, which are stored. Its `outcome_unknown` says whether some of the
                others may be stored too.
        """
        options = NewJob(
            None, key=key, delay=delay, deliver_at=deliver_at, headers=headers, attempts_max=attempts_max, priority=priority, output=output
        )
        return self._send(checked_items("send_many", values), options)

    send_async = awaitable(send)
    send_many_async = awaitable(send_many)

    def _send(self, values: Iterable[object], options: NewJob) -> list[str]:
        records = []
        has_priority = False
        for value in values:
            job = with_options(value, options)
            records.append(encode_job(job, self._inject))
            has_priority = has_priority or bool(job.priority)
        return self._sender.send(self.name, records, needs_fair=has_priority)
