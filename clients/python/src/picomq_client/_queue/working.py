"""The methods that run a queue's jobs."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable

from .._concurrency.loops import in_thread
from .._durations import Seconds
from .._log import log
from .._worker.job import Job
from .._worker.options import ErrorListener, Hook, WorkOptions
from .._worker.signals import stopping_on_signals
from .._worker.worker import Worker
from .base import QueueBase


class WorkingMethods(QueueBase):
    def work(
        self,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        until_empty: bool = False,
        lease: Seconds | None = None,
        sleep_after: Seconds | None = None,
        around: Hook | None = None,
        on_error: ErrorListener | None = None,
        stop: threading.Event | None = None,
        handle_signals: bool = True,
    ) -> None:
        """Calls `handler` for each job, until it is stopped. It keeps the leases of running jobs, and retries through any outage.

        A job succeeds if its handler returns, and is retried after a backoff if that raises. `PermanentError`, `RetryLater` and `Snooze`
        choose another outcome.

        A stop lets the running handlers finish, reports their outcomes, and then returns.

        Args:
            handler: A function or an `async def`. Coroutines run on one event loop, in a thread of its own.
            concurrency: The most jobs that run at a time, each on a thread. With 1, the handler runs on the calling thread.
            until_empty: Stops once the queue has no ready, leased or delayed job.
            lease: If this worker dies, its jobs wait this long at most. The default is the queue's.
            sleep_after: A job that has only sleeps and waits left goes to sleep after this long without a call from its handler, and
                keeps its slot meanwhile. The default is 0.25, or 0 if only the thread of a handler without asyncio has used the job.
            around: Takes the job, and returns a context manager, plain or async, inside which the handler runs. If that cannot be entered,
                the attempt fails. It sees the handler's exception, but cannot change the outcome: a later error of its own is a warning.
            on_error: A function or an `async def` that takes an error and a job. It gets the error of each failed attempt, `LeaseLost`
                for a lease that has run out, `JobWarning` for what is not a failure, and a `PicoError` with None when an outage begins.
                If it raises, the worker stops, and raises that. The default logs to the logger `picomq_client`.
            stop: Stops the worker when it is set.
            handle_signals: Stops at SIGTERM or Ctrl-C, and leaves a second one to end the process. That needs a call from the main
                thread, and does not replace a signal handler of the program's own.

        Raises:
            PicoError: The queue does not exist, the token is not accepted, or an outcome could not be reported during a stop. A
                stop retries a job's result for 10 s, and its outcome for another 10 s.
        """
        worker = Worker(
            self._transport,
            self.name,
            WorkOptions.checked(handler, concurrency, until_empty, lease, sleep_after, stop, around, on_error),
            loop=None,
        )
        with stopping_on_signals(worker.request_stop, handle_signals):
            worker.run()

    async def work_async(
        self,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        until_empty: bool = False,
        lease: Seconds | None = None,
        sleep_after: Seconds | None = None,
        around: Hook | None = None,
        on_error: ErrorListener | None = None,
        stop: threading.Event | asyncio.Event | None = None,
        handle_signals: bool = True,
    ) -> None:
        """Like `work`, but does not block the event loop, and runs the handler's coroutines on that loop.

        Cancelling it stops the worker: the running handlers finish first. If it is cancelled again, it no longer waits for them.
        """
        loop = asyncio.get_running_loop()
        worker = Worker(
            self._transport,
            self.name,
            WorkOptions.checked(handler, concurrency, until_empty, lease, sleep_after, stop, around, on_error),
            loop,
        )
        has_ended = asyncio.Event()

        def run() -> None:
            try:
                worker.run()
            except Exception as error:
                # A worker usually runs as a background task, which nothing awaits until the program shuts down.
                log.error("queue %s: the worker has stopped: %s", self.name, error)
                raise
            finally:
                loop.call_soon_threadsafe(has_ended.set)

        with stopping_on_signals(worker.request_stop, handle_signals):
            try:
                await in_thread(run)
            except asyncio.CancelledError:
                worker.request_stop()
                await has_ended.wait()
                raise
