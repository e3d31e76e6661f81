"""What `Queue.describe` returns."""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from .._durations import optional_seconds
from .._http.messages import Response
from .._json import Document
from .settings import QueueSettings, read_settings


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
    #: It cannot be asked what it reads, usually because its node is down.
    unreachable: bool = False


@dataclass(frozen=True)
class PausedKey:
    """A key whose jobs are not delivered for some time. See `Queue.pause_key`."""

    #: A key that is not UTF-8, or has more than 1,024 bytes, is shortened to a text that `pause_key` and `resume_key` accept too.
    key: str
    #: When the pause ends, in seconds since 1970.
    until: float


@dataclass(frozen=True)
class QueueStatus:
    """The number of a queue's jobs in each state, and its settings. Two statuses are equal if their first four numbers are."""

    #: Jobs that wait for a worker, or for their key.
    ready: int
    #: Jobs that workers have.
    leased: int
    #: Jobs that wait for their delay or backoff, sleep, or wait for a signal.
    delayed: int
    #: Dead letters that have not been redriven or purged.
    dead: int
    #: For how many seconds the queue really remembers ids. That is below its setting if they do not all fit.
    deduplication_kept: float = dataclasses.field(default=0, compare=False)
    #: The ids and unique names that were forgotten early, since the queue was last loaded.
    forgotten_ids: int = dataclasses.field(default=0, compare=False)
    #: The reader that is furthest behind, if any keeps finished jobs stored.
    slowest_reader: QueueReader | None = dataclasses.field(default=None, compare=False)
    #: Those of the ready jobs that wait for their key: for an earlier job of it, for its rate, or for the end of its pause.
    blocked: int = dataclasses.field(default=0, compare=False)
    #: The seconds since the oldest unfinished job first became due, or 0 if there is none.
    oldest_age: float = dataclasses.field(default=0, compare=False)
    #: The jobs that have succeeded so far.
    succeeded: int = dataclasses.field(default=0, compare=False)
    #: The attempts that have failed so far.
    failed: int = dataclasses.field(default=0, compare=False)
    #: The jobs that retention, a trim or a delete has removed before they had finished.
    lost: int = dataclasses.field(default=0, compare=False)
    #: Why the queue cannot take new jobs or store dead letters, or None if it can.
    stalled: str | None = dataclasses.field(default=None, compare=False)
    settings: QueueSettings = dataclasses.field(default_factory=QueueSettings, compare=False, repr=False)
    #: When a worker last asked for jobs, in seconds since 1970, or now while one waits. None if none has since `coordinated_since`.
    last_receive_at: float | None = dataclasses.field(default=None, compare=False)
    #: When the queue was last loaded, as it is after a restart, a move or a time without use.
    coordinated_since: float = dataclasses.field(default=0, compare=False)
    #: The waiting jobs that a fair queue has not read yet, and so cannot choose, whatever their priority. None without `fair`.
    out_of_view: int | None = dataclasses.field(default=None, compare=False)
    #: Whether the node is short of memory, and has not read all jobs. Delayed, invalid and duplicate ones may then count as ready.
    estimated: bool = dataclasses.field(default=False, compare=False)
    #: Those of the ready jobs that need not wait for their key, which is an estimate in a long backlog.
    runnable: int = dataclasses.field(default=0, compare=False)
    #: The number of paused keys.
    paused_key_count: int = dataclasses.field(default=0, compare=False)
    #: Up to 100 of the paused keys. It is empty if the token may not view jobs.
    paused_keys: tuple[PausedKey, ...] = dataclasses.field(default=(), compare=False)
    #: Those of the ready jobs that wait because their parent or an earlier ancestor is dead.
    children_of_dead_parents: int = dataclasses.field(default=0, compare=False)
    #: About when the oldest kept job has ended, in seconds since 1970. None if the queue has no kept jobs.
    kept_since: float | None = dataclasses.field(default=None, compare=False)


def read_status(response: Response) -> QueueStatus:
    states = ("ready", "leased", "delayed", "dead")
    status = response.document(*states)
    reader = status.get("slowestReader")
    return QueueStatus(
        **{state: status[state] for state in states},
        deduplication_kept=status["deduplicationKeptMs"] / 1000,
        forgotten_ids=status["forgottenIds"],
        slowest_reader=None if reader is None else _read_reader(reader),
        blocked=status["blocked"],
        oldest_age=status["oldestAgeMs"] / 1000,
        succeeded=status["succeeded"],
        failed=status["failed"],
        lost=status["lost"],
        stalled=status["stalled"],
        settings=read_settings(status),
        last_receive_at=optional_seconds(status["lastReceiveAtMs"]),
        coordinated_since=status["coordinatedSinceMs"] / 1000,
        out_of_view=status.get("outOfView"),
        estimated=status.get("estimated", False),
        runnable=status["runnable"],
        paused_key_count=status.get("pausedKeyCount", 0),
        paused_keys=tuple(read_paused_key(item) for item in status.get("pausedKeys", [])),
        children_of_dead_parents=status.get("childrenOfDeadParents", 0),
        kept_since=optional_seconds(status.get("keptSinceMs")),
    )


def read_paused_key(item: Document) -> PausedKey:
    return PausedKey(item["key"], item["untilMs"] / 1000)


def _read_reader(reader: Document) -> QueueReader:
    fields = {name: reader[name] for name in ("kind", "name", "stream", "messages", "bytes")}
    return QueueReader(**fields, idle=reader["idleMs"] / 1000, unreachable=reader.get("unreachable", False))
