"""Takes a job through its delays, so that a test need not wait for them."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor

from .._errors import JobError
from .._job_handle import JobHandle, read_job_status

POLL_INTERVAL_SECONDS = 0.01


@contextlib.contextmanager
def fast_forward(job: JobHandle, *, time_out: Collection[str] = ()) -> Iterator[None]:
    """Ends each delay, sleep and backoff of a job from another thread, while the block runs its worker.

    The block is left once the job is done, or waits only for a signal that `time_out` does not name. While the job waits for children,
    its sleeps are left alone, because one may be their deadline.

    Args:
        time_out: The names of the waits for signals that time out, each as soon as the job is in it.

    Raises:
        JobError: The job has become a dead letter.
    """
    if isinstance(time_out, str) or not all(isinstance(name, str) for name in time_out):
        raise TypeError(f"time_out is {time_out!r}; pass a list of the names of waits, such as ['approval']")
    has_block_ended = threading.Event()
    is_abandoned = threading.Event()

    def advance_to_end() -> None:
        while not is_abandoned.is_set():
            # The block may still send a signal or a redrive, so only a lookup after its end is the last.
            is_last = has_block_ended.is_set()
            if not _advance(job, time_out) and is_last:
                return
            is_abandoned.wait(POLL_INTERVAL_SECONDS)

    with ThreadPoolExecutor(1, "picomq-fast-forward") as pool:
        advancing = pool.submit(advance_to_end)
        try:
            yield
            has_block_ended.set()
            advancing.result()
        finally:
            is_abandoned.set()
    status = job.describe(latest=True)
    if status.state == "dead":
        raise JobError(f"job {job.ref} has died: {status.error}", reason="dead", outcome=None)


def _advance(job: JobHandle, time_out: Collection[str]) -> bool:
    """Ends what the job waits for now. Returns False if it has ended, or needs a signal."""
    found = job._find_latest()
    status = read_job_status(found)
    named = next((wait.name for wait in status.waits if wait.type == "wait" and wait.name in time_out), None)
    if status.state in ("done", "dead"):
        return False
    if named is not None:
        job.time_out(named)
    elif status.state == "delayed" and status.call is None:
        if status.waits and all(wait.type == "wait" for wait in status.waits):
            return False
        # A plain retry would redrive the job if it has died since the lookup.
        job._retry_as_found(found)
    return True
