"""Passes a handler's failure on to its test."""

from __future__ import annotations

from .._errors import JobWarning, LeaseLost
from .._log import log


def raise_error(error: BaseException, job: object) -> None:
    """Pass this as a worker's `on_error`. The first failure then stops the worker, and `work` raises it with the handler's traceback.

    An outage counts too, so a test does not wait for a node that has died. A warning, or the cancel of a running job, is only logged.
    """
    __tracebackhide__ = True
    if not isinstance(error, JobWarning | LeaseLost):
        raise error
    log.warning("%s", error)
