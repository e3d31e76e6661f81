"""Makes a task that is enqueued in a transaction start at the commit, and cancels it at a rollback.

`enqueue` must return a result, whose id is the reference of a stored job. So the job is *held*: it is sent at once with the delay
`commit_wait`, and *released* from that delay at the commit.

Invariants:
- A task is cancelled only if its transaction is known to be rolled back. After a crash, a failed release or a commit whose response was
  lost, it runs when its delay ends.
- A task waits for every transaction that its thread has open, because it may read any of those databases. A rollback of any cancels it.
- A task is released early for a caller that waits for it, unless another thread still has one of its transactions open.
- A release never raises, because the commit has succeeded.
"""

from __future__ import annotations

import functools
import threading
import time
from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Any

from django import db

from ..._concurrency.per_process import PerProcess
from ..._errors import PicoError
from ..._job_handle import result_wait_listeners
from ..._log import log
from ..._new_jobs import current_time
from .queues import TaskQueues
from .rollbacks import cancel_tasks
from .transaction_ends import TransactionEnd, TransactionWatch

#: Django has no call that waits for a result. A caller counts as waiting once it has read the result this often, and for this long.
POLLING_READS_MIN = 3
POLLING_SECONDS_MIN = 1.0


@dataclass
class HeldTask:
    queues: TaskQueues
    queue_name: str
    ref: str
    #: When the job's delay ends, in seconds since 1970.
    due_at: float
    #: False if the task's own delay outlasts `commit_wait`. The job then has that delay, which the commit must not end.
    needs_release: bool
    #: Those whose transaction has not ended.
    connections: list[Any] = field(default_factory=list)
    is_released: bool = False
    is_cancelled: bool = False
    read_count: int = 0
    #: A value of `time.monotonic()`.
    first_read_at: float | None = None


class _HeldTasks:
    """The tasks that need a release, and are neither released, cancelled nor due."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_ref: OrderedDict[str, HeldTask] = OrderedDict()

    def add(self, task: HeldTask) -> None:
        now = current_time()
        with self._lock:
            while self._by_ref and next(iter(self._by_ref.values())).due_at < now:
                self._by_ref.popitem(last=False)
            self._by_ref[task.ref] = task

    def remove(self, ref: str) -> None:
        with self._lock:
            self._by_ref.pop(ref, None)

    def find(self, ref: str) -> HeldTask | None:
        return self._by_ref.get(ref)

    def of_backend(self, queues: TaskQueues) -> list[HeldTask]:
        with self._lock:
            return [task for task in self._by_ref.values() if task.queues is queues]


_held = PerProcess(_HeldTasks)


def connections_in_transaction() -> list[Any]:
    """Returns the connections of this thread whose commit a task can wait for. That of a test never comes."""
    found = []
    for connection in db.connections.all(initialized_only=True):
        if any(block._from_testcase for block in connection.atomic_blocks):
            continue
        if connection.in_atomic_block and connection.commit_on_exit:
            found.append(connection)
        elif connection.connection is not None and not connection.autocommit:
            _warn_of_manual_transactions(connection.alias)
    return found


def follow_transactions(task: HeldTask, connections: list[Any]) -> None:
    task.connections = list(connections)
    for connection in connections:
        if not hasattr(connection, "picomq_tasks"):
            connection.picomq_tasks = TransactionWatch(connection, functools.partial(_end_transaction, connection))
        connection.picomq_tasks.add(task)
    if task.needs_release:
        _held.get().add(task)


def _end_transaction(connection: Any, tasks: list[HeldTask], end: TransactionEnd) -> None:
    for task in tasks:
        task.connections.remove(connection)
    waiting = [task for task in tasks if not task.is_released and not task.is_cancelled]
    if end == "rolled back":
        _cancel(waiting)
    elif end == "committed":
        committed = [task for task in waiting if not task.connections]
        _warn_if_overdue(committed, "before the commit")
        _release([task for task in committed if task.needs_release])


def _cancel(tasks: list[HeldTask]) -> None:
    _warn_if_overdue(tasks, "despite the rollback")
    refs_by_queue: dict[tuple[TaskQueues, str], list[str]] = {}
    for task in tasks:
        task.is_cancelled = True
        _held.get().remove(task.ref)
        refs_by_queue.setdefault((task.queues, task.queue_name), []).append(task.ref)
    cancel_tasks(refs_by_queue)


def release_now(ref: object) -> None:
    """For a thread that waits for the task's result, and so would never get to its commit."""
    if (task := _find_releasable(ref)) is not None:
        _release([task])


result_wait_listeners.append(release_now)


def release_if_polled(ref: object) -> None:
    """For each read of a result. A view that only shows the task's status must not start it before its rows exist."""
    task = _find_releasable(ref)
    if task is None:
        return
    now = time.monotonic()
    task.read_count += 1
    if task.first_read_at is None:
        task.first_read_at = now
    if task.read_count >= POLLING_READS_MIN and now - task.first_read_at >= POLLING_SECONDS_MIN:
        _release([task])


def release_all_now(queues: TaskQueues) -> None:
    _release([task for task in _held.get().of_backend(queues) if not _waits_for_other_thread(task)])


def _find_releasable(ref: object) -> HeldTask | None:
    task = _held.get().find(ref) if isinstance(ref, str) else None
    return None if task is None or _waits_for_other_thread(task) else task


def _waits_for_other_thread(task: HeldTask) -> bool:
    own = db.connections.all(initialized_only=True)
    return any(connection not in own for connection in list(task.connections))


def _release(tasks: list[HeldTask]) -> None:
    """It gives a backend up at its first temporary error, so that an outage costs the caller one timeout, and not one for each queue."""
    by_queue: dict[tuple[TaskQueues, str], dict[str, HeldTask]] = {}
    for task in tasks:
        by_queue.setdefault((task.queues, task.queue_name), {})[task.ref] = task
    outages: dict[TaskQueues, PicoError] = {}
    for (queues, name), left in by_queue.items():
        error = outages.get(queues) or _release_in_queue(queues, name, left)
        if error is None:
            continue
        if error.is_temporary:
            outages[queues] = error
        text = "queue %s: failed to release %d tasks, such as %s (%s); they start up to %g s late"
        log.warning(text, name, len(left), next(iter(left)), error, queues.options.commit_wait)


def _release_in_queue(queues: TaskQueues, name: str, tasks_by_ref: dict[str, HeldTask]) -> PicoError | None:
    """Removes the tasks that it has released from the dict, and returns the error that has stopped it, if any."""
    try:
        for ref in queues.end_first_delays(name, list(tasks_by_ref)):
            tasks_by_ref.pop(ref).is_released = True
            _held.get().remove(ref)
    except PicoError as error:
        return error
    return None


def _warn_if_overdue(tasks: list[HeldTask], when: str) -> None:
    now = current_time()
    if overdue := [task for task in tasks if task.due_at < now]:
        first = overdue[0]
        text = (
            "queue %s: a transaction has outlasted the backend's commit_wait of %g s, so %d of its tasks, such as %s, "
            "may have run %s; raise that option, or use shorter transactions"
        )
        log.warning(text, first.queue_name, first.queues.options.commit_wait, len(overdue), first.ref, when)


@functools.cache
def _warn_of_manual_transactions(alias: str) -> None:
    """It warns once for each database."""
    text = "autocommit is off on the database %r, so a task can run before the commit; use transaction.atomic, or enqueue after the commit"
    log.warning(text, alias)
