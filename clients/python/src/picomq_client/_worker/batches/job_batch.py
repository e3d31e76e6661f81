"""The second argument of a handler of `work_batch`."""

from __future__ import annotations

import threading
from collections.abc import Iterable

from ..._concurrency.loops import Ending
from ..cancellation import Cancellation
from ..job import Job
from ..output import EncodedResult


class JobBatch:
    """Gives single jobs of a batch their own outcomes, which take effect when the handler ends. Any thread may use it.

    Its methods raise `ValueError` for a job that is not in the batch or already has an outcome, and `RuntimeError` once the handler has
    ended.

    Attributes:
        cancelled: Becomes true after `timeout`. If the handler has seen that, all jobs of the batch fail, whatever it has done or does.
    """

    def __init__(self, jobs: Iterable[Job[object]], cancelled: Cancellation) -> None:
        self.cancelled = cancelled
        self._jobs = set(jobs)
        self._lock = threading.Lock()
        self._endings: dict[Job[object], Ending[object]] = {}
        self._has_ended = False

    def fail(self, job: Job[object], error: BaseException) -> None:
        """Treats the job as if a handler of `work` had raised `error`, which may be a `PermanentError`, a `RetryLater` or a `Snooze`."""
        if not isinstance(error, BaseException):
            raise TypeError(f"batch.fail got {error!r} as its error; pass an exception, such as PermanentError('no such address')")
        ending: Ending[object] = Ending()
        ending.error = error
        self._decide("fail", job, ending)

    def succeed(self, job: Job[object], result: object = None) -> None:
        """Lets the job succeed, even if the handler raises later. The result is stored if the job was sent with `output=True`."""
        ending: Ending[object] = Ending()
        output = job._output if isinstance(job, Job) else None
        ending.value = None if output is None else EncodedResult(output.encode_result(result))
        self._decide("succeed", job, ending)

    def _decide(self, method: str, job: Job[object], ending: Ending[object]) -> None:
        if not isinstance(job, Job) or job not in self._jobs:
            raise ValueError(f"batch.{method} got {job!r}, which is not in this batch; pass one of the handler's jobs")
        with self._lock:
            if self._has_ended:
                raise RuntimeError(
                    f"batch.{method} was called for job {job.ref} after the handler had ended; finish all work in the handler"
                )
            if job in self._endings:
                raise ValueError(f"batch.{method} got job {job.ref}, which already has an outcome; call fail or succeed once for each job")
            self._endings[job] = ending

    def _end(self) -> dict[Job[object], Ending[object]]:
        """Returns the outcomes that the handler has given. It can give no more."""
        with self._lock:
            self._has_ended = True
            return self._endings
