"""Takes a job through its delays, so that a test need not wait for them."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .._durations import DAY, DELAY_MAX
from .._errors import JobError
from .._job_handle import JobHandle, JobStatus, Wait, read_job_status
from .._json import Document
from .._next_names import NEXT_SUFFIX

POLL_INTERVAL_SECONDS = 0.01
#: A job that sleeps for a wait is due within this time of the wait's end.
SNOOZE_TOLERANCE_SECONDS = 1
#: A job that still sleeps this long after a step's backoff no longer waits for that step.
HELD_BACKOFF_AGE_SECONDS = 3
#: A longer snooze is taken for a part of a wait that exceeds the longest delay.
OWN_SNOOZE_SECONDS_MAX = DELAY_MAX - DAY


@contextlib.contextmanager
def fast_forward(job: JobHandle, *, time_out: Collection[str] = ()) -> Iterator[None]:
    """Ends the delays, sleeps and backoffs of a job and its descendants, in the order in which they would pass, while the block runs.

    The block is left once the job is done, or waits only for a signal or a message that `time_out` does not name. If the job is
    taken as a message, all this applies to its taker.

    Args:
        time_out: The names of the calls of `wait_for` and `next` that time out.

    Raises:
        JobError: The job has become a dead letter.
        ValueError: The job has stopped at a wait before it has reached all that `time_out` names. It is then cancelled.
    """
    if isinstance(time_out, str) or not all(isinstance(name, str) for name in time_out):
        raise TypeError(f"time_out is {time_out!r}; pass a list of the names of waits, such as ['approval']")
    forwarder = _Forwarder(job, time_out)
    has_block_ended = threading.Event()
    is_abandoned = threading.Event()

    def advance_to_end() -> None:
        while not is_abandoned.is_set():
            # The block may still send a signal or a redrive, so only a lookup after its end is the last.
            is_last = has_block_ended.is_set()
            if not forwarder.advance() and is_last:
                return
            is_abandoned.wait(POLL_INTERVAL_SECONDS)

    with ThreadPoolExecutor(1, "picomq-fast-forward") as pool:
        advancing = pool.submit(advance_to_end)
        try:
            yield
            has_block_ended.set()
            advancing.result()
        finally:
            is_abandoned.set()
    status = forwarder.job.describe(latest=True)
    if status.state == "dead":
        raise JobError(f"job {forwarder.job.ref} has died: {status.error}", reason="dead", outcome=None)


@dataclass(frozen=True)
class _Found:
    job: JobHandle
    document: Document
    status: JobStatus


class _Forwarder:
    def __init__(self, job: JobHandle, time_out: Collection[str]) -> None:
        #: The given job, or its taker once it has been taken as a message.
        self.job = job
        self._time_out = time_out
        self._unreached = set(time_out)
        self._skipped_seconds = 0.0
        #: For each deadline, how much time had been skipped when it was set. The server's clock does not move, so it is early by that.
        self._skipped_by_deadline: dict[tuple[str, Wait], float] = {}

    def advance(self) -> bool:
        """Ends the deadline that would pass first. Returns False if the job has ended, or needs a signal or a message."""
        found = _find(self.job)
        if found.status.taken_by is not None:
            self.job = _relative(self.job, self.job._queue, found.status.taken_by)
            return True
        if found.status.state in ("done", "dead"):
            return False
        family = _find_delayed_family(found)
        if family is None:
            return True
        deadlines = [(self._time_of(member, wait), member, wait) for member in family for wait in self._deadlines_of(member.status)]
        if not deadlines:
            self._check_all_reached(family)
            return False
        at, member, wait = min(deadlines, key=lambda deadline: deadline[0])
        self._skipped_seconds = max(self._skipped_seconds, at - time.time())
        if wait.type == "retry":
            # A plain retry would redrive the job if it has died since the lookup.
            member.job._retry_as_found(member.document)
        else:
            member.job.time_out(wait.name)
            self._unreached -= {wait.name, _given_name_of(wait)}
        return True

    def _deadlines_of(self, status: JobStatus) -> list[Wait]:
        """A job's own delay has the type `retry`, as a step's backoff has, because a retry of the job ends both."""
        skippable = [wait for wait in status.waits if self._is_skippable(wait)]
        if not skippable and status.due_at is not None and _has_own_delay(status, status.due_at):
            return [Wait("retry", "", status.due_at)]
        return skippable

    def _is_skippable(self, wait: Wait) -> bool:
        if wait.type == "retry":
            return wait.until > time.time() - HELD_BACKOFF_AGE_SECONDS
        return wait.type == "sleep" or wait.name in self._time_out or _given_name_of(wait) in self._time_out

    def _time_of(self, member: _Found, wait: Wait) -> float:
        return wait.until + self._skipped_by_deadline.setdefault((member.document["ref"], wait), self._skipped_seconds)

    def _check_all_reached(self, family: list[_Found]) -> None:
        if not self._unreached:
            return
        # Nothing else can end a worker that waits for an empty queue.
        self.job.cancel()
        awaited = next((wait for member in family for wait in member.status.waits), None)
        kind = "message" if awaited is not None and awaited.is_for_next else "signal"
        name = None if awaited is None else _given_name_of(awaited)
        problem = f"job {self.job.ref} waits for the {kind} {name!r}, and has not reached {sorted(self._unreached)}"
        raise ValueError(f"{problem}; send that {kind} first, or correct time_out")


def _given_name_of(wait: Wait) -> str:
    """Returns the name that the handler has passed."""
    return wait.name.removesuffix(NEXT_SUFFIX) if wait.is_for_next else wait.name


def _find(job: JobHandle) -> _Found:
    # Only the reference leads to a job that has ended, and has given up its id.
    document = _relative(job, job._queue, job.ref)._find_latest()
    return _Found(job, document, read_job_status(job._transport, document))


def _relative(job: JobHandle, queue: str, ref: str) -> JobHandle:
    return JobHandle(job._transport, job._result_waits, queue, ref)


def _find_delayed_family(parent: _Found) -> list[_Found] | None:
    """Returns the job with its unfinished descendants, or None if any of them can go on by itself."""
    if parent.status.state != "delayed":
        return None
    if parent.status.call is None:
        return [parent]
    family = [parent]
    open_refs = set()
    calls = [step.value for step in parent.job.steps(calls=True) if step.type == "call" and not step.value_omitted]
    for queue, ref in [(call["queue"], ref) for call in calls for ref in call["refs"]]:
        child = _find_original(parent.job, queue, ref)
        if child.status.state in ("done", "dead"):
            continue
        members = _find_delayed_family(child)
        if members is None:
            return None
        family += members
        open_refs.add(ref)
    # Otherwise the parent has yet to hear of a child's end.
    children = parent.status.children
    return family if open_refs and (children is None or len(open_refs) >= children.open) else None


def _find_original(parent: JobHandle, queue: str, ref: str) -> _Found:
    """A child that is a duplicate stands for its original."""
    child = _find(_relative(parent, queue, ref))
    return child if child.status.duplicate_of is None else _find_original(parent, queue, child.status.duplicate_of)


def _has_own_delay(status: JobStatus, due_at: float) -> bool:
    """Whether the job is delayed by its send, an error or its own snooze. A wait that has lost a race may be open meanwhile."""
    if not status.waits and status.call is None:
        return True
    is_apart_from_waits = all(abs(due_at - wait.until) > SNOOZE_TOLERANCE_SECONDS for wait in status.waits)
    return is_apart_from_waits and due_at - time.time() < OWN_SNOOZE_SECONDS_MAX
