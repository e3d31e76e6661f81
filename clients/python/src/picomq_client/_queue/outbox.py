"""The methods that send jobs in a transaction of the application's Postgres."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Generic

from .._durations import Seconds
from .._new_jobs import NewJob, with_options
from .._new_records import Headers, checked_items
from .._outbox import OutboxStatement, checked_source, to_row, to_statement
from .._value_types import Body
from .base import QueueBase


class OutboxMethods(QueueBase, Generic[Body]):
    def outbox_statement(
        self,
        value: Body | NewJob,
        *,
        key: str | None = None,
        id: str | None = None,
        unique: str | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
        output: bool = False,
        source: str | None = None,
    ) -> OutboxStatement:
        """Returns the SQL that sends one job through the outbox, without a request.

        Run it in your own Postgres transaction, as in `cursor.execute(*queue.outbox_statement(value))`. The job is sent if that commits.

        Args:
            value: It is sent as JSON.
            key: In an ordered queue, the jobs of one key run in order.
            id: Drops the job if one with this id is unfinished, or has succeeded and was sent within the queue's `deduplication`.
                For a job of the outbox, that time counts from this call.
            unique: Drops the job if an earlier one with this name still waits for its first delivery.
            delay: Holds the job back for up to 30 days. It counts from this call, and not from the commit.
            deliver_at: Holds the job back until this time, as in `send`.
            headers: Texts for the handler. Those that begin with `pico-` are left out, as in `send`.
            attempts_max: Replaces the queue's limit for this job.
            priority: As in `send`. If the queue lacks `fair`, it has no effect, and the server logs a warning.
            output: Stores what the handler reports and returns.
            source: The queue's source, if it has another name than the queue. It is the full name, with any automatic prefix of a token.

        Raises:
            TypeError: The value is bytes, or the key or a header is not text.
            ValueError: The job has more than 1 MiB, or a NUL character outside its value.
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
        return to_statement([to_row(self._outbox_source(source), with_options(value, options), self._inject, "the job")])

    def outbox_batch_statement(
        self,
        values: Iterable[Body | NewJob],
        *,
        key: str | None = None,
        delay: Seconds | None = None,
        deliver_at: datetime | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        priority: int | None = None,
        output: bool = False,
        source: str | None = None,
    ) -> OutboxStatement:
        """Like `outbox_statement`, for any number of jobs, including none. They keep their order.

        The options apply to every job. To give a job options of its own, such as an `id`, pass a `NewJob` in place of its value.
        """
        stream = self._outbox_source(source)
        options = NewJob(
            None, key=key, delay=delay, deliver_at=deliver_at, headers=headers, attempts_max=attempts_max, priority=priority, output=output
        )
        jobs = (with_options(value, options) for value in checked_items("outbox_batch_statement", values))
        return to_statement([to_row(stream, job, self._inject, f"job {index}") for index, job in enumerate(jobs)])

    def _outbox_source(self, source: str | None) -> str:
        """Returns `source`, or else the queue's default source.

        If the server has reported another source, this raises instead of using that. A program that relied on the report would send its
        jobs to the wrong stream whenever it started while the server was down.
        """
        if source is not None:
            return checked_source(source)
        assumed = "/" + self.name.removeprefix("/")
        reported = self._sender.reported_source(self.name)
        if reported not in (None, assumed):
            remedy = f"pass source={reported!r}, with the token's automatic prefix if it has one"
            raise ValueError(f"the source of the queue {self.name!r} is not {assumed}, and the outbox cannot look it up; {remedy}")
        return checked_source(assumed)
