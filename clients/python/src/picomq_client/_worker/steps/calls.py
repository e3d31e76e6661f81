"""A handler's calls of steps and waits, and how their callers wait. A task waits on its event loop, and needs no thread."""

from __future__ import annotations

import asyncio
import heapq
import itertools
import queue
import threading
from dataclasses import dataclass
from typing import Literal, get_args

from ..._concurrency.frames import clear_callers_after
from ..._concurrency.loops import schedule_unless_closed
from ..._errors import Snooze, StepError
from ..._json import Document
from ..children.new_children import NewChildren
from .attempts import NO_OPTIONS, StepAttempt
from .handler_task import is_handler_task

#: A step goes through `reading`, `ready`, `running`, `storing` and `held`. A wait is `parked` between storing its start and its end, and
#: a step between two attempts.
#: A call whose result an earlier delivery has stored goes straight to `held`, where it waits for its turn.
#: A wait for children is `calling` while it sends them, or looks for redriven ones. So is a `next` while its caller checks a body.
Phase = Literal["reading", "ready", "running", "calling", "storing", "parked", "held"]
CallType = Literal["step", "wait", "sleep", "call"]

#: Python runs signal handlers only while the main thread is awake, and a signal does not always wake it.
MAIN_THREAD_WAKE_SECONDS = 0.2


@dataclass(frozen=True)
class Result:
    value: object
    #: A step's stored failure, in place of a value.
    error: StepError | None = None


@dataclass(frozen=True)
class Overtaking:
    """The first wait, call or failure that has ended beside an open step. `retries.py` says what follows from it."""

    place: int
    #: The tasks and threads that had open calls at that moment, except the handler's own.
    branches: frozenset[object]


@dataclass(frozen=True)
class Offer:
    """The next job of the key, which an open `next` may take."""

    ref: str
    #: Its body.
    value: object
    #: The job has been taking messages for a while, and other jobs wait for a worker.
    others_are_ready: bool = False


#: An attempt tells the caller of a step to call its function, and an offer tells that of a `next` to check a body.
#: An exception ends the call without an outcome.
Reply = StepAttempt | Offer | Result | BaseException


def current_caller() -> object:
    """Returns the task that is running, or else the thread."""
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:
        return threading.current_thread()


class Call:
    """`loop` is the event loop on which the caller awaits it, or None if the caller blocks."""

    #: Whether no other call may start while this one is open.
    is_lone = False

    def __init__(self, call_type: CallType, name: str, loop: asyncio.AbstractEventLoop | None, default: object = None) -> None:
        self.type = call_type
        self.name = name
        self.loop = loop
        #: The result of a wait that ends without a signal.
        self.default = default
        self.caller = current_caller()
        #: Whether the caller is the handler's own task or thread, and not a branch.
        self.is_from_handler = is_handler_task(self.caller)
        self.options = NO_OPTIONS
        #: None before it is admitted, and after it has ended.
        self.phase: Phase | None = None
        #: The steps within whose functions this call was made.
        self.ancestors: tuple[Call, ...] = ()
        #: The names of the calls within its own function.
        self.inner_names: list[str] = []
        #: The worker has cancelled its function, or halted a call within it. A function that catches that returns only a part of its value.
        self.is_cut_short = False
        #: What `Order.seen` was when the call was made.
        self.seen = 0
        #: It may have lost a race: the handler has got a wait's result since the call, or any result since its function ended.
        self.is_overtaken = False
        self.overtaking: Overtaking | None = None
        #: Whether code outside the branches of `overtaking` has made a call since.
        self.is_passed = False
        #: Whether a step has failed permanently beside this one since. The handler is then probably in an `except`.
        self.has_failed_sibling = False
        #: What `Order.seen` was when a long quiet last showed that the handler still needs this step, in this delivery.
        self.needed_at = 0
        #: The `overtaking` despite which `retries.py` has allowed its latest attempt.
        self.excused_overtaking: Overtaking | None = None
        #: What `Order.seen` was after the latest failure of a step within this one. Its function may have compensated that.
        self.seen_at_inner_failure = 0
        #: Whether another branch has got any result while this step was open.
        self.has_rival = False
        #: Whether anything was seen to wait for its task.
        self.was_awaited = False
        #: The number of the last attempt that the step's backoff and `retries.py` have allowed.
        self.allowed_attempt = 0
        #: Whether its function has run in this delivery.
        self.has_run = False
        #: Whether the record that it is storing is a `retry`.
        self.is_storing_retry = False
        #: A step that began while this one ran, and not because of any result. It may be the fallback after a timer of the handler's own.
        self.fallback_name: str | None = None
        #: What the cancel of a step counts as. It is set when the cancel is requested, so the function may still be running.
        self.cancelled_as: Literal["loser", "failure"] | None = None
        #: It waits for the end of its own task's turn, like the calls of other tasks.
        self.yields_to_new_tasks = False
        #: How long a wait lasts.
        self.milliseconds = 0
        #: While it is parked, when its wait or backoff is over by the server's clock.
        self.parked_until = 0.0
        #: While it is held, its result, the place of that in the records, and the record of a step's outcome or a wait's start.
        self.result = Result(None)
        self.place = 0
        self.start: Document = {}
        self._replies: queue.SimpleQueue[Reply] = queue.SimpleQueue()
        self._async_replies: asyncio.Queue[Reply] = asyncio.Queue()

    def is_abandoned(self) -> bool:
        """Whether the handler seems to have no use for the result anymore."""
        return self.is_overtaken or any(call.cancelled_as is not None for call in (self, *self.ancestors))

    def may_have_lost_race(self) -> bool:
        return self.has_rival or self.is_passed or self.fallback_name is not None or self.cancelled_as is not None

    def has_all_marks_of_race(self) -> bool:
        """Whether the value of another step can no longer change anything in this call. None of these marks is ever taken back."""
        return self.is_overtaken and (self.type != "step" or (self.was_awaited and self.has_rival))

    def check_awaited(self) -> None:
        """Whatever waits for a task adds a callback to it, which only a private member shows. A thread has none, and counts as awaited."""
        self.was_awaited = self.was_awaited or self.is_from_handler or bool(self.ancestors or getattr(self.caller, "_callbacks", True))

    def forget_overtaking(self) -> None:
        """Call it when the handler shows that it still needs this step."""
        self.overtaking = None
        self.is_passed = False
        self.has_failed_sibling = False

    def cancel_task(self) -> None:
        """It does nothing for a thread."""
        task = self.caller
        if self.loop is not None and isinstance(task, asyncio.Task):
            schedule_unless_closed(self.loop, lambda: task.cancel())

    def reply(self, reply: Reply) -> None:
        if self.loop is None:
            self._replies.put(reply)
        else:
            schedule_unless_closed(self.loop, lambda: self._async_replies.put_nowait(reply))

    def next_reply(self) -> Reply:
        timeout = MAIN_THREAD_WAKE_SECONDS if self.caller is threading.main_thread() else None
        while True:
            try:
                return self._replies.get(timeout=timeout)
            except queue.Empty:
                continue

    async def next_reply_async(self) -> Reply:
        reply = await self._async_replies.get()
        if isinstance(reply, Snooze) and isinstance(self.caller, asyncio.Task):
            # A branch may unwind only after its handler has ended, and the attempt has freed the other frames.
            clear_callers_after(self.caller)
        return reply


class ChildCall(Call):
    """One use of `call` or `call_each`."""

    #: It is set before the call is admitted.
    children: NewChildren

    def __init__(self, name: str, loop: asyncio.AbstractEventLoop | None) -> None:
        super().__init__("call", name, loop)
        #: True until it has sent its children, looked for redriven ones, or waited.
        self.is_new = True


class OpenCalls:
    """The calls that have not ended, by phase. Each phase keeps the order in which its calls have entered it.

    A replay of concurrent steps holds thousands of results, so nothing that it does for each may go through them all.
    """

    def __init__(self) -> None:
        self._by_phase: dict[Phase, dict[Call, None]] = {phase: {} for phase in get_args(Phase)}
        #: A heap of the held calls by their places, and then by their arrival. One that has moved on stays until it is at the top.
        self._held: list[tuple[int, int, Call]] = []
        self._arrivals = itertools.count()
        self._unmarked: dict[Call, None] = {}
        #: The open call with `is_lone`, if there is one.
        self.lone_call: Call | None = None

    def __len__(self) -> int:
        return sum(map(len, self._by_phase.values()))

    def __contains__(self, call: Call) -> bool:
        return call.phase is not None and call in self._by_phase[call.phase]

    def count(self, *phases: Phase) -> int:
        return sum(len(self._by_phase[phase]) for phase in phases)

    def that_are(self, *phases: Phase) -> list[Call]:
        return [call for phase in phases for call in self._by_phase[phase]]

    def every(self) -> list[Call]:
        return self.that_are(*self._by_phase)

    def earliest_held(self) -> Call | None:
        while self._held:
            place, _, call = self._held[0]
            if call.phase == "held" and call.place == place:
                return call
            heapq.heappop(self._held)
        return None

    def without_all_marks_of_race(self) -> list[Call]:
        self._unmarked = {call: None for call in self._unmarked if not call.has_all_marks_of_race()}
        return list(self._unmarked)

    def move(self, call: Call, phase: Phase | None) -> None:
        if call.phase is not None:
            del self._by_phase[call.phase][call]
        if not self._by_phase["held"]:
            self._held.clear()
        if call.is_lone and (call.phase is not None or phase is not None):
            self.lone_call = None if phase is None else call
        call.phase = phase
        if phase is None:
            self._unmarked.pop(call, None)
            return
        self._by_phase[phase][call] = None
        self._unmarked[call] = None
        if phase == "held":
            heapq.heappush(self._held, (call.place, next(self._arrivals), call))

    def are_all_blocked(self, undecided_place: float) -> bool:
        """Whether nothing is left but parked calls, results after this place, and the steps that contain them."""
        if self.count("parked") == 0 or self.count("reading", "ready", "calling", "storing") > 0:
            return False
        if any(call.place <= undecided_place for call in self._by_phase["held"]):
            return False
        containers = {ancestor for call in self.that_are("parked", "held") for ancestor in call.ancestors}
        return containers.issuperset(self._by_phase["running"])

    def shared_loop(self) -> asyncio.AbstractEventLoop | None:
        """Returns the event loop of the calls that wait for a time, if all have the same."""
        loops = {call.loop for call in self.that_are("ready", "parked", "held")}
        return loops.pop() if len(loops) == 1 else None
