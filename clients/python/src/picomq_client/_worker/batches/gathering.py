"""Gathers the jobs of a worker into batches, and decides when each batch starts. The caller holds the worker's lock.

The worker has a slot for each job of `concurrency` full batches. A batch that takes no more jobs counts as full, however few it has. So the
worker receives nothing while all its batches run, and leaves those jobs to other workers.

A batch goes through these phases:
- `filling`: it takes the jobs that arrive, until it is full or has waited for `wait`. At most one batch takes jobs.
- `completing`: it could start, but is not full. A response may have fewer jobs than are ready, above all if they are large. So the worker
  ends its poll, and asks for the missing jobs without waiting.
- `closed`: it starts as soon as fewer than `concurrency` batches run.

A job that has failed before gets a batch of its own. So a bad job costs each of its neighbours one attempt, and dies alone. If that
batch cannot start immediately, the job is released: it may be on its last attempt, which a crash would use up, and other workers may be
idle. A released job has still used up some of its queue's or key's rate, so each receive asks for only one retry.
"""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, field
from typing import Literal

from ..._json import Document
from .member import Member
from .options import BatchSettings

#: A response with this many bytes of jobs may have been cut short by the server's limit of 4 MiB, so another request follows it.
LARGE_RESPONSE_BYTES = 512 * 1024
#: How long a batch waits for each response with its missing jobs. That matters only in an outage.
COMPLETING_SECONDS_MAX = 5


@dataclass(eq=False)
class WaitingBatch:
    #: The monotonic time at which its phase ends.
    due_at: float
    #: Whether it is for one job that must run alone.
    is_alone: bool
    members: list[Member] = field(default_factory=list)
    phase: Literal["filling", "completing", "closed"] = "filling"
    #: Whether it has waited for more jobs or for another batch, so that one of its jobs may have been cancelled meanwhile.
    has_waited: bool = False


def _must_run_alone(message: Document) -> bool:
    return bool(message["attempt"] > 1 or message.get("alone"))


class Gathering:
    def __init__(self, settings: BatchSettings) -> None:
        self._settings = settings
        #: The batches that have not started, in the order in which they will.
        self._waiting: list[WaitingBatch] = []
        #: The one among them that takes jobs.
        self._open: WaitingBatch | None = None
        #: The one for which the current poll was started.
        self._polled_for: WaitingBatch | None = None
        self._running_count = 0
        #: The slots that closed and running batches occupy without having jobs for them.
        self.empty_slots = 0
        #: The size of the jobs that have arrived since that poll started.
        self._received_bytes = 0

    def is_completing(self) -> bool:
        """Whether a poll must return immediately, because a batch is waiting for its response."""
        return self._open is not None and self._open.phase == "completing"

    def due_at(self) -> float:
        """Returns when the batch that is filling has waited long enough."""
        return self._open.due_at if self._open is not None and self._open.phase == "filling" else math.inf

    def slots_to_fill(self, slots: int, *, are_last: bool) -> int:
        """Returns as many of the slots as make whole batches. The last jobs of a process's quota need not make one."""
        size = self._settings.size
        missing = size - (0 if self._open is None else len(self._open.members))
        if slots < missing and not are_last:
            return 0
        further_batches = max(0, slots - missing) // size
        return slots if are_last else missing + further_batches * size

    def accepts(self, message: Document) -> bool:
        """Returns False if the job must be released."""
        closed_count = len(self._waiting) - (0 if self._open is None else 1)
        return not _must_run_alone(message) or self._running_count + closed_count < self._settings.concurrency

    def add(self, member: Member) -> None:
        job = member.job
        must_run_alone = _must_run_alone(member.message)
        batch = None if must_run_alone else self._open
        if batch is None:
            batch = WaitingBatch(due_at=time.monotonic() + self._settings.wait, is_alone=must_run_alone)
            # A job that runs alone goes ahead of the batch that takes jobs, and behind the closed ones.
            self._waiting.insert(len(self._waiting) if self._open is None else self._waiting.index(self._open), batch)
        batch.members.append(member)
        self._received_bytes += sum(len(part or "") for part in (job.body, job.key, *job.headers.values()))
        if must_run_alone or len(batch.members) == self._settings.size:
            self._close(batch)
        else:
            self._open = batch

    def begin_completing_poll(self) -> None:
        self._polled_for = self._open
        self._received_bytes = 0

    def end_completing_poll(self) -> None:
        """Call it once the poll's jobs have been added. It does nothing if no such poll has begun."""
        batch = self._polled_for
        self._polled_for = None
        if batch is None or batch is not self._open:
            return
        if self._received_bytes < LARGE_RESPONSE_BYTES:
            self._close(batch)
        else:
            self._begin_completing(batch)

    def stop_filling(self) -> None:
        if self._open is not None:
            self._close(self._open)

    def take_startable(self, *, is_receiving: bool) -> list[WaitingBatch]:
        """Removes the batches that can start now. Call `note_end` for each. `is_receiving` says whether more jobs may arrive soon."""
        now = time.monotonic()
        # A batch that is due lets only one retry go ahead. Each further request for its missing jobs could bring another.
        is_due = self._open is not None and (self._open.phase == "completing" or now >= self._open.due_at)
        if is_due and any(batch.is_alone for batch in self._waiting):
            self.stop_filling()
        room = self._settings.concurrency - self._running_count
        startable = []
        for batch in self._waiting:
            if room == 0 or (batch.phase == "filling" and now < batch.due_at):
                batch.has_waited = True
                continue
            room -= 1
            is_overdue = batch.phase == "completing" and now >= batch.due_at
            if batch.phase != "closed" and (is_overdue or not is_receiving):
                self._close(batch)
            if batch.phase == "filling":
                self._begin_completing(batch)
            if batch.phase == "closed":
                startable.append(batch)
        for batch in startable:
            self._waiting.remove(batch)
        self._running_count += len(startable)
        return startable

    def note_delay(self) -> None:
        """Call it in place of `take_startable` while the worker can start no handler."""
        for batch in self._waiting:
            batch.has_waited = True

    def note_end(self, job_count: int) -> None:
        self._running_count -= 1
        self.empty_slots -= self._settings.size - job_count

    def take_all(self) -> list[Member]:
        """Removes all jobs whose batches have not started."""
        self.stop_filling()
        members = [member for batch in self._waiting for member in batch.members]
        self.empty_slots -= len(self._waiting) * self._settings.size - len(members)
        self._waiting = []
        return members

    def _begin_completing(self, batch: WaitingBatch) -> None:
        batch.phase = "completing"
        batch.due_at = time.monotonic() + COMPLETING_SECONDS_MAX

    def _close(self, batch: WaitingBatch) -> None:
        batch.phase = "closed"
        if batch is self._open:
            self._open = None
        self.empty_slots += self._settings.size - len(batch.members)
