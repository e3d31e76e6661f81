"""Tells how a connection's transaction has ended.

Django announces only commits. It drops the callbacks of `on_commit` after a rollback, but also after a commit whose response was lost, so
their absence proves nothing. This module therefore wraps the methods that end a transaction, on each connection that it is asked to watch.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, Literal, TypeVar

from django.db import IntegrityError

T = TypeVar("T")

#: It is `unknown` if a commit has failed without a response that rules it out.
TransactionEnd = Literal["committed", "rolled back", "unknown"]

#: The starts of the SQLSTATE codes with which Postgres rejects a commit: a serialization failure, a deadlock, and a trigger's exception.
REJECTED_COMMIT_CODES = ("40001", "40P01", "P0")
#: libpq's status of a transaction in which a query has failed.
FAILED_TRANSACTION_STATUS = 3


class TransactionWatch(Generic[T]):
    """Collects items during each transaction of one connection, and passes each to `on_end` once. `on_end` must not raise."""

    def __init__(self, connection: Any, on_end: Callable[[list[T], TransactionEnd], None]) -> None:
        self._connection = connection
        self._on_end = on_end
        self._items: list[T] = []
        #: By the id of a savepoint, the number of items before it. A savepoint that is not listed precedes them all.
        self._counts_before: dict[str, int] = {}
        self._django_commit = connection.commit
        self._django_rollback = connection.rollback
        self._django_close = connection.close
        self._django_savepoint = connection.savepoint
        self._django_savepoint_rollback = connection.savepoint_rollback
        connection.commit = self._commit
        connection.rollback = self._rollback
        connection.close = self._close
        connection.savepoint = self._savepoint
        connection.savepoint_rollback = self._savepoint_rollback

    def add(self, item: T) -> None:
        """Call it inside an atomic block."""
        self._items.append(item)

    def _commit(self) -> None:
        end: TransactionEnd = "unknown"
        has_failed = bool(self._items) and self._has_transaction_failed()
        try:
            self._django_commit()
            end = "rolled back" if has_failed else "committed"
        except Exception as error:
            if has_failed or self._is_rejected_commit(error):
                end = "rolled back"
            raise
        finally:
            # Inside an atomic block, Django refuses the call, and the transaction goes on.
            if not self._connection.in_atomic_block:
                self._end(end)

    def _has_transaction_failed(self) -> bool:
        """After a failed query, Postgres responds to a commit with a rollback, and reports no error."""
        driver = self._connection.connection
        return (
            self._connection.vendor == "postgresql" and driver is not None and driver.info.transaction_status == FAILED_TRANSACTION_STATUS
        )

    def _is_rejected_commit(self, error: Exception) -> bool:
        """SQLite runs in this process, so it loses no response."""
        if isinstance(error, IntegrityError) or self._connection.vendor == "sqlite":
            return True
        # The first name is that of psycopg 3, and the second that of psycopg2.
        code = getattr(error.__cause__, "sqlstate", None) or getattr(error.__cause__, "pgcode", None) or ""
        return code.startswith(REJECTED_COMMIT_CODES)

    def _rollback(self) -> None:
        """If the rollback fails, Django closes the connection, which has the same effect."""
        try:
            self._django_rollback()
        finally:
            if not self._connection.in_atomic_block:
                self._end("rolled back")

    def _close(self) -> None:
        try:
            self._django_close()
        finally:
            if self._connection.closed_in_transaction:
                self._end("rolled back")

    def _savepoint(self) -> str | None:
        savepoint_id: str | None = self._django_savepoint()
        if savepoint_id is not None and self._items:
            self._counts_before[savepoint_id] = len(self._items)
        return savepoint_id

    def _savepoint_rollback(self, sid: str | None) -> None:
        """If it fails, Django rolls back the enclosing block. `sid` is None if the database has no savepoints."""
        self._django_savepoint_rollback(sid)
        if sid is not None:
            self._end_items_from(self._counts_before.get(sid, 0), "rolled back")

    def _end(self, end: TransactionEnd) -> None:
        self._counts_before.clear()
        self._end_items_from(0, end)

    def _end_items_from(self, index: int, end: TransactionEnd) -> None:
        ended = self._items[index:]
        del self._items[index:]
        if ended:
            self._on_end(ended, end)
