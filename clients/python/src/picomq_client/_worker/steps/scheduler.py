"""Decides what happens between a handler's calls: which result it gets next, which calls begin, and when the job goes to sleep."""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from ..._concurrency.alarm import Alarm
from ..._errors import Snooze
from . import checks, phases, retries
from .calls import Call
from .quiet import TICK_SECONDS
from .state import DeliveryState

SLEEP_AFTER_SECONDS_DEFAULT = 0.25
#: This many waits and backoffs may end during the pause before a sleep. Then the job does sleep, or a loop would keep its slot.
#: For the same reason, a job stops listening for its children once its pauses have lasted as long as this many whole ones.
SHORT_WAITS_MAX = 4


class Scheduler:
    """The caller holds the delivery's lock. `tick` is called without it, when it is time for another look."""

    def __init__(self, state: DeliveryState, tick: Callable[[], None]) -> None:
        self._state = state
        self._alarm = Alarm(tick)
        self._short_wait_count = 0

    def advance(self) -> None:
        """Does all that is possible now. Each part returns the seconds after which it needs another look."""
        state = self._state
        state.deps.leases.check(state.lease)
        if state.lease.loss is not None and (waiting := state.calls.that_are("reading", "ready", "parked", "held")):
            # A value is stored even after the lease is lost, but the handler does not get it then.
            for call in waiting:
                state.refuse(call, state.lease_lost())
        seconds = self._give_next_result()
        if state.halt is None and state.calls.count("ready", "parked") > 0:
            seconds = min(seconds, self._begin_ready_calls(), self._watch_parked_waits())
            seconds = min(seconds, self._watch_parked_steps(), self._sleep_if_blocked())
        if state.halt is not None:
            behind_redrive = [call for call in state.calls.that_are("held") if call.place > state.undecided_place()]
            for call in [*state.calls.that_are("reading", "ready", "parked"), *behind_redrive]:
                state.refuse(call, state.halt)
            state.stop_handler_if_halted()
        if seconds < math.inf:
            self._alarm.ring_within(seconds, state.calls.shared_loop())
        state.changed.notify_all()

    def _give_next_result(self) -> float:
        state = self._state
        while (call := state.calls.earliest_held()) is not None:
            if (seconds := state.turns.seconds_before(call)) > 0:
                return seconds
            if self._is_behind_running_step(call) or call.place > state.undecided_place():
                return math.inf
            if not state.order.must_hold(call):
                phases.give(state, call)
            elif state.halt is not None or (state.handler_state == "draining" and not self._is_step_running()):
                # Out of its order, the result could let the wrong branch win a race.
                state.refuse(call, state.halt or checks.handler_ended())
            elif any(retries.may_be_added(state, step) for step in self._steps_in_backoff()):
                return TICK_SECONDS
            elif state.quiet.has_lasted(max(state.order.skip_quiet_seconds(), state.deps.sleep_after or 0)):
                state.quiet.note_activity()
                state.note_end_of_waiting()
                if (fallback_name := state.order.missing_fallback_of(call)) is not None:
                    state.warnings.skipped_fallback(call.name, fallback_name)
                held = sorted(state.calls.that_are("held"), key=lambda each: each.place)
                if (released := state.order.skip(held, self._is_step_running())) is not None:
                    phases.give(state, released)
                state.warnings.skipped_calls(state.order.skipped_names())
            else:
                return TICK_SECONDS
        return math.inf

    def _is_step_running(self) -> bool:
        return self._state.calls.count("ready", "running", "calling", "storing") > 0

    def _is_behind_running_step(self, call: Call) -> bool:
        """A delivery that had lost its lease may have stored a step that this one is still running, and cannot abandon."""
        state = self._state
        for step in state.calls.that_are("running"):
            value = state.records.outcome_of(step.name)
            is_earlier = value is not None and value["index"] < call.place
            # A function that is itself waiting could never end.
            if is_earlier and not any(step in each.ancestors for each in state.calls.that_are("held", "parked")):
                return True
        return False

    def _begin_ready_calls(self) -> float:
        """After the last result's turn, all waits of a race have been called, and a task that has lost it has been cancelled."""
        state = self._state
        seconds = math.inf
        for call in sorted(state.calls.that_are("ready"), key=self._signal_index):
            is_step_of_thread = call.type == "step" and call.loop is None
            if not is_step_of_thread and (seconds_left := state.turns.seconds_before(call)) > 0:
                seconds = min(seconds, seconds_left)
            elif state.halt is None:
                phases.begin(state, call)
                if call.phase == "held":
                    seconds = 0
        return seconds

    def _signal_index(self, call: Call) -> float:
        """Of the signals that have come before their waits, the earliest wins a race."""
        signal = self._state.records.find("end", call.name)
        return math.inf if signal is None else float(signal["index"])

    def _watch_parked_waits(self) -> float:
        state = self._state
        # If the job wakes after several deadlines, the earliest must still win a race.
        waits = (call for call in state.calls.that_are("parked") if call.type != "step")
        for call in sorted(waits, key=lambda each: each.parked_until):
            seconds = max(call.parked_until - state.log.server_time(), state.turns.seconds_before(call))
            if seconds > 0:
                return min(seconds, state.log.poll())
            if self._sleep_after() > 0 and state.is_blocked():
                if self._short_wait_count >= SHORT_WAITS_MAX:
                    return state.log.poll()
                self._short_wait_count += 1
            state.note_end_of_waiting()
            phases.time_out(state, call)
        return math.inf

    def _watch_parked_steps(self) -> float:
        state = self._state
        seconds = math.inf
        if state.halt is not None:
            return seconds
        for step in self._steps_in_backoff():
            if step.options.is_stopped():
                phases.store_failure(state, step, checks.stopped(), max(state.records.failed_attempt_count(step.name), 1), is_last=True)
            elif (seconds_left := retries.seconds_before_attempt(state, step)) > 0:
                # Nothing announces that a stop event is set.
                seconds = min(seconds, seconds_left, state.log.poll(), math.inf if step.options.stop is None else TICK_SECONDS)
            elif self._may_end_backoff(step):
                if retries.may_be_compensated(state, step):
                    state.warnings.late_retry(step.name, retries.COMPENSATED_QUIET_SECONDS)
                    step.forget_overtaking()
                    step.needed_at = state.order.seen
                state.note_end_of_waiting()
                # Each attempt has the worker's whole timeout, even if other branches have run during its backoff.
                state.waited_until = time.monotonic()
                state.quiet.note_activity()
                phases.end_backoff(state, step)
                seconds = 0
        return seconds

    def _steps_in_backoff(self) -> list[Call]:
        state = self._state
        return [call for call in state.calls.that_are("parked") if call.type == "step" and not retries.is_held_back(state, call)]

    def _may_end_backoff(self, step: Call) -> bool:
        """A backoff that has passed during the job's sleep is no short wait, and so a delivery always gets further."""
        if not step.has_run or not self._state.is_blocked():
            return True
        # A stopping worker leaves further attempts to the next delivery.
        if self._short_wait_count >= SHORT_WAITS_MAX or self._state.deps.routes.retries.stopped_at is not None:
            return False
        self._short_wait_count += 1
        return True

    def _sleep_if_blocked(self) -> float:
        state = self._state
        if state.halt is not None or not state.is_blocked():
            return math.inf
        parked = state.calls.that_are("parked")
        steps = self._steps_in_backoff()
        # The next delivery would have to wait for the same quiet. A stopping worker still leaves the long one to it.
        is_stopping = state.deps.routes.retries.stopped_at is not None
        awaited = (step for step in steps if not (is_stopping and retries.may_be_compensated(state, step)))
        is_retry_due = any(step.parked_until <= state.log.server_time() and retries.seconds_before_attempt(state, step) for step in awaited)
        if state.handler_state == "draining" and not steps:
            state.halt_with(checks.handler_ended())
        elif is_retry_due or state.turns.seconds_before(parked[0]) > 0 or not state.quiet.has_lasted(self._sleep_after()):
            if state.paused_seconds < SHORT_WAITS_MAX * self._sleep_after():
                waits_for_signal = any(call.type == "wait" for call in parked)
                state.listener.listen(state.quiet.seconds_until(self._sleep_after()), waits_for_signal=waits_for_signal)
            return TICK_SECONDS
        elif state.cancelled_names:
            state.halt_with(state.explain_cancel())
        else:
            self._sleep(parked, steps)
        return math.inf

    def _sleep(self, parked: list[Call], steps_in_backoff: list[Call]) -> None:
        state = self._state
        waits = [call for call in parked if call.type != "step" or call in steps_in_backoff]
        state.note_end_of_waiting()
        state.children.warn_of_held_waits(parked)
        for call in parked:
            if call.type == "step" and retries.seems_to_have_lost(call, parked):
                state.warnings.held_back_retry(call.name)
        state.warnings.note_sleep(parked, state.has_branches)
        state.listener.note_sleep()
        snooze = Snooze(min(call.parked_until for call in waits) - state.log.server_time())
        # A hook can then add the step's error to its span.
        snooze.__cause__ = next(filter(None, (state.failures.last_raised_by(step.name) for step in steps_in_backoff)), None)
        state.halt_with(snooze)

    def _sleep_after(self) -> float:
        """A handler whose only thread waits is known to be blocked, and needs no pause."""
        state = self._state
        if state.deps.sleep_after is not None:
            return state.deps.sleep_after
        return SLEEP_AFTER_SECONDS_DEFAULT if state.has_branches else 0
