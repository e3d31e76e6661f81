"""The state of one delivery's steps, and how it halts. `delivery.py` has the terms and the invariants."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from ..._errors import LeaseLost, PermanentError, Snooze
from ..cancellation import Cancellation
from ..leases import Lease, Leases
from ..output import Output
from ..routes import Routes
from . import checks
from .attempts import StopEvent
from .calls import Call, ChildCall, OpenCalls
from .child_calls import ChildCalls
from .failures import Failures
from .listener import Listener
from .log import StepLog
from .messages.next_call import NextCall
from .messages.unread import UnreadMessages
from .order import Order
from .quiet import Quiet
from .replay import Replay
from .turns import Turns
from .warnings import Warnings

#: The handler is `running`, or runs on although the delivery has `halted`. After its end, the steps that it has left are `draining`.
HandlerState = Literal["running", "halted", "draining"]


@dataclass(frozen=True)
class DeliveryDeps:
    routes: Routes
    leases: Leases
    lease: Lease
    output: Output | None
    cancellation: Cancellation
    #: The thread that has called the handler.
    handler_thread: threading.Thread
    sleep_after: float | None
    worker_stop: StopEvent | None


class DeliveryState:
    """Callers hold `changed`, which is the delivery's lock."""

    def __init__(
        self,
        deps: DeliveryDeps,
        tick: Callable[[], None],
        end_request: Callable[[list[Call], BaseException | None], None],
        end_calling: Callable[[ChildCall, BaseException | None], None],
    ) -> None:
        #: Why no further step may start.
        self.halt: BaseException | None = None
        self.handler_state: HandlerState = "running"
        self.deps = deps
        self.lease = deps.lease
        self.changed = threading.Condition()
        self.log = StepLog(deps.routes, deps.leases, deps.lease, deps.output, self.changed, end_request)
        self.records = self.log.records
        self.listener = Listener(deps.routes, deps.lease, self.log, self.changed, lambda: self.handler_state == "running")
        self.children = ChildCalls(deps.routes, deps.lease, self.log, self.changed, self._wants_children, self.has_room, end_calling)
        self.order = Order(self.records)
        self.unread_messages = UnreadMessages(self.records, self.order)
        self.replay = Replay(self.records, self.order)
        self.calls = OpenCalls()
        self.turns = Turns(tick)
        self.quiet = Quiet()
        self.warnings = Warnings(deps.lease)
        self.failures = Failures()
        #: The steps that were cancelled without having lost a race, oldest first. They have no outcome, so no other may start.
        self.cancelled_names: list[str] = []
        #: The errors with which calls have halted the delivery. The oldest is first, so a step comes before those that enclose it.
        self.raised: dict[str, BaseException] = {}
        #: The steps that the handler has left open at its return, although they were in no race. The job ends only after them.
        self.left_to_worker: set[Call] = set()
        #: The highest `seen` of the steps whose functions have run in this delivery.
        self.seen_by_functions = 0
        #: The steps whose final failures this delivery has stored.
        self.failed_names: set[str] = set()
        #: The most records that a step's function can have used. It is finite once the handler has raised because of a result.
        self.used_count_max = math.inf
        #: Whether a task, or a thread other than the handler's own, has used the job.
        self.has_branches = False
        #: Whether the handler has returned before any halt.
        self.is_succeeding = False
        #: The calls of children that have no result, and are not cancelled. One that a halt has ended stays, so that nothing overtakes it.
        self.undecided_calls: set[Call] = set()
        self.has_refused_call = False
        #: Whether any step has got an `overtaking`.
        self.has_overtakings = False
        self.has_taken_message = False
        self.waited_until = -math.inf
        #: The length of the pauses that have ended.
        self.paused_seconds = 0.0

    def has_stored_call(self, name: str) -> bool:
        with self.changed:
            return self.records.find("call", name) is not None

    def is_left_to_worker(self, call: Call) -> bool:
        return (call.ancestors[0] if call.ancestors else call) in self.left_to_worker

    def used_by(self, step: Call) -> int:
        """Returns how many records a step's function can have used by now. It may have awaited any result that the handler has got.

        The exception is a result that has made the handler raise, as in a `gather`. Its running siblings have not acted on that.
        """
        return int(max(step.seen, step.seen_at_inner_failure, min(self.order.seen, self.used_count_max)))

    def has_news_for(self, call: Call) -> bool:
        """Whether the records have ended this parked call's wait or backoff, or it has an offer."""
        if call.type == "step":
            return self.records.outcome_of(call.name) is not None or self.records.backoff_end_of(call.name) != call.parked_until
        if isinstance(call, NextCall) and (self.log.offer is not None or self.unread_messages.oldest() is not None):
            return True
        return self.records.children.has_ended(call.name) if call.type == "call" else self.records.find("end", call.name) is not None

    def has_room(self, own_name: str | None = None) -> bool:
        """The room that the call `own_name` has reserved counts as free."""
        reserved_count = len(self.children.busy_names.union(self.log.writes) - {own_name}) + self.calls.count("running")
        return self.records.limited_count + reserved_count < checks.RECORDS_MAX

    def _wants_children(self, call: ChildCall) -> bool:
        self.deps.leases.check(self.lease)
        is_stored = self.has_stored_call(call.name)
        if self.lease.loss is not None or (is_stored and call not in self.calls):
            return False
        may_follow_crash = not self.lease.is_first_delivery or call.children.parent_ref != self.lease.ref
        if self.is_succeeding and may_follow_crash and not is_stored:
            return True
        return self.halt is None and (self.handler_state != "draining" or bool(call.ancestors))

    def undecided_place(self) -> float:
        """A call keeps its place while it looks or waits for redriven children, so later results wait for it."""
        places = (self.records.children.place_of(call.name) for call in self.undecided_calls)
        return min((place for place in places if place is not None), default=math.inf)

    def is_waiting(self) -> bool:
        is_held = self.calls.count("held") > 0 and self.calls.count("ready", "running", "calling", "storing") == 0
        return self.handler_state == "running" and (is_held or self.is_blocked())

    def is_blocked(self) -> bool:
        """A cancelled call may still be sending its children."""
        return not self.children.busy_names and self.calls.are_all_blocked(self.undecided_place())

    def note_end_of_waiting(self) -> None:
        if self.is_waiting():
            self.waited_until = time.monotonic()
            self.paused_seconds += self.quiet.seconds_since_activity()

    def refuse(self, call: Call, reason: BaseException) -> None:
        """Ends the call with an error that halts the delivery."""
        self.has_refused_call = True
        # The error may be about the name itself, which the server would reject too.
        if checks.is_name(call.name):
            self.raised.setdefault(call.name, reason)
        self.halt_with(reason)
        for ancestor in call.ancestors:
            ancestor.is_cut_short = True
        self.calls.move(call, None)
        # Code that catches every error stops only for `job.cancelled`, which it may check as soon as it has this reply.
        self.stop_handler_if_halted()
        call.reply(reason)

    def halt_with(self, reason: BaseException) -> None:
        """The first reason counts, except that any other comes before a snooze, and a mistake before any other."""
        if self.halt is None or _rank_of(reason) > _rank_of(self.halt):
            self.halt = reason
        if self.handler_state == "running":
            self.handler_state = "halted"

    def stop_handler_if_halted(self) -> None:
        """The functions whose values can still be stored end first."""
        if self.handler_state == "halted" and all(call.is_cut_short for call in self.calls.that_are("running")):
            self.lease.stop_handler.set()

    def lease_lost(self) -> BaseException:
        return self.halt if isinstance(self.halt, LeaseLost) else LeaseLost(f"job {self.lease.ref} was cancelled, or its lease has run out")

    def explain_cancel(self) -> BaseException:
        """Call it if the handler goes on after a step was cancelled."""
        name = self.cancelled_names[0]
        return self.raised.setdefault(name, checks.cancelled(name))


def _rank_of(halt: BaseException) -> int:
    if isinstance(halt, Snooze):
        return 0
    return 2 if isinstance(halt, PermanentError) else 1
