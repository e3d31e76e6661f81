"""Looks after the database connections of a job, as Django does for a web request."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from django import db

from .._worker.job import Job
from ._job_thread import job_thread
from ._transactions import TransactionGuard


class _HookGuard(TransactionGuard):
    """Unlike the guard that `picomq-worker` gives every job, it knows the thread of an async job's queries."""


class DjangoJob:
    """The hook for a worker's `around`, for plain and async handlers.

    It closes or returns the job's database connections, and gives an async job its own thread and connections. It refuses a step that
    would run inside the handler's own transaction, which makes the job a dead letter.

    A transaction that is open before the job, such as that of a test, keeps its connection and may contain steps.
    """

    def __init__(self, job: Job | None) -> None:
        self._job = job
        self._exits = contextlib.ExitStack()
        self._async_exits = contextlib.AsyncExitStack()

    def __enter__(self) -> None:
        # With DEBUG, Django keeps the text of each query. A test may be counting those of its own connection.
        in_use = [connection for connection in db.connections.all(initialized_only=True) if connection.in_atomic_block]
        if not in_use:
            db.reset_queries()
        _close_old_connections(in_use)
        self._exits.enter_context(self._guarding_steps(lambda function: function()))
        # An idle thread would otherwise keep its connection from the pool.
        self._exits.callback(_close_old_connections, in_use)

    def __exit__(self, *error: object) -> None:
        self._exits.close()

    async def __aenter__(self) -> None:
        thread = await self._async_exits.enter_async_context(job_thread())
        self._async_exits.enter_context(self._guarding_steps(thread.submit))

    async def __aexit__(self, *error: object) -> None:
        await self._async_exits.aclose()

    @contextlib.contextmanager
    def _guarding_steps(self, run_on_job_thread: Callable[[Callable[[], None]], object]) -> Iterator[None]:
        """`on_error` may use the hook too, without a job or while the handler still runs."""
        job = self._job
        if not isinstance(job, Job) or isinstance(job._step_guard, _HookGuard):
            yield
            return
        previous = job._step_guard
        guard = _HookGuard(job)
        run_on_job_thread(guard.watch_this_thread)
        job._step_guard = guard
        try:
            yield
        finally:
            job._step_guard = previous


def _close_old_connections(in_use: list[object]) -> None:
    for connection in db.connections.all(initialized_only=True):
        # Django never closes such a database, and checking it would fail a test that has no access to databases.
        is_in_memory = connection.vendor == "sqlite" and connection.is_in_memory_db()
        if connection not in in_use and not is_in_memory:
            connection.close_if_unusable_or_obsolete()
