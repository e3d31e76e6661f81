"""Decides how long a handler that has timed out keeps its job's lease.

Python cannot end a thread. If the job were retried immediately, a handler that is merely slow would repeat its effect in every attempt.

| the queue                          | the lease is held until the handler ends, or                                                    |
| ---------------------------------- | ----------------------------------------------------------------------------------------------- |
| has no limit                       | for one term, or until the job is cancelled or the worker stops                                 |
| has `ordered` or `concurrency_max` | for one term, so that a handler that never returns cannot block its key or the queue for longer |
| has `key_concurrency_max`          | for at least one term, and until the job is cancelled or the worker stops                       |
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from .._json import Document
from .handling import Handling
from .leases import Lease

TERM_SECONDS_MIN = 10
TERM_SECONDS_MAX = 60
CHECK_SECONDS = 0.05


def term_of(lease_seconds: float) -> float:
    """A term is as long as the lease, within bounds. A handler that outlasts it counts as hung."""
    return min(max(lease_seconds, TERM_SECONDS_MIN), TERM_SECONDS_MAX)


def hold_lease(lease: Lease, message: Document, handling: Handling, would_delay_stop: Callable[[], bool]) -> None:
    """Returns when the attempt should get its outcome. The worker extends the lease meanwhile."""
    term = term_of(lease.milliseconds / 1000)
    if not any(message.get(limit) for limit in ("ordered", "holdsKey", "holdsSlot")):
        _wait_until(lambda: handling.has_ended or lease.is_refused or would_delay_stop(), term)
        return

    _wait_until(lambda: handling.has_ended, term)
    if handling.has_ended or not message.get("holdsKey") or would_delay_stop():
        return
    if not lease.is_refused:
        problem = f"the handler of job {lease.ref} still runs {term:g} s after its timeout, and keeps its key until it ends"
        lease.warn(f"{problem}; make it check job.cancelled; to free the key, cancel the job or restart the worker")
    _wait_until(lambda: handling.has_ended or lease.is_refused or would_delay_stop())
    # The queue keeps the key of a cancelled job busy until it gets the outcome, but only for a limited time.
    _wait_until(lambda: handling.has_ended or would_delay_stop(), term)


def _wait_until(condition: Callable[[], bool], seconds_max: float = math.inf) -> None:
    deadline = time.monotonic() + seconds_max
    while not condition() and time.monotonic() < deadline:
        time.sleep(CHECK_SECONDS)
