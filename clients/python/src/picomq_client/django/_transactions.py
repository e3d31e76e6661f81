"""Refuses a step inside the handler's own transaction. A sleep or a failure would roll its writes back, and it would never run again.

A sleep, a wait or a call is allowed there: it rolls back only writes outside steps, which the next delivery repeats. A call gets a warning,
because its children may have been given the ids of those rows.

A step may run inside the transaction of an outer step, but is not replayed there. The outer step runs again only after a failure, a sleep
or a crash, and no record says whether it had committed.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

from asgiref.sync import sync_to_async
from django import db
from django.core.exceptions import ImproperlyConfigured

from .._worker.job import Job
from .._worker.steps.guard import StepGuard, StepRefused

#: The queues that have had the warning about a call. Every job would otherwise repeat it.
_warned_queues: set[str] = set()


class TransactionGuard(StepGuard):
    def __init__(self, job: Job) -> None:
        self._lease = job._lease
        self._outer_atomic_blocks = job._outer_atomic_blocks
        #: Those of the job's thread.
        self._connections: list[Any] = []
        self._running_steps: set[str] = set()

    def watch_this_thread(self) -> None:
        """Call it on the thread that will run the job's queries, before the first. It connects to no database."""
        for alias in db.connections:
            # A worker may lack the driver of a database that it never uses.
            with contextlib.suppress(ImproperlyConfigured):
                self._connections.append(db.connections[alias])

    @contextlib.contextmanager
    def around_step(self, name: str) -> Iterator[None]:
        self._check_this_thread(name)
        with self._running(name):
            yield

    @contextlib.asynccontextmanager
    async def around_async_step(self, name: str) -> AsyncIterator[None]:
        """Concurrent tasks share the job's connections. So while another step runs, a transaction counts as that step's."""
        if not self._running_steps and self._may_be_in_transaction():
            # The job's thread may be in an atomic function for another task. That will have ended before this check gets its turn.
            await sync_to_async(self._check_this_thread)(name)
        with self._running(name):
            yield

    def check_inner_replay(self, name: str) -> None:
        if (alias := self._database_in_transaction()) is not None:
            problem = f"the step {name!r} is stored, but its writes to the database {alias!r} may have been rolled back"
            reason = "it is inside the transaction of an outer step that did not finish"
            remedy = "move transaction.atomic into the inner step's function, rename that step if it must run again, and redrive the job"
            raise StepRefused(f"{problem}, because {reason}; {remedy}")

    async def check_inner_replay_async(self, name: str) -> None:
        if self._may_be_in_transaction():
            await sync_to_async(self.check_inner_replay)(name)

    def note_call(self, name: str) -> None:
        if self._lease.queue in _warned_queues or (alias := self._database_in_transaction()) is None:
            return
        _warned_queues.add(self._lease.queue)
        problem = f"job {self._lease.ref} makes the call {name!r} inside a transaction on the database {alias!r}"
        risk = "the children cannot see its rows, which are rolled back and get other ids if the job sleeps"
        self._lease.warn(f"{problem}, so {risk}; commit the rows in a step before the call")

    async def note_call_async(self, name: str) -> None:
        if self._lease.queue not in _warned_queues and not self._running_steps and self._may_be_in_transaction():
            await sync_to_async(self.note_call)(name)

    @contextlib.contextmanager
    def _running(self, name: str) -> Iterator[None]:
        self._running_steps.add(name)
        try:
            yield
        finally:
            self._running_steps.discard(name)

    def _check_this_thread(self, name: str) -> None:
        if (alias := self._database_in_transaction()) is not None:
            problem = f"the step {name!r} cannot run inside the handler's transaction on the database {alias!r}"
            reason = "a sleep or a failure would roll back its writes after the step is stored"
            raise StepRefused(f"{problem}, because {reason}; move transaction.atomic into the step's function, and redrive the job")

    def _may_be_in_transaction(self) -> bool:
        """Whether the job's thread has a transaction, which may be that of another task."""
        return any(map(self._has_new_transaction, self._connections))

    def _database_in_transaction(self) -> str | None:
        """Returns the alias of a database on which this thread has begun a transaction since the job's start."""
        return next((each.alias for each in db.connections.all(initialized_only=True) if self._has_new_transaction(each)), None)

    def _has_new_transaction(self, connection: Any) -> bool:
        if connection.atomic_blocks:
            new_blocks = connection.atomic_blocks[self._outer_atomic_blocks.get(connection, 0) :]
            # A test's hook may lend the test's connection to the job's thread.
            return not all(block._from_testcase for block in new_blocks)
        # The handler may have called `set_autocommit(False)`.
        return connection.connection is not None and connection.settings_dict["AUTOCOMMIT"] and not connection.autocommit
