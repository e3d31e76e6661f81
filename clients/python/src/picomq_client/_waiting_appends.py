"""Decides when each append of one handle is sent.

While a stream moves, the nodes hold its requests without a sign, and then serve them in any order. So an append keeps its place only if it
leaves after the earlier ones have ended.

- An awaitable call waits for those in flight, and so does a close.
- The calls of one iteration of an event loop are a *burst*, and are sent batch by batch, however many they are. If a burst finds the
  handle idle, and its calls can share no request, they are sent at once.
- Blocking calls of different threads have no order, and wait only behind a backlog or after a rejection.
- The oldest waiting call is next. It takes along the awaitable calls behind it that can be combined with it into one batch.
- Calls that cannot be combined cost a round trip each. If they are too many for that, they are sent together, and have no order.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import itertools
import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Literal, TypeVar

from ._appends import Repeat
from ._combined_appends import CombinedBatch, Part, count_fitting
from ._concurrency.scope import Scope, current_scope
from ._concurrency.variables import reset_variable, set_variable
from ._errors import PicoError
from ._http.retries import RetryRule, retrying_for
from ._http.transport import Transport
from ._new_records import BATCH_RECORDS_MAX
from ._stored_parts import NoteStored, StoredPart, first_seq_of

T = TypeVar("T")
Store = Callable[[Sequence[bytes], Repeat, NoteStored | None], list[StoredPart]]

#: A node holds a request for up to 10 s. One that is silent for longer is probably frozen, and the next call may reach another.
SILENCE_SECONDS_MAX = 15.0
#: A backlog with more calls that cannot be combined is sent at once. An append every 50 ms stays below this through a node's hold.
BACKLOG_TURNS_MAX = 256
#: The same, for calls that began together.
BURST_TURNS_MAX = 16
#: A backlog's progress is checked after this time or this many turns, whichever comes first.
CHECK_SECONDS = 0.25
CHECK_TURNS = 16
#: If a program appends faster than one at a time allows, its calls overlap for at least this long, and until none is in flight.
OVERLAP_SECONDS = 60.0
#: How long a call waits for the rest of its burst. Only a blocked event loop, or a slow generator of values, takes that long.
BURST_SECONDS_MAX = 1.0


@dataclass(eq=False)
class _Burst:
    #: Set once no more calls can join.
    ended: threading.Event = field(default_factory=threading.Event)


@dataclass(eq=False)
class _Call:
    owner: WaitingAppends
    number: int
    is_close: bool
    #: Shared by the calls of one iteration of an event loop. None for a blocking call.
    burst: _Burst | None
    started_at: float
    #: False once the call is known to need a request of its own.
    may_combine: bool
    #: Set once the call's thread has encoded its records.
    part: Part | None = None
    batch: CombinedBatch | None = None
    is_retry: bool = False
    has_ended: bool = False
    #: Set once it is known whether the call has a `part`.
    prepared: threading.Event = field(default_factory=threading.Event)
    turn: threading.Event = field(default_factory=threading.Event)


@dataclass
class _Check:
    at: float
    #: How long the backlog's oldest call had waited.
    wait: float
    turns_since: int = 0


_current_call: contextvars.ContextVar[_Call] = contextvars.ContextVar("picomq_append")


class WaitingAppends:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        # A signal handler may append in the middle of its thread's own append.
        self._lock = threading.RLock()
        self._numbers = itertools.count()
        #: The calls that are in flight, or pause before a retry.
        self._active: set[_Call] = set()
        self._waiting: set[_Call] = set()
        self._burst: _Burst | None = None
        #: The call that found the handle idle.
        self._first_call: _Call | None = None
        #: Its burst, once that call has been sent alone.
        self._overlapping_burst: _Burst | None = None
        #: `strict` follows a rejection or a close, and makes every call wait.
        self._mode: Literal["normal", "strict", "overlapping"] = "normal"
        self._overlap_until = -math.inf
        self._last_check: _Check | None = None
        self._last_stall_at = -math.inf
        #: When an attempt last started or a call ended.
        self._activity_at = 0.0

    @contextlib.contextmanager
    def call(self, *, is_close: bool = False, loop: asyncio.AbstractEventLoop | None = None) -> Iterator[None]:
        """Holds a place for the block, without waiting. A nested call shares that place, or it would wait for itself."""
        outer = _current_call.get(None)
        if outer is not None and outer.owner is self:
            yield
            return
        if loop is None:
            # This call may block the event loop, which then cannot end its burst.
            self._end_burst(self._burst)
        burst = None if loop is None else self._join_burst(loop)
        # A token function may give each caller a token of its own.
        may_combine = loop is not None and not is_close and not self._transport.has_token_function
        call = _Call(self, next(self._numbers), is_close, burst, time.monotonic(), may_combine)
        token = set_variable(_current_call, call)
        try:
            self._enter(call)
            yield
        finally:
            self._leave(call)
            # The garbage collector ends an abandoned task in another context.
            with contextlib.suppress(ValueError):
                reset_variable(_current_call, token)

    def end_call(self) -> None:
        """Gives up the place of the enclosing `call` before its block ends."""
        self._leave(_current_call.get())

    def append(self, records: Sequence[bytes], store: Store) -> int | None:
        """Stores all records of the enclosing `call` in its turn, alone or with others, and returns the first one's sequence number."""
        call = _current_call.get()
        if not call.may_combine:
            return first_seq_of(store(records, self.repeat, None))

        def send_batch(combined: Sequence[bytes], rule: RetryRule, note_stored: NoteStored) -> list[StoredPart]:
            return store(combined, lambda attempt: self._transport.repeat(lambda: self._attempt(attempt), rule), note_stored)

        part = Part(records, time.monotonic() + self._transport.retry_for)
        call.part = part
        call.prepared.set()
        self._wait_for_turn(call, part.deadline)
        self._wait_for_burst(call)
        if (batch := self._combine_with_backlog(call)) is not None:
            batch.start(send_batch)
        if call.batch is not None:
            return part.wait()
        return first_seq_of(store(records, lambda attempt: self._repeat_until(part.deadline, attempt), None))

    def repeat(self, attempt: Callable[[], T]) -> T:
        """Like `Transport.repeat`, with each attempt in its turn. It must run within `call`."""
        return self._repeat_until(time.monotonic() + self._transport.retry_for, attempt)

    def _repeat_until(self, deadline: float, attempt: Callable[[], T]) -> T:
        call = _current_call.get()
        # Records that have been sent under their own stamp could be stored again under that of a batch.
        call.may_combine = False
        call.prepared.set()
        self._overlap_with_burst(call)
        was_rejected = False

        def attempt_in_turn() -> T:
            nonlocal was_rejected
            # If many calls are in flight, they are retried together.
            if was_rejected and len(self._active) <= BURST_TURNS_MAX:
                call.is_retry = True
                self._requeue(call)
                self._wait_for_turn(call, deadline)
            try:
                return self._attempt(attempt)
            except PicoError as error:
                was_rejected = _is_rejection(error)
                raise

        self._wait_for_turn(call, deadline)
        # The wait counts, or else each append of the backlog would add the whole limit to a long outage.
        return self._transport.repeat(attempt_in_turn, retrying_for(deadline - time.monotonic()))

    def _attempt(self, attempt: Callable[[], T]) -> T:
        self._activity_at = time.monotonic()
        try:
            return attempt()
        except PicoError as error:
            if _is_rejection(error):
                with self._lock:
                    self._mode = "strict"
                    self._last_check = None
            raise

    def _wait_for_burst(self, first: _Call) -> None:
        """Waits until the calls that began with `first` have encoded their records. Each does that on a thread of its own."""
        if first.burst is None or first.batch is not None:
            return
        deadline = time.monotonic() + BURST_SECONDS_MAX
        first.burst.ended.wait(BURST_SECONDS_MAX)
        with self._lock:
            others = self._waiting_in(first.burst) if self._active == {first} else []
        for call in others[:BATCH_RECORDS_MAX]:
            if not call.prepared.wait(max(0.0, deadline - time.monotonic())) or call.part is None:
                break
        (current_scope() or Scope()).raise_if_cancelled()

    def _overlap_with_burst(self, call: _Call) -> None:
        """Sends the rest of the first call's burst at once, because calls that cannot be combined would each cost a round trip."""
        with self._lock:
            if call is not self._first_call or call.burst is None or call.batch is not None or self._mode == "strict":
                return
            others = self._waiting_in(call.burst)
            # Only a call with a `part` has waited for the others to be encoded.
            if call.part is not None and self._is_mostly_combinable(others):
                return
            self._overlapping_burst = call.burst
            for other in others:
                self._activate(other)

    def _waiting_in(self, burst: _Burst) -> list[_Call]:
        """Returns the appends of this burst that are at the front of the backlog."""
        return list(itertools.takewhile(lambda call: call.burst is burst and not call.is_close, self._backlog()))

    def _combine_with_backlog(self, first: _Call) -> CombinedBatch | None:
        """Gives the turn of `first` to the next calls too, if they can share its request, and returns their new batch."""
        with self._lock:
            if first.batch is not None or self._active != {first}:
                return None
            encoded = list(itertools.takewhile(lambda call: call.part is not None, [first, *self._backlog()]))
            calls = encoded[: self._count_in_request(encoded)]
            if len(calls) == 1:
                return None
            batch = CombinedBatch([call.part for call in calls if call.part is not None])
            for call in calls:
                call.batch = batch
                call.may_combine = False
                self._activate(call)
            return batch

    def _count_in_request(self, calls: Sequence[_Call]) -> int:
        """Returns how many of the first calls one request can take."""
        return max(1, count_fitting(call.part for call in itertools.takewhile(lambda call: call.may_combine, calls)))

    def _count_sent_alone(self, calls: Sequence[_Call]) -> int:
        """Returns how many of the calls would need a request of their own."""
        alone_count = 0
        start = 0
        while start < len(calls):
            count = self._count_in_request(calls[start : start + BATCH_RECORDS_MAX])
            if count == 1:
                alone_count += 1
            start += count
        return alone_count

    def _is_mostly_combinable(self, calls: Sequence[_Call]) -> bool:
        return self._count_sent_alone(calls) <= len(calls) / 2

    def _join_burst(self, loop: asyncio.AbstractEventLoop) -> _Burst:
        burst = self._burst or _Burst()
        self._burst = burst
        loop.call_soon(self._end_burst, burst)
        return burst

    def _end_burst(self, burst: _Burst | None) -> None:
        if burst is self._burst:
            self._burst = None
        if burst is not None:
            burst.ended.set()

    def _enter(self, call: _Call) -> None:
        with self._lock:
            if not self._active and not self._waiting:
                self._first_call = call
                self._last_check = None
                self._mode = "overlapping" if time.monotonic() < self._overlap_until else "normal"
                self._activate(call)
            elif self._may_overlap(call):
                self._activate(call)
            else:
                self._waiting.add(call)

    def _may_overlap(self, call: _Call) -> bool:
        if self._waiting or call.is_close or self._mode == "strict":
            return False
        return call.burst is None or call.burst is self._overlapping_burst or self._mode == "overlapping"

    def _activate(self, call: _Call) -> None:
        self._waiting.discard(call)
        self._active.add(call)
        self._activity_at = time.monotonic()
        if call.is_close:
            self._mode = "strict"
        call.turn.set()

    def _requeue(self, call: _Call) -> None:
        """Puts a rejected call back in its place."""
        with self._lock:
            if call.has_ended:
                return
            call.turn.clear()
            self._active.discard(call)
            self._waiting.add(call)
            self._advance()

    def _leave(self, call: _Call) -> None:
        with self._lock:
            call.has_ended = True
            call.prepared.set()
            if call is self._first_call:
                self._first_call = None
            if call.batch is not None and call.part is not None:
                call.batch.abandon(call.part)
            self._waiting.discard(call)
            if call in self._active:
                self._active.remove(call)
                self._activity_at = time.monotonic()
            call.turn.set()
            self._advance()

    def _wait_for_turn(self, call: _Call, deadline: float) -> None:
        scope = current_scope() or Scope()
        with scope.on_cancel(call.turn.set):
            while not call.turn.wait(self._seconds_left(deadline)):
                with self._lock:
                    if call in self._waiting and self._seconds_left(deadline) == 0:
                        # The active calls are overdue, and lose their place.
                        self._active.clear()
                        self._advance()
        scope.raise_if_cancelled()

    def _seconds_left(self, deadline: float) -> float:
        return max(0.0, min(deadline, self._activity_at + SILENCE_SECONDS_MAX) - time.monotonic())

    def _advance(self) -> None:
        if self._waiting and not self._active:
            for call in self._next_turn():
                self._activate(call)

    def _backlog(self) -> list[_Call]:
        return sorted(self._waiting, key=lambda call: call.number)

    def _next_turn(self) -> list[_Call]:
        backlog = self._backlog()
        if backlog[0].is_retry:
            # It goes alone, which says nothing about how many requests the others need.
            return backlog[:1]
        appends = list(itertools.takewhile(lambda call: not call.is_close, backlog))
        count = self._count_in_request(appends)
        if len(appends) <= count:
            self._last_check = None
            return backlog[:1]
        burst = [call for call in appends if call.burst is not None and call.burst is appends[0].burst]
        # The calls of one burst are equally old, so their waits grow however quickly they are stored.
        if len(burst) > count and self._is_mostly_combinable(burst):
            return backlog[:1]
        if not self._check_progress(appends[0]) or self._count_sent_alone(appends[count:]) > BACKLOG_TURNS_MAX:
            self._mode = "overlapping"
            self._overlap_until = time.monotonic() + OVERLAP_SECONDS
            return appends
        return burst if len(burst) > max(count, BURST_TURNS_MAX) else backlog[:1]

    def _check_progress(self, oldest: _Call) -> bool:
        """Counts a turn, and returns False if the handle is not catching up.

        After a node's hold, the waits get shorter from call to call. They may fail to do so once, because of another hold.
        """
        now = time.monotonic()
        last = self._last_check
        if last is not None:
            last.turns_since += 1
            if last.turns_since < CHECK_TURNS and now - last.at < CHECK_SECONDS:
                return True
        wait = now - oldest.started_at
        self._last_check = _Check(now, wait)
        if last is None or wait < last.wait:
            return True
        is_first_stall = now - self._last_stall_at > OVERLAP_SECONDS
        self._last_stall_at = now
        return is_first_stall


def _is_rejection(error: PicoError) -> bool:
    return error.status == 503 and not error.outcome_unknown
