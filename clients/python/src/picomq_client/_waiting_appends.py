"""Decides when each append of one handle is sent.

While a stream moves, the nodes hold its requests without a sign, and then serve them in any order. So an append keeps its place only if it
leaves after the earlier ones have ended.

- An awaitable call waits for those in flight, unless they began in the same iteration of the event loop. A close always waits.
- Blocking calls of different threads have no order, and wait only behind a backlog or after a rejection.
- Waiting calls cost a round trip each. If they are too many for that, they are sent together, and have no order.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import itertools
import math
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Literal, TypeVar

from ._concurrency.scope import Scope, current_scope
from ._errors import PicoError
from ._http.retries import retrying_for
from ._http.transport import Transport

T = TypeVar("T")

#: A node holds a request for up to 10 s. One that is silent for longer is probably frozen, and the next call may reach another.
SILENCE_SECONDS_MAX = 15.0
#: A longer backlog is sent at once. An append every 50 ms stays below this through a node's hold.
BACKLOG_TURNS_MAX = 256
#: The same, for calls that began together.
BURST_TURNS_MAX = 16
#: A backlog's progress is checked after this time or this many turns, whichever comes first.
CHECK_SECONDS = 0.25
CHECK_TURNS = 16
#: If a program appends faster than one at a time allows, its calls overlap for at least this long, and until none is in flight.
OVERLAP_SECONDS = 60.0


@dataclass(eq=False)
class _Call:
    owner: WaitingAppends
    number: int
    is_close: bool
    #: Shared by the calls of one iteration of an event loop. None for a blocking call.
    burst: object | None
    started_at: float
    has_ended: bool = False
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
        self._burst: object | None = None
        #: The burst that found the handle idle.
        self._first_burst: object | None = None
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
        call = _Call(self, next(self._numbers), is_close, None if loop is None else self._join_burst(loop), time.monotonic())
        token = _current_call.set(call)
        try:
            self._enter(call)
            yield
        finally:
            self._leave(call)
            # The garbage collector ends an abandoned task in another context.
            with contextlib.suppress(ValueError):
                _current_call.reset(token)

    def end_call(self) -> None:
        """Gives up the place of the enclosing `call` before its block ends."""
        self._leave(_current_call.get())

    def repeat(self, attempt: Callable[[], T]) -> T:
        """Like `Transport.repeat`, with each attempt in its turn. It must run within `call`."""
        call = _current_call.get()
        deadline = time.monotonic() + self._transport.retry_for
        was_rejected = False

        def attempt_in_turn() -> T:
            nonlocal was_rejected
            if was_rejected:
                self._requeue(call)
                self._wait_for_turn(call, deadline)
            self._activity_at = time.monotonic()
            try:
                return attempt()
            except PicoError as error:
                was_rejected = error.status == 503 and not error.outcome_unknown
                if was_rejected:
                    with self._lock:
                        self._mode = "strict"
                        self._last_check = None
                raise

        self._wait_for_turn(call, deadline)
        # The wait counts, or else each append of the backlog would add the whole limit to a long outage.
        return self._transport.repeat(attempt_in_turn, retrying_for(deadline - time.monotonic()))

    def _join_burst(self, loop: asyncio.AbstractEventLoop) -> object:
        burst = self._burst or object()
        self._burst = burst
        loop.call_soon(self._end_burst)
        return burst

    def _end_burst(self) -> None:
        self._burst = None

    def _enter(self, call: _Call) -> None:
        with self._lock:
            if not self._active and not self._waiting:
                self._first_burst = call.burst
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
        return call.burst is None or call.burst is self._first_burst or self._mode == "overlapping"

    def _activate(self, call: _Call) -> None:
        self._waiting.discard(call)
        self._active.add(call)
        self._activity_at = time.monotonic()
        if call.is_close:
            self._mode = "strict"
        call.turn.set()

    def _requeue(self, call: _Call) -> None:
        """Puts a rejected call back in its place, unless so many are in flight with it that they should be retried together."""
        with self._lock:
            if call.has_ended or len(self._active) > BURST_TURNS_MAX:
                return
            call.turn.clear()
            self._active.discard(call)
            self._waiting.add(call)
            self._advance()

    def _leave(self, call: _Call) -> None:
        with self._lock:
            call.has_ended = True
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

    def _next_turn(self) -> list[_Call]:
        backlog = sorted(self._waiting, key=lambda call: call.number)
        appends = list(itertools.takewhile(lambda call: not call.is_close, backlog))
        left_count = len(appends) - 1
        if left_count <= 0:
            self._last_check = None
        elif not self._check_progress(appends[0]) or left_count > BACKLOG_TURNS_MAX:
            self._mode = "overlapping"
            self._overlap_until = time.monotonic() + OVERLAP_SECONDS
            return appends
        burst = [call for call in appends if call.burst is not None and call.burst is appends[0].burst]
        return burst if len(burst) > BURST_TURNS_MAX else backlog[:1]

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
