"""Refuses a step inside the handler's own transaction. A sleep or a failure would roll its writes back, and it would never run again.

A sleep, a wait or a call is allowed there: it rolls back only writes outside steps, which the next delivery repeats.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

from asgiref.sync import sync_to_async
from django import db
from django.core.exceptions import ImproperlyConfigured

from .._worker.steps.guard import StepGuard, StepRefused


class TransactionGuard(StepGuard):
    def __init__(self) -> None:
        #: The connections of the job's thread, each with the number of atomic blocks that were open before the job.
        self._outer_depths: dict[Any, int] = {}
        self._running_steps: set[str] = set()

    def watch_this_thread(self) -> None:
        """Call it on the thread that will run the job's queries, before the first. It connects to no database."""
        depths = {}
        for alias in db.connections:
            # A worker may lack the driver of a database that it never uses.
            with contextlib.suppress(ImproperlyConfigured):
                connection = db.connections[alias]
                depths[connection] = len(connection.atomic_blocks)
        self._outer_depths = depths

    @contextlib.contextmanager
    def around_step(self, name: str) -> Iterator[None]:
        self._check_this_thread(name)
        with self._running(name):
            yield

    @contextlib.asynccontextmanager
    async def around_async_step(self, name: str) -> AsyncIterator[None]:
        """Concurrent tasks share the job's connections. So while another step runs, a transaction counts as that step's."""
        if not self._running_steps and any(map(self._has_new_transaction, self._outer_depths)):
            # The job's thread may be in an atomic function for another task. That will have ended before this check gets its turn.
            await sync_to_async(self._check_this_thread)(name)
        with self._running(name):
            yield

    @contextlib.contextmanager
    def _running(self, name: str) -> Iterator[None]:
        self._running_steps.add(name)
        try:
            yield
        finally:
            self._running_steps.discard(name)

    def _check_this_thread(self, name: str) -> None:
        for connection in db.connections.all(initialized_only=True):
            if self._has_new_transaction(connection):
                problem = f"the step {name!r} cannot run inside the handler's transaction on the database {connection.alias!r}"
                reason = "a sleep or a failure would roll back its writes after the step is stored"
                raise StepRefused(f"{problem}, because {reason}; move transaction.atomic into the step's function, and redrive the job")

    def _has_new_transaction(self, connection: Any) -> bool:
        if connection.atomic_blocks:
            return len(connection.atomic_blocks) > self._outer_depths.get(connection, 0)
        # The handler may have called `set_autocommit(False)`.
        return connection.connection is not None and connection.settings_dict["AUTOCOMMIT"] and not connection.autocommit
