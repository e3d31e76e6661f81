"""The attempts of one step: its options, and which attempt the current code belongs to."""

from __future__ import annotations

import contextvars
import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

from ..._durations import DELAY_MAX, Seconds, to_milliseconds, to_seconds
from ..leases import Lease
from . import checks


class StopEvent(Protocol):
    def is_set(self) -> bool: ...


@dataclass(frozen=True)
class StepOptions:
    """They are checked only when a step is called, so that a mistake halts the delivery, and never reaches the handler's `except`."""

    attempts_max: float | None = None
    backoff: Seconds | None = None
    stop: StopEvent | None = None
    unknown: Mapping[str, object] = field(default_factory=dict)
    #: The worker's stop event, if the handler has passed that as `stop`.
    worker_stop: StopEvent | None = None

    def check(self, name: str) -> None:
        if self.unknown:
            raise checks.mistake(name, f"has the option {next(iter(self.unknown))}; pass attempts_max, backoff or stop")
        limit = self.attempts_max
        if limit not in (None, math.inf) and not (type(limit) is int and limit >= 1):
            raise checks.mistake(name, f"has {limit!r} as attempts_max; pass a whole number of at least 1, or math.inf")
        if self.stop is not None and not callable(getattr(self.stop, "is_set", None)):
            raise checks.mistake(name, f"has {self.stop!r} as stop; pass a threading.Event or an asyncio.Event")
        try:
            is_valid = self.backoff is None or 0 <= to_seconds("backoff", self.backoff) <= DELAY_MAX
        except (TypeError, ValueError):
            is_valid = False
        if not is_valid:
            raise checks.mistake(name, f"has {self.backoff!r} as backoff; pass a number of seconds or a timedelta, of up to 30 days")

    def backoff_milliseconds(self) -> int | None:
        return None if self.backoff is None else to_milliseconds(to_seconds("backoff", self.backoff))

    def is_stopped(self) -> bool:
        return self.stop is not None and self.stop.is_set()

    def without_stops_of_worker(self, worker_stop: StopEvent | None, cancellation: StopEvent) -> StepOptions:
        """These two events end a delivery. They neither fail a step, nor say that it has lost a race."""
        if self.stop is cancellation:
            return replace(self, stop=None)
        return replace(self, stop=None, worker_stop=worker_stop) if self.stop is not None and self.stop is worker_stop else self

    def is_handed_over(self) -> bool:
        """Whether the step is left to the next worker."""
        return self.worker_stop is not None and self.worker_stop.is_set()


NO_OPTIONS = StepOptions()


@dataclass
class StepAttempt:
    """One run of a step's function."""

    lease: Lease
    step: str
    number: int
    is_last: bool
    #: A task that the function has started inherits its context, and may outlive it.
    has_ended: bool = False


#: It is set in a step's function, and in `on_error` for that function's error.
current_attempt: contextvars.ContextVar[StepAttempt | None] = contextvars.ContextVar("picomq_step_attempt", default=None)


def step_attempt_of(lease: Lease) -> StepAttempt | None:
    """A worker that runs inside a step passes that step's context on to jobs of its own."""
    attempt = current_attempt.get()
    return attempt if attempt is not None and attempt.lease is lease else None
