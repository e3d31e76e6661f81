"""What `Queue.describe` returns."""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass


@dataclass(frozen=True)
class QueueReader:
    """A group or subscription that keeps a queue's finished jobs stored. To free them, let it catch up, or delete it."""

    #: `group` or `subscription`.
    kind: str
    #: The group's name, or the subscription's id. None if the token may not list it.
    name: str | None
    #: What it reads: the queue's source, or its stream of dead letters.
    stream: str
    #: The finished jobs that are still stored there.
    messages: int
    #: Their estimated size.
    bytes: int
    #: The seconds for which it has been behind without progress. After 7 days, the queue stops waiting for it.
    idle: float
    #: It cannot be asked what it reads, usually because its node is down or runs an older release.
    unreachable: bool = False


@dataclass(frozen=True)
class QueueStatus:
    """The number of a queue's jobs in each state. Two statuses are equal if those four numbers are."""

    #: Jobs that wait for a worker, or for an earlier job of their key.
    ready: int
    #: Jobs that workers have.
    leased: int
    #: Jobs that wait for their delay or backoff, sleep, or wait for a signal.
    delayed: int
    #: Dead letters that have not been redriven or purged.
    dead: int
    #: For how many seconds the queue really remembers ids. That is below its setting if they do not all fit, and None up to server 0.6.0.
    deduplication_kept: float | None = dataclasses.field(default=None, compare=False)
    #: The ids and unique names that were forgotten early, since the queue was last loaded.
    forgotten_ids: int = dataclasses.field(default=0, compare=False)
    #: The reader that is furthest behind, if any keeps finished jobs stored.
    slowest_reader: QueueReader | None = dataclasses.field(default=None, compare=False)
