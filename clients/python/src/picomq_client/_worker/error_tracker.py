"""Tells Sentry of a job's final failure, if the application has imported it.

Sentry has an integration for Celery and other queues, but none for this one, and from version 3 on it ignores the log by default.
If it does read the log, it drops a record whose exception it has just had. So each record of a final failure carries the same exception.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable

from .._errors import PermanentError, StepError
from .._log import log
from .job import Job
from .leases import Lease


class StandInError(PermanentError):
    """Makes a job a dead letter on behalf of another exception, which is the one that the log and Sentry get."""

    error: BaseException


def original_of(error: BaseException) -> BaseException:
    if isinstance(error, StepError) and error._raised is not None:
        return error._raised
    return error.error if isinstance(error, StandInError) else error


def capture(error: BaseException, job: Job | Lease | None = None) -> None:
    capture_exception = getattr(sys.modules.get("sentry_sdk"), "capture_exception", None)
    if capture_exception is None:
        return
    try:
        if job is None:
            capture_exception(error)
        else:
            capture_exception(error, tags={"queue": job.queue}, contexts={"job": {"ref": job.ref, "attempt": job.attempt}})
    except Exception:
        log.warning("a failure cannot be reported to Sentry", exc_info=True)


def own_scope() -> contextlib.AbstractContextManager[object]:
    """Keeps the user, tags and breadcrumbs that one job gives to Sentry out of the events of other jobs."""
    isolation_scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", contextlib.nullcontext)
    return isolation_scope()


def in_current_scope(function: Callable[[], None]) -> Callable[[], None]:
    """Returns a function that sees what Sentry has been told in this context, even if it is called in another."""
    sentry = sys.modules.get("sentry_sdk")
    if sentry is None or not hasattr(sentry, "get_isolation_scope"):
        return function
    scope = sentry.get_isolation_scope()

    def call() -> None:
        with sentry.scope.use_isolation_scope(scope):
            function()

    return call
