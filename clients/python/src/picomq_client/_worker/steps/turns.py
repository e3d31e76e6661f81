"""After a handler has been given a result, its consequences get a *turn* to run before the next result is given.

Without that, `asyncio.wait` or `concurrent.futures.wait` would find both branches of a replayed race done.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable

from ..._concurrency.loops import schedule_unless_closed
from .calls import Call

#: A result takes two or three rounds of the event loop to pass each `gather`, `wait` or task group on its way to a race.
LOOP_ROUNDS = 24
#: Others wait this long for an event loop, which may be blocked because it waits for them.
BLOCKED_LOOP_SECONDS = 1.0
#: Nothing shows when a thread has passed its result on, so this is only a head start.
THREAD_SECONDS = 0.025


class LoopTurn:
    """The turn of a task, or with None that of the handler's start. `on_end` is called on the loop."""

    def __init__(self, task: object, loop: asyncio.AbstractEventLoop, on_end: Callable[[], None]) -> None:
        self.task = task
        self._loop = loop
        self._on_end = on_end
        self._started_at = time.monotonic()
        self._rounds_left = LOOP_ROUNDS
        schedule_unless_closed(loop, self._pass_round)

    def seconds_before(self, call: Call) -> float:
        """Returns how long this call must still wait. Infinity stands for the call of `on_end`."""
        continues_turn = call.caller is self.task and not call.yields_to_new_tasks
        if self._rounds_left == 0 or continues_turn or not self._loop.is_running():
            return 0
        return math.inf if call.loop is self._loop else self._started_at + BLOCKED_LOOP_SECONDS - time.monotonic()

    def is_running(self) -> bool:
        return self._rounds_left > 0

    def end(self) -> None:
        self._rounds_left = 0

    def _pass_round(self) -> None:
        if self._rounds_left > 1:
            self._rounds_left -= 1
            self._loop.call_soon(self._pass_round)
        elif self._rounds_left == 1:
            self.end()
            self._on_end()


class ThreadTurn:
    """The turn of a thread. Many concurrent calls share one head start, or a replay of hundreds of steps would take many seconds."""

    def __init__(self, call: Call, other_call_count: int) -> None:
        self.call = call
        self._seconds = THREAD_SECONDS / max(1, other_call_count / 4)
        self._ends_at = math.inf

    def start(self) -> None:
        """Call it once the thread has woken up."""
        self._ends_at = time.monotonic() + self._seconds

    def seconds_before(self, _: Call) -> float:
        return self._ends_at - time.monotonic()

    def is_running(self) -> bool:
        return time.monotonic() < self._ends_at

    def end(self) -> None:
        self._ends_at = -math.inf


class Turns:
    """The turns of one delivery. The caller holds its lock."""

    def __init__(self, on_end: Callable[[], None]) -> None:
        self._on_end = on_end
        self._last: LoopTurn | ThreadTurn | None = None

    def begin(self, call: Call, other_call_count: int) -> None:
        if self._last is not None:
            self._last.end()
        self._last = ThreadTurn(call, other_call_count) if call.loop is None else LoopTurn(call.caller, call.loop, self._on_end)

    def begin_first(self, call: Call) -> None:
        """Lets the tasks that have started together with the first caller make their calls."""
        if self._last is None and call.loop is not None:
            self._last = LoopTurn(None, call.loop, self._on_end)

    def note_awake(self, call: Call) -> None:
        if isinstance(self._last, ThreadTurn) and self._last.call is call:
            self._last.start()

    def note_call(self, call: Call) -> None:
        """A thread that makes its next call has not ended a race."""
        if isinstance(self._last, ThreadTurn) and self._last.call.caller is call.caller:
            self._last.end()

    def seconds_before(self, call: Call) -> float:
        """Returns how long the last turn still delays this call, which is 0 or less if it does not."""
        return 0 if self._last is None else self._last.seconds_before(call)

    def is_under_way(self) -> bool:
        return self._last is not None and self._last.is_running()

    def explains_cancel_of(self, call: Call) -> bool:
        """Whether another task's result is having its consequences now. A later delivery then cancels the call too."""
        turn = self._last
        return isinstance(turn, LoopTurn) and turn.is_running() and turn.task not in (None, call.caller)
