"""The method that searches a queue's finished jobs."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from types import EllipsisType
from typing import Any, Generic, Literal

from .._durations import optional_seconds, unix_milliseconds
from .._http.transport import Transport
from .._json import Document
from .._listing import Listing, checked_page_size
from .._records import Record
from .._value_types import Body, Body_co
from .base import QueueBase
from .filters import Filters, SkippedJobs


@dataclass(frozen=True, kw_only=True)
class FinishedJob(Generic[Body_co]):
    """One ending of a job. A job that died and was redriven has several."""

    ref: str
    #: The reference that `send` returned. It differs from `ref` if a redrive has moved the job.
    first_ref: str
    #: The `id` that it was sent with.
    id: str | None
    outcome: Literal["succeeded", "cancelled", "purged", "duplicate", "taken", "dead", "lost"]
    #: The attempts since the send or the last redrive.
    attempts: int
    #: When it was first delivered, in seconds since 1970.
    started_at: float | None
    #: When it ended, in seconds since 1970.
    ended_at: float
    #: Its last error. A job can succeed after an error.
    error: str | None
    #: The step or call from which that error came.
    failed_step: str | None
    #: The reference of the earlier job, if this one is a duplicate.
    duplicate_of: str | None
    #: The reference of the job that has taken this one as a message, if the outcome is `taken`.
    taken_by: str | None = None
    #: The `first_ref` of the job that has called this one.
    parent: str | None
    priority: int
    #: What the handler returned. It is None unless the job was sent with `output=True`, and the result could be kept.
    result: Any
    #: Has `json()`, `text`, `body`, `key` and `headers`. It is None if the body was a payload, or could not be kept.
    message: Record[Body_co] | None = field(compare=False)


class FinishedJobMethods(QueueBase, Generic[Body]):
    def finished_jobs(
        self,
        *,
        since: datetime | None = None,
        page_size: int | None = None,
        id: str | EllipsisType = ...,
        key: str | EllipsisType = ...,
        text: str | EllipsisType = ...,
        header: str | list[str] | EllipsisType = ...,
        where: str | list[str] | EllipsisType = ...,
        on_skipped: Callable[[SkippedJobs], object] | None = None,
    ) -> Listing[FinishedJob[Body]]:
        """Searches the stream of the setting `finished_jobs`, oldest first. Use the result with `for`, or with `async for`.

        If the queue has no such stream, or the token may not view it, it searches the kept jobs. Those are only the jobs with an id, steps
        or an output that have succeeded, were cancelled or were taken as messages, back to `kept_since` in the queue's description.

        It takes the same filters as `jobs`. It raises `PicoError` with the code `not_found` if the queue lacks that setting, and its
        `keep_finished` is 0.

        Args:
            since: Only jobs that have ended from this time on, which must have a time zone.
            page_size: The most jobs that one request fetches, 100 by default and at most 1,000.
        """
        read = functools.partial(_read_finished_job, self._transport)
        filters = Filters(on_skipped, "done", id=id, key=key, text=text, header=header, where=where)
        since_ms = None if since is None else unix_milliseconds("since", since)
        query: dict[str, object] = {"since": since_ms, "limit": checked_page_size(page_size), **filters.parameters}
        return Listing(self._transport, f"{self._path}/finished", [query], "messages", read, filters.check_page)


def _read_finished_job(transport: Transport, job: Document) -> FinishedJob:
    has_body = not job.get("bodyOmitted") and job["outcome"] != "lost"
    return FinishedJob(
        ref=job["ref"],
        first_ref=job.get("firstRef") or job["ref"],
        id=job.get("id"),
        outcome=job["outcome"],
        attempts=job["attempts"],
        started_at=optional_seconds(job.get("startedAt")),
        ended_at=job["endedAt"] / 1000,
        error=job.get("error"),
        failed_step=job.get("failedStep"),
        duplicate_of=job.get("duplicateOf"),
        taken_by=job.get("takenBy"),
        parent=job.get("parent"),
        priority=job.get("priority", 0),
        result=job.get("result"),
        message=Record(transport, job) if has_body else None,
    )
