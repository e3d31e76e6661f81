"""A queue's schedules as programs state and read them."""

from __future__ import annotations

import base64
import json
from dataclasses import dataclass, field
from datetime import timedelta, timezone, tzinfo
from typing import Any, Literal

from .._durations import DAY, Seconds, checked_seconds, optional_seconds, to_milliseconds
from .._json import Document
from .._new_jobs import NewJob, job_body, job_headers
from .._new_records import Binary
from .._records import read_body, read_headers, text_or_bytes
from .._value_types import Body_co, HasBody, returns_body

EVERY_SECONDS_MIN = 0.1
EVERY_SECONDS_MAX = 366 * DAY


@dataclass(frozen=True)
class ScheduleRun:
    """The end of one of a schedule's jobs."""

    #: Identifies the job in `Queue.job`.
    ref: str
    outcome: Literal["succeeded", "dead"]
    #: In seconds since 1970.
    ended_at: float


@dataclass(frozen=True, kw_only=True)
class QueueSchedule(HasBody[Body_co]):
    """A schedule, with its ticks and the job that it sends. It has either `cron` and `time_zone`, or `every`."""

    name: str
    cron: str | None
    time_zone: str | None
    #: The interval in seconds.
    every: float | None
    #: The next five ticks, in seconds since 1970.
    next_times: tuple[float, ...]
    #: The latest tick, or None before the first.
    last_at: float | None
    #: The latest job that has succeeded or become a dead letter, or None if none has.
    last_run: ScheduleRun | None
    body: bytes | None
    key: str | bytes | None
    headers: dict[str, str | bytes | None] = field(hash=False)

    @returns_body
    def json(self) -> Any:
        """Parses the job's body as JSON. Raises `ValueError` if it is not JSON."""
        return json.loads(self.body or b"")


def read_schedule(document: Document) -> QueueSchedule:
    run = document.get("lastRun")
    return QueueSchedule(
        name=document["name"],
        cron=document.get("cron"),
        time_zone=document.get("timeZone"),
        every=optional_seconds(document.get("everyMs")),
        next_times=tuple(time_ms / 1000 for time_ms in document["nextTimesMs"]),
        last_at=optional_seconds(document.get("lastAtMs")),
        last_run=None if run is None else ScheduleRun(run["ref"], run["outcome"], run["endedAt"] / 1000),
        body=read_body(document),
        key=text_or_bytes(document, "key"),
        headers=read_headers(document),
    )


def timing_members(cron: str | None, every: Seconds | None, time_zone: str | tzinfo | None) -> Document:
    """The server keeps the next tick only if these are unchanged, so they must be the same as the TypeScript client sends."""
    if (cron is None) == (every is None):
        raise ValueError("a schedule needs either cron or every, and not both; pass cron='0 9 * * *' or every=60, for example")
    zone = {} if time_zone is None else {"timeZone": _zone_name(time_zone)}
    if every is not None:
        return {"everyMs": to_milliseconds(checked_seconds("every", every, EVERY_SECONDS_MIN, EVERY_SECONDS_MAX)), **zone}
    if not isinstance(cron, str):
        raise TypeError(f"cron is {cron!r}; pass a str with minute, hour, day, month and weekday, such as '30 7 * * MON'")
    return {"cron": cron, **zone}


def job_members(job: NewJob) -> Document:
    if isinstance(job.value, NewJob):
        raise TypeError("the value of a schedule is a NewJob; pass its value, and its options as keyword arguments")
    # The ticks do not belong to the trace in which the schedule happens to be declared.
    headers = [{"name": name, "value_b64": _to_base64(f"the header {name}", value)} for name, value in job_headers(job, inject=None)]
    return {"body_b64": _to_base64("the body", job_body(job)), "key_b64": _to_base64("the key", job.key), "headers": headers}


def _zone_name(zone: str | tzinfo) -> str:
    if isinstance(zone, str):
        return zone
    # The local zone that `astimezone` finds in a London winter also has the offset 0, but another name.
    if isinstance(zone, timezone) and zone.utcoffset(None) == timedelta(0) and zone.tzname(None) == "UTC":
        return "UTC"
    # A `ZoneInfo` has a `key`, and a zone of pytz has a `zone`.
    name = getattr(zone, "key", None) or getattr(zone, "zone", None)
    if not isinstance(name, str):
        raise ValueError(f"time_zone is {zone!r}, which has no IANA name; pass a name such as 'Europe/Berlin', or its ZoneInfo")
    return name


def _to_base64(name: str, value: str | bytes | None) -> str | None:
    if value is None:
        return None
    if not isinstance(value, str | Binary):
        raise TypeError(f"{name} is {value!r}; pass a str or bytes")
    return base64.b64encode(value.encode() if isinstance(value, str) else value).decode()
