"""The methods that run a queue's jobs."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Generic

from .._value_types import Body
from .._worker.batches.job_batch import JobBatch
from .._worker.batches.options import WorkBatchOptions
from .._worker.job import Job
from .._worker.options import WorkOptions
from .._worker.running import run_batch_worker, run_batch_worker_async, run_worker, run_worker_async
from .base import QueueBase

if TYPE_CHECKING:
    from typing_extensions import Unpack


class WorkingMethods(QueueBase, Generic[Body]):
    def work(self, handler: Callable[[Job[Body]], object], **options: Unpack[WorkOptions]) -> None:
        """Calls `handler` for each job, until it is stopped. It keeps the leases of running jobs, and retries through any outage.

        A job succeeds if its handler returns, and is retried after a backoff if that raises. `PermanentError`, `RetryLater` and `Snooze`
        choose another outcome.

        A stop lets the running handlers finish, reports their outcomes, and then returns.

        Args:
            handler: A function or an `async def`. Coroutines run on one event loop, in a thread of its own.
            concurrency: The most jobs that run at a time, each on a thread. With the default of 1 and no `timeout`, that is the
                calling thread.
            until_empty: Stops once the queue has no ready, leased or delayed job.
            until_idle: Stops once no job is due. It does not wait for delayed or sleeping jobs.
            timeout: Fails an attempt that takes longer, with `TimeoutError`. That cancels a coroutine, and sets `job.cancelled`. The next
                job starts even if the handler still runs, unless more than `concurrency` such handlers do. A handler that runs on keeps
                its lease for 10 to 60 s, and succeeds if it completes in that time without having noticed. The default is no limit.
            cancel_coroutines: Also cancels a handler's coroutine if its job is cancelled or its lease is lost. By default, those only set
                `job.cancelled`.
            lease: If this worker dies, its jobs wait this long at most. The default is the queue's.
            sleep_after: A job that has only sleeps and waits left goes to sleep after this long without a call from its handler, and
                keeps its slot meanwhile. The default is 0.25, or 0 if only the thread of a handler without asyncio has used the job.
                If a call of children ends in that time, the handler goes on in the same delivery, until its pauses add up to four.
            around: Takes the job, and returns a context manager, plain or async, inside which the handler runs. If that raises,
                the attempt fails. It sees the handler's exception, but cannot suppress or replace it. If `picomq-worker` has set Django
                up, the default is `DjangoJob`.
            on_error: A function or an `async def` that takes an error and a job. It gets the error of each failed attempt, `LeaseLost`
                for a lease that has run out, `JobWarning` for what is not a failure, and a `PicoError` with None when an outage begins.
                If it raises, the worker stops, and raises that, unless it has only read an attribute of that None.
                The default logs to the logger `picomq_client`, and reports a job's final failure to Sentry if the program uses that.
            stop: Stops the worker when it is set.
            handle_signals: Stops at SIGTERM or Ctrl-C, and leaves a second one to end the process. That needs a call from the main
                thread. Outside a worker command, it does not replace a signal handler that is already set. The default is True.

        Raises:
            PicoError: The queue does not exist, the token is not accepted, or an outcome could not be reported during a stop. A
                stop retries an outcome for a minute.
        """
        run_worker(self._transport, {self.name: handler}, options)

    async def work_async(self, handler: Callable[[Job[Body]], object], **options: Unpack[WorkOptions]) -> None:
        """Like `work`, but does not block the event loop, and runs the handler's coroutines on that loop.

        Cancelling it stops the worker: the running handlers finish first. If it is cancelled again, it no longer waits for them.
        It takes no jobs while the loop is stopped, and ends if the loop is closed. It also logs the error that ends it.
        """
        await run_worker_async(self._transport, {self.name: handler}, options)

    def work_batch(self, handler: Callable[[list[Job[Body]], JobBatch], object], **options: Unpack[WorkBatchOptions]) -> None:
        """Like `work`, but calls `handler` with a list of jobs and a `JobBatch`.

        The jobs succeed if it returns, and are retried if it raises, except for those that it has passed to `batch.fail` or
        `batch.succeed`. A value that it returns is no job's result, so `result` then raises for the jobs that have not got one.
        A job that has failed gets a batch of its own from then on. The jobs have no steps.

        Args:
            size: The most jobs in a batch, from 1 to 1,000. The default is 100.
            wait: How long a batch that is not full waits for more jobs, from its first job on. The default is 0.
            concurrency: The most batches that run at a time, each on a thread. Multiplied by `size`, it must not exceed 10,000.
            timeout: Fails all jobs of a batch whose handler takes longer, and sets `batch.cancelled`. As in `work`, a handler that still
                completes without having noticed overrules that.
            cancel_coroutines: Also cancels a handler's coroutine if all its jobs are cancelled or have lost their leases.
            around: Is entered once for each batch, with its first job.
        """
        run_batch_worker(self._transport, self.name, handler, options)

    async def work_batch_async(self, handler: Callable[[list[Job[Body]], JobBatch], object], **options: Unpack[WorkBatchOptions]) -> None:
        """Like `work_batch`, but runs on the caller's event loop, as `work_async` does."""
        await run_batch_worker_async(self._transport, self.name, handler, options)
