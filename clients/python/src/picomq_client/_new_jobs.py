"""A job before it is sent, and the record that it becomes."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, replace
from datetime import datetime
from typing import Any

from ._durations import DELAY_MAX, Seconds, checked_seconds, to_milliseconds
from ._lazy_text import resolve_text
from ._new_records import Binary, Headers, encode_record, header_list
from ._priority import priority_headers
from ._stored_bytes import encode_with_bytes

#: Adds the headers of the current trace to a dict.
Inject = Callable[[dict[str, str]], object]

NAME_BYTES_MAX = 1024
ATTEMPTS_MAX = 1_000_000


@dataclass(frozen=True)
class NewJob:
    """A value with options of its own, for `Queue.send_many` and `Queue.outbox_batch_statement`. The options are those of `Queue.send`."""

    value: object
    _: KW_ONLY
    key: str | bytes | None = None
    id: str | None = None
    unique: str | None = None
    delay: Seconds | None = None
    deliver_at: datetime | None = None
    headers: Headers | None = None
    attempts_max: int | None = None
    priority: int | None = None
    output: bool | None = None

    def __post_init__(self) -> None:
        if self.key is not None:
            object.__setattr__(self, "key", resolve_text(self.key))


def current_time() -> float:
    """The clock on which delays count. A test node keeps it real only in the modules that are loaded by its start, as this one is."""
    return time.time()


def checked_inject(inject: Inject | None) -> Inject | None:
    if inject is not None and (not callable(inject) or inspect.iscoroutinefunction(inject)):
        raise TypeError(f"inject is {inject!r}; pass a plain function that adds headers to a dict, such as opentelemetry.propagate.inject")
    return inject


def encode_job(job: NewJob, inject: Inject | None) -> bytes:
    return encode_record(job_body(job), job.key, job_headers(job, inject))


def with_options(value: object, options: NewJob) -> NewJob:
    """If the value is a `NewJob`, its own options come before `options`."""
    if not isinstance(value, NewJob):
        return replace(options, value=value)
    own: dict[str, Any] = {name: given for name, given in vars(value).items() if given is not None}
    # These two are forms of one option, so either replaces both.
    if "delay" in own or "deliver_at" in own:
        options = replace(options, delay=None, deliver_at=None)
    return replace(options, **own)


def job_body(job: NewJob) -> bytes:
    return bytes(job.value) if isinstance(job.value, Binary) else encode_with_bytes(job.value)


def job_headers(job: NewJob, inject: Inject | None) -> list[tuple[str, str | bytes | None]]:
    """Returns all headers of a new job: those given, those of the trace, and those for its options."""
    injected = _injected_headers(inject)
    given = [(name, value) for name, value in _own_headers(job.headers) if name not in injected]
    return [*given, *injected.items(), *_option_headers(job)]


def _injected_headers(inject: Inject | None) -> dict[str, str | bytes]:
    headers: dict[str, str] = {}
    if inject is not None:
        inject(headers)
    # A hook may assign None while no trace is active.
    return {name: value for name, value in header_list(headers) if value is not None}


def _own_headers(headers: Headers | None) -> list[tuple[str, str | bytes | None]]:
    """A handler may pass its job's headers on. With that job's id among them, the new jobs would be dropped as duplicates."""
    return [(name, value) for name, value in header_list(headers) if not (isinstance(name, str) and name.startswith("pico-"))]


def _option_headers(job: NewJob) -> list[tuple[str, str]]:
    headers = []
    if job.delay is not None and job.deliver_at is not None:
        raise ValueError("delay cannot be combined with deliver_at; pass one of them")
    if job.delay is not None:
        headers.append(("pico-deliver-at", str(_end_of_delay_ms(job.delay))))
    if job.deliver_at is not None:
        headers.append(("pico-deliver-at", str(_deliver_at_ms(job.deliver_at))))
    if job.id is not None:
        headers.append(("pico-message-id", _checked_name("id", job.id)))
    if job.unique is not None:
        headers.append(("pico-unique", _checked_name("unique", job.unique)))
    if job.attempts_max is not None:
        if type(job.attempts_max) is not int or not 1 <= job.attempts_max <= ATTEMPTS_MAX:
            raise ValueError(f"attempts_max is {job.attempts_max!r}; pass an int from 1 to {ATTEMPTS_MAX}")
        headers.append(("pico-attempts-max", str(job.attempts_max)))
    headers += priority_headers(job.priority)
    if job.output:
        headers.append(("pico-output", "true"))
    return headers


def _end_of_delay_ms(delay: Seconds) -> int:
    if isinstance(delay, datetime):
        raise TypeError(f"delay is the time {delay}; pass it as deliver_at")
    seconds = checked_seconds("delay", delay, 0, DELAY_MAX)
    # No delay must not become one if this machine's clock is ahead.
    return 0 if seconds == 0 else to_milliseconds(current_time() + seconds)


def _deliver_at_ms(deliver_at: datetime) -> int:
    if not isinstance(deliver_at, datetime):
        raise TypeError(f"deliver_at is {deliver_at!r}; pass a datetime with a time zone, or pass a duration as delay")
    if deliver_at.utcoffset() is None:
        remedy = "add .replace(tzinfo=timezone.utc) if it is in UTC, or .astimezone() if it is in this machine's time"
        raise ValueError(f"deliver_at is {deliver_at}, which has no time zone; {remedy}")
    # Compare timestamps, because the difference of two datetimes in one zone ignores a change to or from summer time.
    timestamp = deliver_at.timestamp()
    if timestamp > current_time() + DELAY_MAX:
        remedy = "pass an earlier time, and let the handler wait for the rest with job.sleep"
        raise ValueError(f"deliver_at is {deliver_at}, which is more than 30 days (720 hours) from now; {remedy}")
    # The header cannot hold a time before 1970.
    return to_milliseconds(max(0, timestamp))


def _checked_name(option: str, name: str) -> str:
    name = resolve_text(name)
    if not isinstance(name, str):
        raise TypeError(f"{option} is {name!r}; pass a str")
    if not 1 <= len(name.encode()) <= NAME_BYTES_MAX:
        raise ValueError(f"{option} has {len(name.encode())} bytes; pass 1 to {NAME_BYTES_MAX}")
    return name
