"""A work queue: its settings, its sends and its workers."""

from __future__ import annotations

import asyncio
import dataclasses
import math
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Literal

from ._concurrency.loops import awaitable, in_thread
from ._durations import Seconds, checked_seconds, to_milliseconds
from ._http.messages import JSON_HEADERS, Request
from ._http.transport import Transport
from ._job_handle import JobHandle
from ._json import encode_json
from ._log import log
from ._new_jobs import NewJob, encode_job
from ._new_records import Headers, checked_items
from ._paths import queue_path, stream_name
from ._sender import Sender
from ._worker.job import Job
from ._worker.options import WorkOptions
from ._worker.signals import stopping_on_signals
from ._worker.worker import Worker


@dataclass(frozen=True)
class QueueReader:
    """A group or subscription that keeps a queue's finished jobs stored. To free them, let it catch up, or delete it."""

    #: `group` or `subscription`.
    kind: str
    #: The group's name, or the subscription's id. None if the token may not list it.
    name: str | None
    #: What it reads: the queue's source, or its stream of dead letters.
    stream: str
    #: The finished jobs that are still stored there.
    messages: int
    #: Their estimated size.
    bytes: int
    #: The seconds for which it has been behind without progress. After 7 days, the queue stops waiting for it.
    idle: float
    #: It cannot be asked what it reads, usually because its node is down or runs an older release.
    unreachable: bool = False


@dataclass(frozen=True)
class QueueStatus:
    """The number of a queue's jobs in each state. Two statuses are equal if those four numbers are."""

    #: Jobs that wait for a worker, or for an earlier job of their key.
    ready: int
    #: Jobs that workers have.
    leased: int
    #: Jobs that wait for their delay or backoff, sleep, or wait for a signal.
    delayed: int
    #: Dead letters that have not been redriven or purged.
    dead: int
    #: For how many seconds the queue really remembers ids. That is below its setting if they do not all fit, and None up to server 0.6.0.
    deduplication_kept: float | None = dataclasses.field(default=None, compare=False)
    #: The ids and unique names that were forgotten early, since the queue was last loaded.
    forgotten_ids: int = dataclasses.field(default=0, compare=False)
    #: The reader that is furthest behind, if any keeps finished jobs stored.
    slowest_reader: QueueReader | None = dataclasses.field(default=None, compare=False)


class Queue:
    """A handle to one queue, which `Client.queue` returns.

    Its methods raise `PicoError`: with the code `not_found` if the queue does not exist, and with `transport` or `unavailable` if an outage
    outlasts the client's retries.
    """

    def __init__(self, transport: Transport, sender: Sender, name: str) -> None:
        self.name = name
        self._transport = transport
        self._sender = sender
        self._path = queue_path(name)

    def __repr__(self) -> str:
        return f"<Queue {self.name!r}>"

    def create(
        self,
        *,
        attempts_max: int | float | None = None,
        backoff: Seconds | None = None,
        backoff_max: Seconds | None = None,
        lease: Seconds | None = None,
        delay: Seconds | None = None,
        deduplication: Seconds | None = None,
        ordered: bool | None = None,
        concurrency_max: int | None = None,
        key_concurrency_max: int | None = None,
        rate_max: int | None = None,
        rate_period: Seconds | None = None,
        history_max: int | None = None,
        source: str | None = None,
        start: Literal["oldest", "now"] | None = None,
        trim: bool | None = None,
        dead_letters: str | None = None,
    ) -> bool:
        """Creates the queue, and returns whether it is new. Every process can call it at its start.

        If the queue exists, the settings that are given must match, or it raises `PicoError` with the code `conflict`.

        Args:
            attempts_max: A job becomes a dead letter after this many failed attempts, 5 by default. `math.inf` is no limit.
            backoff: The wait before the first retry, 1 s by default. It doubles with each attempt.
            backoff_max: The longest wait before a retry, 5 minutes by default.
            lease: How long the jobs of a worker that has died wait, 30 s by default.
            delay: Delays each job that has no delay of its own.
            deduplication: How long the `id` of a job is remembered, 5 minutes by default.
            ordered: Runs the jobs of each key in order, one at a time.
            concurrency_max: The most jobs that all workers run at a time.
            key_concurrency_max: The most jobs of one key that they run at a time.
            rate_max: The most deliveries in any `rate_period`.
            rate_period: 1 s by default.
            history_max: For how many jobs of each outcome the queue remembers how they ended, 1,000 by default.
            source: The stream or topic that holds the jobs, `/{name}` by default.
            start: With `now`, the records that the source already has are skipped.
            trim: Removes finished jobs from the source. It is the default if the queue creates its source.
            dead_letters: The stream or topic of the dead letters, `{source}/dead` by default.
        """
        settings: dict[str, object] = {
            "attemptsMax": attempts_max,
            "backoffMs": _optional_milliseconds("backoff", backoff),
            "backoffMaxMs": _optional_milliseconds("backoff_max", backoff_max),
            "leaseMs": _optional_milliseconds("lease", lease),
            "delayMs": _optional_milliseconds("delay", delay),
            "deduplicationMs": _optional_milliseconds("deduplication", deduplication),
            "ordered": ordered,
            "concurrencyMax": concurrency_max,
            "keyConcurrencyMax": key_concurrency_max,
            "rateMax": rate_max,
            "ratePeriodMs": _optional_milliseconds("rate_period", rate_period),
            "historyMax": history_max,
            "source": None if source is None else stream_name(source),
            "start": start,
            "trim": trim,
            "deadLetters": None if dead_letters is None else stream_name(dead_letters),
        }
        given = {name: value for name, value in settings.items() if value is not None}
        if attempts_max == math.inf:
            given["attemptsMax"] = None
        response = self._transport.call(Request("PUT", self._path, encode_json(given), JSON_HEADERS), lambda response: response)
        response.document("source")
        return response.status == 201

    def describe(self) -> QueueStatus:
        """Counts the queue's jobs."""
        states = ("ready", "leased", "delayed", "dead")
        status = self._transport.call(Request("GET", self._path), lambda response: response.document(*states))
        kept_ms = status.get("deduplicationKeptMs")
        slowest = None
        if reader := status.get("slowestReader"):
            fields = {name: reader[name] for name in ("kind", "name", "stream", "messages", "bytes")}
            slowest = QueueReader(**fields, idle=reader["idleMs"] / 1000, unreachable=reader.get("unreachable", False))
        return QueueStatus(
            **{state: status[state] for state in states},
            deduplication_kept=None if kept_ms is None else kept_ms / 1000,
            forgotten_ids=status.get("forgottenIds", 0),
            slowest_reader=slowest,
        )

    def send(
        self,
        value: object,
        *,
        key: str | bytes | None = None,
        id: str | None = None,
        unique: str | None = None,
        delay: Seconds | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        output: bool = False,
    ) -> str:
        """Sends one job, and returns its reference once it is durable. A retry after a lost response creates no duplicate.

        A server up to 0.6.0 may be unable to find the reference after such a retry. The one that is returned then ends in `-0-0-1` or
        `-0-0-0`, and the calls of its handle explain that.

        Args:
            value: Bytes are sent as they are, and any other value as JSON.
            key: In an ordered queue, the jobs of one key run in order.
            id: Drops the job if one with this id was sent within the queue's `deduplication`. Use it if your own code may send twice.
            unique: Drops the job if an earlier one with this name still waits for its first delivery.
            delay: Holds the job back for up to 30 days. It counts on this machine's clock.
            headers: Texts or bytes for the handler, such as a trace's id. Those that begin with `pico-` hold the options of a job, and
                are left out, so a handler can pass its own headers on.
            attempts_max: Replaces the queue's limit for this job.
            output: Stores what the handler reports and returns, for `JobHandle.result`.

        Raises:
            PicoError: Its `outcome_unknown` says whether the job may be stored.
        """
        options = NewJob(None, key=key, id=id, unique=unique, delay=delay, headers=headers, attempts_max=attempts_max, output=output)
        return self._sender.send(self.name, [encode_job(value, options)])[0]

    def send_many(
        self,
        values: Iterable[object],
        *,
        key: str | bytes | None = None,
        delay: Seconds | None = None,
        headers: Headers | None = None,
        attempts_max: int | None = None,
        output: bool = False,
    ) -> list[str]:
        """Sends a job for each value, up to 1,000 in a request, and returns their references in order.

        The options apply to every job. To give a job options of its own, such as an `id`, pass a `NewJob` in place of its value. If any
        value is invalid, none is sent.

        Raises:
            PicoError: Its `refs` has the references of the first jobs, which are stored. Its `outcome_unknown` says whether some of the
                others may be stored too.
        """
        options = NewJob(None, key=key, delay=delay, headers=headers, attempts_max=attempts_max, output=output)
        return self._sender.send(self.name, [encode_job(value, options) for value in checked_items("send_many", values)])

    def job(self, ref: str) -> JobHandle:
        """Returns the handle of one job, without a request."""
        return JobHandle(self._transport, self.name, ref)

    def work(
        self,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        until_empty: bool = False,
        lease: Seconds | None = None,
        sleep_after: Seconds | None = None,
        stop: threading.Event | None = None,
        handle_signals: bool = True,
    ) -> None:
        """Calls `handler` for each job, until it is stopped. It keeps the leases of running jobs, and retries through any outage.

        A job succeeds if its handler returns, and is retried after a backoff if that raises. `PermanentError`, `RetryLater` and `Snooze`
        choose another outcome. Failures are logged to the logger `picomq_client`.

        A stop lets the running handlers finish, reports their outcomes, and then returns.

        Args:
            handler: A function or an `async def`. Coroutines run on one event loop, in a thread of its own.
            concurrency: The most jobs that run at a time, each on a thread. With 1, the handler runs on the calling thread.
            until_empty: Stops once the queue has no ready, leased or delayed job.
            lease: If this worker dies, its jobs wait this long at most. The default is the queue's.
            sleep_after: A job that has only sleeps and waits left goes to sleep after this long without a call from its handler, and
                keeps its slot meanwhile. The default is 0.25, or 0 if only the thread of a handler without asyncio has used the job.
            stop: Stops the worker when it is set.
            handle_signals: Stops at SIGTERM or Ctrl-C, and leaves a second one to end the process. That needs a call from the main
                thread, and does not replace a signal handler of the program's own.

        Raises:
            PicoError: The queue does not exist, the token is not accepted, or an outcome could not be reported during a stop. A
                stop retries a job's result for 10 s, and its outcome for another 10 s.
        """
        worker = Worker(
            self._transport, self.name, WorkOptions.checked(handler, concurrency, until_empty, lease, sleep_after, stop), loop=None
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
        stop: threading.Event | asyncio.Event | None = None,
        handle_signals: bool = True,
    ) -> None:
        """Like `work`, but does not block the event loop, and runs the handler's coroutines on that loop.

        Cancelling it stops the worker: the running handlers finish first. If it is cancelled again, it no longer waits for them.
        """
        loop = asyncio.get_running_loop()
        worker = Worker(self._transport, self.name, WorkOptions.checked(handler, concurrency, until_empty, lease, sleep_after, stop), loop)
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

    create_async = awaitable(create)
    describe_async = awaitable(describe)
    send_async = awaitable(send)
    send_many_async = awaitable(send_many)


def _optional_milliseconds(name: str, duration: Seconds | None) -> int | None:
    # The server knows each setting's own range. This bound only keeps out an infinity, which JSON lacks.
    return None if duration is None else to_milliseconds(checked_seconds(name, duration, 0, 2**32))
