"""The loop behind `work`. It exchanges jobs and outcomes with the queue, and `Attempt` runs each handler.

- It never prefetches: it asks for as many jobs as it has free slots, and starts each immediately. So a job never waits behind a slow one
  while another worker is idle.
- An *exchange* reports the outcomes so far and refills their slots, in one request that does not wait. Outcomes that arrive while all
  exchanges are in flight share the next.
- One *poll* at a time waits for the slots that exchanges could not fill. It carries no outcomes, so it delays none.

One lock guards the state, and is never held during a request or a handler. Whichever thread changes the state calls `_advance`, which
starts the requests that are due, each on a thread.
"""

from __future__ import annotations

import asyncio
import functools
import secrets
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from .._concurrency.loops import BackgroundLoop
from .._concurrency.scope import Aborted, Scope, entered
from .._concurrency.threads import start_in_thread
from .._http.transport import Transport
from .._json import Document
from .attempt import Attempt, AttemptDeps
from .isolation import Isolation
from .keeper import Keeper
from .leases import Leases
from .options import WorkOptions
from .outcomes import Outcome, take_batch, to_settlement
from .reporter import Reporter
from .routes import Routes
from .slots import Slots

EXCHANGES_MAX = 3
RECEIVE_MAX = 1000
POLL_MS = 20_000
#: With `until_empty`, the worker checks after each poll whether anything is left. The polls' wait doubles within these bounds.
EMPTY_POLL_MS_MIN = 10
EMPTY_POLL_MS_MAX = 1000
#: How long a stop waits for the server to end the poll, before it closes the connection.
INTERRUPT_SECONDS_MAX = 2
#: A tenth of the shortest lease.
TICK_SECONDS = 0.1


@dataclass
class _Poll:
    slots: int
    #: The `receiverId` by which an exchange ends it.
    id: str = field(default_factory=lambda: secrets.token_hex(8))
    scope: Scope = field(default_factory=Scope)
    is_interrupted: bool = False


class Worker:
    def __init__(self, transport: Transport, queue: str, options: WorkOptions, loop: asyncio.AbstractEventLoop | None) -> None:
        """Coroutines run on `loop`, or on a loop of the worker's own if that is None."""
        self._options = options
        self._own_loop = BackgroundLoop()
        get_loop = self._own_loop.get if loop is None else lambda: loop
        self._reporter = Reporter(options.on_error, get_loop, self._fail)
        self._routes = Routes(transport, queue, self._reporter.report_outage)
        self._leases = Leases(queue, self._reporter)
        self._keeper = Keeper(self._routes, self._leases, self._fail)
        self._slots = Slots(options.concurrency)
        self._attempt_deps = AttemptDeps(self._routes, self._leases, self._reporter, options, get_loop, self._fail)
        self._is_stop_requested = False
        self._has_ended = threading.Event()

        self._lock = threading.Lock()
        self._isolation = Isolation()
        self._attempts: set[Attempt] = set()
        self._outcomes: deque[Outcome] = deque()
        #: The slots that have no handler, and that no request in flight may fill.
        self._free_slots = options.concurrency
        self._exchange_count = 0
        #: True until the newest exchange has taken its outcomes. Those that arrive meanwhile go with it.
        self._is_exchange_starting = False
        #: True while an exchange that ends the poll is in flight. The next poll waits for that exchange's slots.
        self._is_interrupting = False
        self._poll: _Poll | None = None
        self._empty_poll_ms = EMPTY_POLL_MS_MIN
        self._failure: BaseException | None = None

    def run(self) -> None:
        """Returns after a stop, once every handler has ended and its outcome is durable."""
        try:
            self._start_task(self._tick_until_end)
            self._slots.run_until_closed()
        finally:
            # After a KeyboardInterrupt, the other threads finish the running jobs for as long as the process lives.
            self.request_stop()
        if self._failure is not None:
            raise self._failure

    def request_stop(self) -> None:
        """It takes no lock, so a signal handler may call it."""
        self._is_stop_requested = True

    def _fail(self, error: BaseException) -> None:
        with self._lock:
            self._failure = self._failure or error
        self.request_stop()

    def _start_task(self, task: Callable[[], None]) -> None:
        def run() -> None:
            try:
                task()
            except BaseException as error:
                # The state can no longer be trusted, so the worker ends without waiting for anything.
                self._fail(error)
                self._end()

        start_in_thread(run)

    def _end(self) -> None:
        self._has_ended.set()
        self._own_loop.close()
        self._slots.close()

    def _tick_until_end(self) -> None:
        while not self._has_ended.is_set():
            with self._lock:
                self._advance()
                with_output = [attempt for attempt in self._attempts if attempt.output is not None]
                stopped_at = self._routes.stopped_at
                if self._poll is not None and stopped_at is not None and time.monotonic() - stopped_at >= INTERRUPT_SECONDS_MAX:
                    self._poll.scope.cancel()
            for attempt in with_output:
                attempt.report_start_if_due()
            self._keeper.tick([attempt.lease for attempt in with_output if not attempt.lease.is_refused])
            self._has_ended.wait(TICK_SECONDS)

    def _is_stopping(self) -> bool:
        stop = self._options.stop
        if self._routes.stopped_at is None and (self._is_stop_requested or (stop is not None and stop.is_set())):
            self._routes.stopped_at = time.monotonic()
        return self._routes.stopped_at is not None

    def _is_idle(self) -> bool:
        return len(self._leases) == 0 and self._exchange_count == 0

    def _wanted_slots(self) -> int:
        return 0 if self._is_stopping() or self._isolation.is_paused() else min(self._free_slots, RECEIVE_MAX)

    def _take_slots(self) -> int:
        slots = self._wanted_slots()
        self._free_slots -= slots
        return slots

    def _advance(self) -> None:
        if self._has_ended.is_set():
            return
        must_interrupt = self._is_stopping() and self._poll is not None and not self._poll.is_interrupted
        if (self._outcomes or must_interrupt) and not self._is_exchange_starting and self._exchange_count < EXCHANGES_MAX:
            self._exchange_count += 1
            self._is_exchange_starting = True
            self._start_task(self._exchange)
        if self._poll is None and not self._outcomes and not self._is_interrupting and self._wanted_slots() > 0:
            self._poll = _Poll(self._take_slots())
            self._start_task(functools.partial(self._run_poll, self._poll))
        if self._is_stopping() and self._poll is None and self._is_idle() and self._reporter.is_idle():
            self._end()

    def _exchange(self) -> None:
        with self._lock:
            self._is_exchange_starting = False
            outcomes = take_batch(self._outcomes)
            slots = self._take_slots()
            request = to_settlement(outcomes)
            poll = self._poll
            # A poll from when the worker was busy asks for too little, and would give it less than its share of the next burst.
            if poll is not None and not poll.is_interrupted and (self._is_stopping() or slots >= poll.slots):
                poll.is_interrupted = True
                self._is_interrupting = True
                request["interrupt"] = poll.id
            self._advance()

        messages = self._receiving(lambda: self._send_outcomes(request, outcomes, slots)) if request else []

        self._leases.remove(outcome.lease for outcome in outcomes)
        with self._lock:
            self._free_slots += slots
            self._start_jobs(messages)
            self._exchange_count -= 1
            if "interrupt" in request:
                self._is_interrupting = False
            self._advance()

    def _send_outcomes(self, request: Document, outcomes: list[Outcome], slots: int) -> Document | None:
        is_repeat = False

        def attempt() -> Document:
            nonlocal is_repeat
            was_repeat = is_repeat
            is_repeat = True
            # A repeat only settles, because the receiving half may be what has failed.
            if slots > 0 and not was_repeat:
                response = self._routes.receive({**request, **self._receive_options(slots, wait_ms=0)})
            else:
                response = self._routes.settle(request)
            acknowledged = (outcome.lease for outcome in outcomes if outcome.kind == "ack")
            self._leases.confirm_acks(acknowledged, set(response.get("stale", ())), was_repeat)
            return response

        return self._routes.repeat(attempt) if outcomes else self._routes.repeat_until_stop(attempt)

    def _run_poll(self, poll: _Poll) -> None:
        wait_ms = self._empty_poll_ms if self._options.until_empty else POLL_MS
        request = {**self._receive_options(poll.slots, wait_ms), "receiverId": poll.id}

        def attempt() -> Document | None:
            return None if self._routes.stopped_at is not None else self._routes.receive(request)

        with entered(poll.scope):
            messages = self._receiving(lambda: self._routes.repeat_until_stop(attempt))
            if self._options.until_empty and not messages:
                self._receiving(self._stop_if_empty)

        with self._lock:
            self._free_slots += poll.slots
            self._start_jobs(messages)
            self._poll = None
            self._advance()

    def _stop_if_empty(self) -> None:
        with self._lock:
            self._empty_poll_ms = min(2 * self._empty_poll_ms, EMPTY_POLL_MS_MAX)
            if self._is_stopping() or not self._is_idle():
                return
        if self._routes.repeat_until_stop(self._routes.is_empty):
            with self._lock:
                # The poll has ended, so there is nothing to interrupt.
                if self._poll is not None:
                    self._poll.is_interrupted = True
            self.request_stop()

    def _receive_options(self, slots: int, wait_ms: int) -> Document:
        options = {"max": slots, "waitMs": wait_ms}
        if self._options.lease_ms is not None:
            options["leaseMs"] = self._options.lease_ms
        return options

    def _receiving(self, request: Callable[[], Document | None]) -> list[Document]:
        """Returns the jobs in the request's response. If it fails, the worker stops, and raises the error after its handlers have ended."""
        try:
            return list((request() or {}).get("messages", ()))
        except Aborted:
            return []
        except Exception as error:
            self._fail(error)
            return []

    def _start_jobs(self, messages: list[Document]) -> None:
        for message in messages:
            lease = self._leases.add(message)
            if self._leases.has_succeeded(lease):
                self._add_outcome(Outcome("ack", lease))
            elif not self._is_stopping() and self._isolation.enter(lease, message.get("alone", False)):
                attempt = Attempt(self._attempt_deps, message, lease)
                self._free_slots -= 1
                self._attempts.add(attempt)
                self._slots.start(functools.partial(self._run_attempt, attempt), len(self._attempts))
            else:
                self._add_outcome(Outcome("release", lease))

    def _run_attempt(self, attempt: Attempt) -> None:
        outcome = Outcome("retry", attempt.lease, "the worker was interrupted")
        try:
            outcome = attempt.run()
        finally:
            with self._lock:
                self._attempts.remove(attempt)
                self._isolation.leave(attempt.lease)
                self._free_slots += 1
                self._empty_poll_ms = EMPTY_POLL_MS_MIN
                self._add_outcome(outcome)
                self._advance()

    def _add_outcome(self, outcome: Outcome) -> None:
        self._leases.finish(outcome.lease, is_success=outcome.kind == "ack")
        self._outcomes.append(outcome)
