"""Cancels the tasks of a transaction that was rolled back.

A web request waits for its rollback, and after that of a savepoint it still holds its locks. So the caller waits only briefly, and in an
outage the cancel goes on in the background.
"""

from __future__ import annotations

import threading
import time

from ..._concurrency.threads import start_in_thread
from ..._errors import PicoError
from ..._log import log
from .queues import OUTAGE_PAUSE_SECONDS, TaskQueues

CANCEL_WAIT_SECONDS = 2.0


def cancel_tasks(refs_by_queue: dict[tuple[TaskQueues, str], list[str]]) -> None:
    """It never raises, because that would hide the error that has caused the rollback."""
    has_ended = threading.Event()

    def cancel_all() -> None:
        try:
            for (queues, name), refs in refs_by_queue.items():
                _cancel_in_queue(queues, name, dict.fromkeys(refs))
        finally:
            has_ended.set()

    if not refs_by_queue:
        return
    start_in_thread(cancel_all)
    if not has_ended.wait(CANCEL_WAIT_SECONDS):
        for (_, name), refs in refs_by_queue.items():
            text = "queue %s: still cancelling %d tasks of a rolled-back transaction, such as %s; they run if this process exits first"
            log.warning(text, name, len(refs), refs[0])


def _cancel_in_queue(queues: TaskQueues, name: str, left: dict[str, None]) -> None:
    """It retries for as long as a task waits for its transaction."""
    gives_up_at = time.monotonic() + queues.options.commit_wait
    while True:
        try:
            for ref in queues.cancel_in_first_delays(name, list(left)):
                del left[ref]
            return
        except PicoError as error:
            # A cancel is safe to repeat, whatever its outcome.
            if not (error.is_temporary or error.outcome_unknown) or time.monotonic() > gives_up_at:
                text = "queue %s: failed to cancel %d tasks of a rolled-back transaction, such as %s (%s); they run unless you cancel them"
                log.error(text, name, len(left), next(iter(left)), error)
                return
        time.sleep(OUTAGE_PAUSE_SECONDS)
