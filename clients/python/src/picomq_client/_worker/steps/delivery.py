"""Runs the steps, sleeps and waits of one delivery of a job. A handler may call them from several threads or tasks.

A wait that is not over is *parked*, so that the handler's other branches can go on. The delivery *halts*, and the job goes to sleep, once
nothing is left but parked waits and the handler has been quiet for a moment. It also halts if its lease is lost, if a step cannot be
stored, or if the handler goes on after a step has failed.

One lock guards the state, and is never held during a request or a step's function. Every event ends with `_advance`, which has the rules.

Invariants:
- A handler gets only values that are stored, in the order of their records, and as parsed JSON even in the run that has made them.
- A step's function runs only if the job has room for its value.
- After a halt, no step starts. Those that are running are still stored.
- The halt is the delivery's outcome, whatever the handler catches or returns.
- No step starts after another has failed, until that one is tried again. A failure is not stored, so a later delivery might not see it,
  and would then ship the order that this one has refunded.
- A step has failed from the moment at which it is cancelled, unless it has lost a race.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from dataclasses import dataclass
from typing import Literal

from ..._concurrency.alarm import Alarm
from ..._errors import LeaseLost, PermanentError, Snooze
from ..._json import Document, encode_json
from ..cancellation import Cancellation
from ..leases import Lease, Leases
from ..routes import Routes
from . import checks, task_cancels
from .calls import Call, ChildCall, OpenCalls, Result, current_caller
from .child_calls import ChildCalls
from .log import StepLog
from .order import Order
from .quiet import TICK_SECONDS, Quiet
from .turns import Turns
from .warnings import Warnings

#: A step starts without a request of its own if the server has confirmed the lease this recently, as it has after the previous step.
CONFIRMED_SECONDS = 0.1
SLEEP_AFTER_SECONDS_DEFAULT = 0.25
#: This many waits may end during the pause before a sleep. Then the job does sleep, or a loop of short sleeps would keep its slot.
SHORT_WAITS_MAX = 4
#: A job with more early signals is collecting results. Starts for their waits would use up its records, and take a write each.
EARLY_SIGNALS_WITH_STARTS_MAX = 50

#: The handler is `running`, or runs on although the delivery has `halted`. After its end, the steps that it has left are `draining`.
State = Literal["running", "halted", "draining"]


@dataclass(frozen=True)
class DeliveryDeps:
    routes: Routes
    leases: Leases
    lease: Lease
    cancellation: Cancellation
    #: The thread that has called the handler.
    handler_thread: threading.Thread
    sleep_after: float | None


class Delivery:
    def __init__(self, deps: DeliveryDeps) -> None:
        #: Why no further step may start.
        self.halt: BaseException | None = None
        self._state: State = "running"
        self._deps = deps
        self._lease = deps.lease
        self._changed = threading.Condition()
        self._log = StepLog(deps.routes, deps.leases, deps.lease, self._changed, self._end_request)
        self._records = self._log.records
        self._children = ChildCalls(
            deps.routes, deps.lease, self._log, self._changed, self._wants_children, self._has_room, self._end_calling
        )
        self._order = Order(self._records)
        self._calls = OpenCalls()
        self._turns = Turns(self._tick)
        self._quiet = Quiet()
        self._alarm = Alarm(self._tick)
        self._warnings = Warnings(deps.lease)
        self._used_names: set[str] = set()
        #: What the functions of steps have raised, by their names.
        self._failures: dict[str, BaseException] = {}
        #: What any call has raised. The oldest is first, so a step comes before those that only pass its error on.
        self._raised: dict[str, BaseException] = {}
        #: Whether a task, or a thread other than the handler's own, has used the job.
        self._has_branches = False
        #: Whether the handler has reached a skipped call after work of its own.
        self._had_late_call = False
        #: Whether the worker has told the handler to stop, at a timeout or through `cancel_coroutines`.
        self._is_interrupted = False
        #: Whether the handler has returned before any halt.
        self._is_succeeding = False
        #: The calls of children that have no result, and are not cancelled. One that a halt has ended stays, so that nothing overtakes it.
        self._undecided_calls: set[Call] = set()
        self._short_wait_count = 0
        self._waited_until = -math.inf

    # What the handler does.

    def admit(self, call: Call, outer: Call | None, check_arguments: Callable[[], None]) -> None:
        """The call gets a reply, even if it is refused."""
        with self._event():
            self._note_caller()
            self._quiet.note_activity()
            follows_own_work = outer is None and self._has_branches and not self._turns.is_under_way()
            self._turns.note_call(call)
            if outer is not None and outer in self._calls:
                call.ancestors = (*outer.ancestors, outer)
            try:
                self._check_admission(call)
                check_arguments()
            except BaseException as error:
                self._refuse(call, error)
                return
            self._used_names.add(call.name)
            self._raised.pop(call.name, None)
            for ancestor in call.ancestors:
                ancestor.inner_names.append(call.name)
            if follows_own_work and self._order.was_skipped(call.name):
                self._had_late_call = True
                self._warnings.late_call(call.name)
            if len(self._calls) > len(call.ancestors):
                self._warnings.note_concurrent_calls()
            call.seen = self._order.seen
            call.preceding_place = None if self._had_late_call else call.seen - 1
            # The threads of a pool reach their steps one after another, even if they have started together.
            if follows_own_work and (call.loop is not None or call.caller is self._deps.handler_thread):
                self._warnings.note_possible_fallback(call, self._calls.that_are("running"))
            # No record may show that a task which this caller has just created comes first, to take a signal without a start.
            call.yields_to_new_tasks = self._records.early_signal_count > 0
            self._order.note_call(call.name)
            self._warnings.note_reached(call.name)
            if call.type == "call":
                self._undecided_calls.add(call)
            self._look_up(call)

    def has_stored_call(self, name: str) -> bool:
        with self._changed:
            return self._records.find("call", name) is not None

    def has_calls_beside(self, call: Call) -> bool:
        with self._changed:
            return len(self._calls) > len(call.ancestors) + 1

    def confirm_start(self, call: Call) -> bool:
        """Returns False, and refuses the call, if another step has failed through a cancel since this one was admitted."""
        with self._changed:
            if not self._has_cancelled_step():
                return True
            self._refuse(call, self.halt or self._explain_failure())
            self._advance()
            return False

    def _has_cancelled_step(self) -> bool:
        return any(isinstance(failure, checks.StepCancelled) for failure in self._failures.values())

    def store_value(self, call: Call, value: object) -> None:
        """Call it if a step's function has returned."""
        encoded: bytes | PermanentError
        try:
            encoded = checks.encode_value(call.name, value, lambda loss: self._warnings.lost_field(call.name, loss))
        except PermanentError as error:
            encoded = error
        with self._event():
            self._forget_inner_failures(call)
            # Other code has cancelled only a scope within the function.
            if call.cancelled_as is not None and task_cancels.is_withdrawn(call.caller):
                call.cancelled_as = None
                self._failures.pop(call.name, None)
            if self._records.find("value", call.name) is not None:
                self._look_up(call)
            # A function that has seen the job cancelled may have returned early, and half a value would be replayed in every delivery.
            elif call.is_cut_short or self._deps.cancellation.was_seen:
                self._refuse(call, self.halt or self._lease_lost())
            elif isinstance(encoded, PermanentError):
                self._refuse(call, encoded)
            else:
                self._warnings.note_value(call)
                self._store(call, "step", value=encoded)

    def fail(self, call: Call, error: BaseException) -> None:
        """Call it if a step's function has raised."""
        with self._event():
            if self._records.find("value", call.name) is not None:
                self._forget_inner_failures(call)
                self._look_up(call)
            elif call.is_cut_short:
                self._refuse(call, self.halt or error)
            else:
                self._give_up(call)
                is_stopped_loser = call.is_overtaken and isinstance(error, CancelledError)
                if not is_stopped_loser and call.cancelled_as is None:
                    self._failures[call.name] = error
                self._raised.setdefault(call.name, error)
                call.reply(error)

    def note_cancel(self, call: Call, *, is_timeout: bool = False) -> None:
        """Call it as soon as a call is cancelled. A race's loser loses in every delivery, but a slow step may be in time in the next."""
        with self._changed:
            if self._is_interrupted:
                call.is_cut_short = True
            if call.type != "step" or call.cancelled_as is not None:
                return
            has_lost = not is_timeout and (call.is_overtaken or self._turns.explains_cancel_of(call))
            if has_lost or any(ancestor.cancelled_as == "loser" for ancestor in call.ancestors):
                call.cancelled_as = "loser"
            else:
                call.cancelled_as = "failure"
                self._failures.setdefault(call.name, checks.cancelled(call.name))

    def cancel(self, call: Call) -> None:
        """Call it if the caller has stopped waiting. A record that is on its way is still stored."""
        with self._event():
            self.note_cancel(call)
            if isinstance(call, ChildCall) and call in self._calls:
                self._undecided_calls.discard(call)
                self._send_although_cancelled(call)
            self._give_up(call)
            self._turns.note_awake(call)

    def note_awake(self, call: Call) -> None:
        """Call it when a thread has taken its result. On a busy machine that can take long, which must not count as quiet."""
        with self._event():
            self._quiet.note_activity()
            self._turns.note_awake(call)

    @contextlib.contextmanager
    def reporting(self) -> Iterator[None]:
        with self._changed:
            self._note_caller()
            self._quiet.begin_report()
        try:
            yield
        finally:
            with self._changed:
                self._quiet.end_report()

    def note_return(self) -> None:
        with self._changed:
            self._warnings.note_return()
            self._is_succeeding = self.halt is None
            # If the handler has got any result since a call, that call may have lost a race.
            unawaited = [call.name for call in self._undecided_calls if call.seen == self._order.seen and not call.ancestors]
            if unawaited and self._is_succeeding:
                self._warnings.unawaited_call(min(unawaited))

    def end_if_only_losers_run(self) -> bool:
        """Call it when the handler has returned. If steps still run, and a wait has ended since each began, no other can start anymore."""
        with self._changed:
            running = self._calls.that_are("running")
            if self._state != "running" or not running or not all(step.is_overtaken for step in running):
                return False
            self._state = "draining"
            return True

    def drain(self) -> BaseException | None:
        """Call it when the handler has ended. It waits for the steps that still run, and returns the halt that overrules the handler."""
        with self._changed:
            was_halted = self._state == "halted"
            self._state = "draining"
            self._warnings.note_handler_end()
            self._advance()
            if was_halted or self._failures:
                self._wait_for_needed_values()
            # A handler that has given up on a step, for example after a timeout of its own, must not keep its job while that hangs.
            timeout = self._lease.milliseconds / 1000
            if not self._changed.wait_for(lambda: not self._calls and not self._log.writes, timeout):
                self._halt_with(checks.handler_ended())
            self.wait_for_sends()
            # A step that has had its effect and cannot be stored must not run again, whatever else has failed.
            return self.halt if was_halted or isinstance(self.halt, PermanentError) else None

    def _wait_for_needed_values(self) -> None:
        """The next delivery needs the values of the steps that are running, unless they have lost a race or were cancelled."""

        def has_values() -> bool:
            return not self._log.writes and all(map(Call.is_abandoned, self._calls.that_are("running")))

        self._changed.wait_for(lambda: has_values() or self._is_interrupted)
        # The worker's cancel has not reached these steps. They may be shielded on purpose, so they get time to end.
        if not self._changed.wait_for(has_values, self._lease.milliseconds / 1000):
            for call in self._calls.that_are("running"):
                call.cancel_task()
            self._changed.wait_for(has_values)

    def failed_step_of(self, error: BaseException) -> str | None:
        """Returns the step that has ended the attempt with this error. The handler may have caught a step's error, and raised its own."""
        with self._changed:
            if (call_name := self._children.call_that_gave(error)) is not None:
                return call_name
            unresolved = next(iter(self._failures), None)
            return next((name for name, raised in self._raised.items() if raised is error), unresolved)

    # What the worker's timeout needs.

    def note_timeout(self, error: BaseException) -> None:
        """Blames the oldest running step that is not waiting for a step within it."""
        with self._changed:
            running = self._calls.that_are("running", "calling")
            outer = {ancestor.name for call in running for ancestor in call.ancestors}
            if (slowest := next((call for call in running if call.name not in outer), None)) is not None:
                self._raised[slowest.name] = error

    def is_draining(self) -> bool:
        return self._state == "draining"

    def interrupt(self, reason: BaseException) -> None:
        with self._event():
            self._is_interrupted = True
            self._halt_with(reason)

    def wait_for_sends(self) -> None:
        """Waits until the children that are on their way are listed in records. The next delivery must know of them."""
        with self._changed:
            self._changed.wait_for(lambda: not self._children.busy_names)

    def seconds_since_waiting(self) -> float:
        """The time since the handler was last blocked by a wait or a held result. It is infinite if it never was."""
        with self._changed:
            return 0 if self._is_waiting() else time.monotonic() - self._waited_until

    def _is_waiting(self) -> bool:
        is_held = self._calls.count("held") > 0 and self._calls.count("ready", "running", "calling", "storing") == 0
        return self._state == "running" and (is_held or self._is_blocked())

    def _is_blocked(self) -> bool:
        """A cancelled call may still be sending its children."""
        return not self._children.busy_names and self._calls.are_all_blocked(self._undecided_place())

    def _note_end_of_waiting(self) -> None:
        if self._is_waiting():
            self._waited_until = time.monotonic()

    # The life of one call.

    def _note_caller(self) -> None:
        self._has_branches = self._has_branches or current_caller() is not self._deps.handler_thread
        self._warnings.note_call()

    def _check_admission(self, call: Call) -> None:
        if self.halt is not None:
            raise self.halt
        if self._state == "draining" and not call.ancestors:
            raise checks.handler_ended()
        # A cancelled step can be tried again only once it has ended.
        if any(name == call.name and name in self._used_names for name in self._failures):
            raise self._explain_failure()
        checks.check_name(call.name, self._used_names)
        self._failures.pop(call.name, None)
        if self._failures:
            raise self._explain_failure()

    def _look_up(self, call: Call, is_confirmed: bool = False) -> None:
        """Moves the call to the phase that its records ask for."""
        if isinstance(call, ChildCall):
            self._look_up_children(call, is_confirmed)
            return
        responded_at = self._log.responded_at
        start = self._records.find("value" if call.type == "step" else "start", call.name)
        end = start if call.type == "step" else self._records.find("end", call.name)
        if start is not None and end is not None:
            self._hold(call, start, end)
        # A cancelled call of the same name may have left a write.
        elif responded_at is None or call.name in self._log.writes:
            self._read_for(call)
        elif start is not None:
            call.parked_until = (start["atMs"] + start["ms"]) / 1000
            self._calls.move(call, "parked")
        elif end is not None and self._stands_for_start(end):
            self._hold(call, end, end)
        elif call.type == "step" and not is_confirmed and time.monotonic() - responded_at > CONFIRMED_SECONDS:
            self._read_for(call)
        else:
            self._calls.move(call, "ready")

    def _stands_for_start(self, early_signal: Document) -> bool:
        """A worker of 0.6.0 stored no start after an early signal, and gave the signal in its own place. The job must keep that path."""
        may_have_been_passed = self._records.has_unmarked_after(early_signal["index"]) and self._order.is_replaying()
        return may_have_been_passed or self._records.early_signal_count > EARLY_SIGNALS_WITH_STARTS_MAX

    def _read_for(self, call: Call) -> None:
        self._calls.move(call, "reading")
        if self._log.responded_at is None:
            # The response must not overtake the other branches of a race that begins the handler.
            self._turns.begin_first(call)
        self._log.read()

    def _begin(self, call: Call) -> None:
        """A wait's start is stored even after its signal, because it shows when the handler could first have had that."""
        has_room = self._has_room()
        if isinstance(call, ChildCall):
            self._begin_children(call)
        elif has_room and call.type == "step":
            self._calls.move(call, "running")
            call.reply("run")
        elif has_room:
            self._store(call, call.type, ms=encode_json(call.milliseconds))
        elif call.type != "step" and (signal := self._records.find("end", call.name)) is not None:
            self._hold(call, signal, signal)
        else:
            self._refuse(call, checks.no_room(call.name))

    def _has_room(self, own_name: str | None = None) -> bool:
        """The room that the call `own_name` has reserved counts as free."""
        reserved_count = len(self._children.busy_names.union(self._log.writes) - {own_name}) + self._calls.count("running")
        return self._records.limited_count + reserved_count < checks.RECORDS_MAX

    def _store(self, call: Call, record_type: str, **members: bytes) -> None:
        self._calls.move(call, "storing")
        self._log.store(call, record_type, **members)

    def _hold(self, call: Call, start: Document, end: Document) -> None:
        call.start = start
        call.place = max(start["index"], end["index"])
        call.result = Result(call.default if end["type"] == "elapsed" else end.get("value"))
        self._calls.move(call, "held")

    def _give(self, call: Call) -> None:
        self._order.note_given(call.place)
        self._calls.move(call, None)
        self._quiet.note_activity()
        if not call.ancestors:
            unfinished = [] if call.type == "step" else self._calls.that_are("reading", "ready", "running")
            for other in [*unfinished, *self._calls.that_are("storing", "held")]:
                other.is_overtaken = True
        call.reply(call.result)
        self._turns.begin(call, len(self._calls))

    def _give_up(self, call: Call) -> None:
        """The handler may make the call again."""
        self._forget_inner_failures(call)
        self._used_names.difference_update([call.name, *call.inner_names])
        self._calls.move(call, None)
        self._quiet.note_activity()

    def _forget_inner_failures(self, call: Call) -> None:
        for name in call.inner_names:
            self._failures.pop(name, None)

    def _refuse(self, call: Call, reason: BaseException) -> None:
        """Ends the call with an error that halts the delivery."""
        # The error may be about the name itself, which the server would reject too.
        if checks.is_name(call.name):
            self._raised.setdefault(call.name, reason)
        self._halt_with(reason)
        for ancestor in call.ancestors:
            ancestor.is_cut_short = True
        self._calls.move(call, None)
        # Code that catches every error stops only for `job.cancelled`, which it may check as soon as it has this reply.
        self._stop_handler_if_halted()
        call.reply(reason)

    # A call with children is a step while it sends them, and then a wait that only their ends end.

    def _look_up_children(self, call: ChildCall, is_confirmed: bool) -> None:
        responded_at = self._log.responded_at
        is_empty = call.children.count == 0
        start = self._records.find("value" if is_empty else "call", call.name)
        place = start["index"] if is_empty and start is not None else self._records.children.place_of(call.name)
        # A cancelled call of the same name may have left a thread or a write.
        if call.name in self._children.busy_names:
            self._calls.move(call, "calling")
        elif responded_at is None or call.name in self._log.writes:
            self._read_for(call)
        elif (mistake := self._children.mistake_in_list(call)) is not None:
            self._refuse(call, mistake)
        elif start is not None and place is not None and (is_empty or self._has_end(call)):
            self._hold_unless_redriven(call, start, place)
        # A call whose sends were cut short has no record, and is parked until the delivery halts.
        elif start is not None or not call.is_new:
            call.is_new = False
            call.parked_until = self._log.server_time() + checks.WAIT_SECONDS_MAX
            self._calls.move(call, "parked")
        elif not is_confirmed and time.monotonic() - responded_at > CONFIRMED_SECONDS:
            self._read_for(call)
        else:
            self._calls.move(call, "ready")

    def _begin_children(self, call: ChildCall) -> None:
        if self._has_cancelled_step():
            self._refuse(call, self._explain_failure())
        elif not self._has_room():
            self._refuse(call, checks.no_room(call.name))
        elif call.children.count == 0:
            # The server stores no call without children. A step takes its place, so that the result has a place in a race.
            self._store(call, "step", value=b"[]")
        else:
            call.is_new = False
            self._calls.move(call, "calling")
            self._children.start_sending(call)

    def _send_although_cancelled(self, call: ChildCall) -> None:
        """A cancel only stops the wait. In a replay, a stored timeout wins its race before the sends have begun."""
        if call.phase not in ("reading", "ready") or self._log.responded_at is None or self.has_stored_call(call.name):
            return
        may_start = self.halt is None and not self._failures and self._has_room() and call.name not in self._children.busy_names
        if may_start and call.children.count > 0 and self._children.mistake_in_list(call) is None:
            self._children.start_sending(call)

    def _hold_unless_redriven(self, call: ChildCall, start: Document, place: int) -> None:
        if call.is_new and self._has_room() and self._children.start_search(call):
            call.is_new = False
            self._calls.move(call, "calling")
            return
        self._undecided_calls.discard(call)
        call.start = start
        call.place = place
        call.result = Result(self._children.results_of(call))
        self._calls.move(call, "held")

    def _wants_children(self, call: ChildCall) -> bool:
        self._deps.leases.check(self._lease)
        is_stored = self.has_stored_call(call.name)
        if self._lease.loss is not None or (is_stored and call not in self._calls):
            return False
        may_follow_crash = not self._lease.is_first_delivery or call.children.parent_ref != self._lease.ref
        if self._is_succeeding and may_follow_crash and not is_stored:
            return True
        return self.halt is None and (self._state != "draining" or bool(call.ancestors))

    def _end_calling(self, call: ChildCall, error: BaseException | None) -> None:
        self._quiet.note_activity()
        # After a halt, a search may be incomplete.
        if call in self._calls and (reason := error or self.halt) is not None:
            self._refuse(call, reason)
        for other in self._calls.that_are("calling"):
            if other.name == call.name:
                self._look_up(other)
        self._advance()

    def _undecided_place(self) -> float:
        """A call keeps its place while it looks or waits for redriven children, so later results wait for it."""
        places = (self._records.children.place_of(call.name) for call in self._undecided_calls)
        return min((place for place in places if place is not None), default=math.inf)

    # What happens between calls.

    @contextlib.contextmanager
    def _event(self) -> Iterator[None]:
        with self._changed:
            yield
            self._advance()

    def _tick(self) -> None:
        with self._event():
            self._quiet.tick()

    def _end_request(self, written: list[Call], error: BaseException | None) -> None:
        """The failure of a poll ends no call, and loses nothing, because a signal also ends the job's next sleep."""
        if error is not None:
            for call in [*written, *self._calls.that_are("reading")]:
                self._refuse(call, checks.permanent_if_rejected(call.name, error))
        else:
            signalled = [call for call in self._calls.that_are("parked") if self._has_end(call)]
            if signalled:
                self._note_end_of_waiting()
            for call in [*written, *signalled, *self._calls.that_are("ready", "reading")]:
                if call in self._calls:
                    self._quiet.note_activity()
                    self._look_up(call, is_confirmed=True)
        self._advance()

    def _has_end(self, call: Call) -> bool:
        return self._records.children.has_ended(call.name) if call.type == "call" else self._records.find("end", call.name) is not None

    def _advance(self) -> None:
        """Does all that is possible now. Each part returns the seconds after which it needs another look."""
        self._deps.leases.check(self._lease)
        if self._lease.loss is not None and (waiting := self._calls.that_are("reading", "ready", "parked", "held")):
            # A value is stored even after the lease is lost, but the handler does not get it then.
            for call in waiting:
                self._refuse(call, self._lease_lost())
        seconds = self._give_next_result()
        if self.halt is None:
            seconds = min(seconds, self._begin_ready_calls(), self._watch_parked_waits(), self._sleep_if_blocked())
        if self.halt is not None:
            behind_redrive = [call for call in self._calls.that_are("held") if call.place > self._undecided_place()]
            for call in [*self._calls.that_are("reading", "ready", "parked"), *behind_redrive]:
                self._refuse(call, self.halt)
            self._stop_handler_if_halted()
        if seconds < math.inf:
            self._alarm.ring_within(seconds, self._calls.shared_loop())
        self._changed.notify_all()

    def _give_next_result(self) -> float:
        while held := sorted(self._calls.that_are("held"), key=lambda each: each.place):
            call = held[0]
            is_step_running = self._calls.count("ready", "running", "calling", "storing") > 0
            if (seconds := self._turns.seconds_before(call)) > 0:
                return seconds
            if self._is_behind_running_step(call) or call.place > self._undecided_place():
                return math.inf
            if not self._order.must_hold(call):
                self._give(call)
            elif self.halt is not None or (self._state == "draining" and not is_step_running):
                # Out of its order, the result could let the wrong branch win a race.
                self._refuse(call, self.halt or checks.handler_ended())
            elif self._quiet.has_lasted(max(self._order.skip_quiet_seconds(), self._deps.sleep_after or 0)):
                self._quiet.note_activity()
                self._note_end_of_waiting()
                if (fallback_name := self._order.missing_fallback_of(call)) is not None:
                    self._warnings.skipped_fallback(call.name, fallback_name)
                if (released := self._order.skip(held, is_step_running)) is not None:
                    self._give(released)
                self._warnings.skipped_calls(self._order.skipped_names())
            else:
                return TICK_SECONDS
        return math.inf

    def _is_behind_running_step(self, call: Call) -> bool:
        """A delivery that had lost its lease may have stored a step that this one is still running, and cannot abandon."""
        for step in self._calls.that_are("running"):
            value = self._records.find("value", step.name)
            is_earlier = value is not None and value["index"] < call.place
            # A function that is itself waiting could never end.
            if is_earlier and not any(step in each.ancestors for each in self._calls.that_are("held", "parked")):
                return True
        return False

    def _begin_ready_calls(self) -> float:
        """After the last result's turn, all waits of a race have been called, and a task that has lost it has been cancelled."""
        seconds = math.inf
        for call in sorted(self._calls.that_are("ready"), key=self._signal_index):
            is_step_of_thread = call.type == "step" and call.loop is None
            if not is_step_of_thread and (seconds_left := self._turns.seconds_before(call)) > 0:
                seconds = min(seconds, seconds_left)
            elif self.halt is None:
                self._begin(call)
                if call.phase == "held":
                    seconds = 0
        return seconds

    def _signal_index(self, call: Call) -> float:
        """Of the signals that have come before their waits, the earliest wins a race."""
        signal = self._records.find("end", call.name)
        return math.inf if signal is None else float(signal["index"])

    def _watch_parked_waits(self) -> float:
        # If the job wakes after several deadlines, the earliest must still win a race.
        for call in sorted(self._calls.that_are("parked"), key=lambda each: each.parked_until):
            seconds = max(call.parked_until - self._log.server_time(), self._turns.seconds_before(call))
            if seconds > 0:
                return min(seconds, self._log.poll())
            if self._sleep_after() > 0 and self._is_blocked():
                if self._short_wait_count >= SHORT_WAITS_MAX:
                    return self._log.poll()
                self._short_wait_count += 1
            self._note_end_of_waiting()
            self._store(call, "elapsed")
        return math.inf

    def _sleep_if_blocked(self) -> float:
        if self.halt is not None or not self._is_blocked():
            return math.inf
        parked = self._calls.that_are("parked")
        if self._state == "draining":
            self._halt_with(checks.handler_ended())
        elif self._turns.seconds_before(parked[0]) > 0 or not self._quiet.has_lasted(self._sleep_after()):
            return TICK_SECONDS
        elif self._failures:
            self._halt_with(self._explain_failure())
        else:
            self._note_end_of_waiting()
            self._children.warn_of_held_waits(parked)
            self._warnings.note_sleep(parked, self._has_branches)
            self._halt_with(Snooze(min(call.parked_until for call in parked) - self._log.server_time()))
        return math.inf

    def _sleep_after(self) -> float:
        """A handler whose only thread waits is known to be blocked, and needs no pause."""
        if self._deps.sleep_after is not None:
            return self._deps.sleep_after
        return SLEEP_AFTER_SECONDS_DEFAULT if self._has_branches else 0

    def _halt_with(self, reason: BaseException) -> None:
        """The first reason counts, except that any other comes before a snooze, and a mistake before any other."""
        if self.halt is None or _rank_of(reason) > _rank_of(self.halt):
            self.halt = reason
        if self._state == "running":
            self._state = "halted"

    def _stop_handler_if_halted(self) -> None:
        """The functions whose values can still be stored end first."""
        if self._state == "halted" and all(call.is_cut_short for call in self._calls.that_are("running")):
            self._lease.stop_handler.set()

    def _lease_lost(self) -> BaseException:
        return (
            self.halt if isinstance(self.halt, LeaseLost) else LeaseLost(f"job {self._lease.ref} was cancelled, or its lease has run out")
        )

    def _explain_failure(self) -> BaseException:
        """Call it if the handler goes on after a step has failed. Returns that step's error."""
        name, failure = next(iter(self._failures.items()))
        self._warnings.failed_step(name)
        return failure


def _rank_of(halt: BaseException) -> int:
    if isinstance(halt, Snooze):
        return 0
    return 2 if isinstance(halt, PermanentError) else 1
