"""Moves one call through the phases that `calls.py` lists. The caller holds the delivery's lock.

A call with children is a step while it sends them, and then a wait that only their ends end.
"""

from __future__ import annotations

import math
import time

from ..._durations import to_milliseconds
from ..._errors import RetryLater, Snooze
from ..._json import Document, encode_json
from ..returned_values import restore_step_value
from . import checks, stored_errors
from .attempts import StepAttempt
from .calls import Call, ChildCall, Overtaking, Result
from .changed_kinds import mistake_if_was_call
from .messages import offers
from .messages.next_call import NextCall
from .state import DeliveryState

#: A step starts without a request of its own if the server has confirmed the lease this recently, as it has after the previous step.
CONFIRMED_SECONDS = 0.1
#: A job with more early signals is collecting results. Starts for their waits would use up its records, and take a write each.
EARLY_SIGNALS_WITH_STARTS_MAX = 50


def look_up(state: DeliveryState, call: Call, is_confirmed: bool = False) -> None:
    """Moves the call to the phase that its records ask for."""
    if isinstance(call, ChildCall):
        _look_up_children(state, call, is_confirmed)
        return
    responded_at = state.log.responded_at
    start = state.records.outcome_of(call.name) if call.type == "step" else state.records.find("start", call.name)
    end = start if call.type == "step" else state.records.find("end", call.name)
    if call.type == "step" and (mistake := state.unread_messages.mistake_in_stored_result(call, start)) is not None:
        state.refuse(call, mistake)
    elif start is not None and end is not None:
        _hold(state, call, start, end)
    # A cancelled call of the same name may have left a write.
    elif responded_at is None or call.name in state.log.writes:
        _read_for(state, call)
    elif call.type == "step" and (mistake := mistake_if_was_call(call.name, state.records)) is not None:
        state.refuse(call, mistake)
    elif start is not None:
        _await_end(state, call, (start["atMs"] + start["ms"]) / 1000)
    elif call.type == "step" and _needs_backoff(state, call):
        _park_step(state, call)
    elif end is not None and not isinstance(call, NextCall) and _stands_for_start(state, end):
        _hold(state, call, end, end)
    elif call.type == "step" and not is_confirmed and time.monotonic() - responded_at > CONFIRMED_SECONDS:
        _read_for(state, call)
    else:
        state.calls.move(call, "ready")


def _await_end(state: DeliveryState, wait: Call, deadline: float) -> None:
    if isinstance(wait, NextCall):
        offers.show_or_park(state, wait, deadline)
    else:
        wait.parked_until = deadline
        state.calls.move(wait, "parked")


def time_out(state: DeliveryState, wait: Call) -> None:
    if isinstance(wait, NextCall):
        offers.ask_for_timeout(state, wait)
    else:
        store(state, wait, "elapsed")


def _needs_backoff(state: DeliveryState, step: Call) -> bool:
    failed_count = state.records.failed_attempt_count(step.name)
    return failed_count > 0 and step.allowed_attempt <= failed_count


def _park_step(state: DeliveryState, step: Call) -> None:
    step.parked_until = state.records.backoff_end_of(step.name)
    state.calls.move(step, "parked")


def end_backoff(state: DeliveryState, step: Call) -> None:
    step.allowed_attempt = state.records.failed_attempt_count(step.name) + 1
    step.excused_overtaking = step.overtaking
    look_up(state, step)


def _stands_for_start(state: DeliveryState, early_signal: Document) -> bool:
    """A worker of 0.6.0 stored no start after an early signal, and gave the signal in its own place. The job must keep that path."""
    may_have_been_passed = state.records.has_unmarked_after(early_signal["index"]) and state.order.is_replaying()
    return may_have_been_passed or state.records.early_signal_count > EARLY_SIGNALS_WITH_STARTS_MAX


def _read_for(state: DeliveryState, call: Call) -> None:
    state.calls.move(call, "reading")
    if state.log.responded_at is None:
        # The response must not overtake the other branches of a race that begins the handler.
        state.turns.begin_first(call)
    state.log.read()


def begin(state: DeliveryState, call: Call) -> None:
    """A wait's start is stored even after its signal, because it shows when the handler could first have had that."""
    has_room = state.has_room()
    if (mistake := _mistake_if_in_step(state, call)) is not None:
        state.refuse(call, mistake)
    elif isinstance(call, ChildCall):
        _begin_children(state, call)
    elif isinstance(call, NextCall) and (mistake := call.mistake_in_queue(state.lease.queue)) is not None:
        state.refuse(call, mistake)
    elif isinstance(call, NextCall) and has_room:
        store(state, call, "wait", **offers.start_members(state, call))
    elif has_room and call.type == "step":
        _begin_attempt(state, call)
    elif has_room:
        store(state, call, call.type, ms=encode_json(call.milliseconds))
    elif call.type != "step" and (signal := state.records.find("end", call.name)) is not None:
        _hold(state, call, signal, signal)
    else:
        state.refuse(call, checks.no_room(call.name))


def _mistake_if_in_step(state: DeliveryState, call: Call) -> Exception | None:
    """Call it for a call that has no record. One that an earlier release has begun inside a step may go on."""
    outer = next((ancestor for ancestor in reversed(call.ancestors) if ancestor.phase == "running"), None)
    if outer is None or call.type == "step" or state.records.children.has_begun(call.name):
        return None
    return checks.wait_in_step(call.name, outer.name)


def _begin_attempt(state: DeliveryState, step: Call) -> None:
    failed_count = state.records.failed_attempt_count(step.name)
    may_be_repeat = failed_count > 0 or not state.lease.is_first_delivery or state.replay.has_earlier_calls
    is_newly_overtaken = step.overtaking is not None and step.overtaking is not step.excused_overtaking
    if step.options.is_handed_over():
        state.refuse(step, Snooze(0))
    elif step.options.is_stopped():
        store_failure(state, step, checks.stopped(), max(failed_count, 1), is_last=True)
    elif (is_newly_overtaken and step.options.stop is None and may_be_repeat) or _may_lose_in_replay(state, step):
        _park_step(state, step)
    else:
        limit = step.options.attempts_max or state.lease.attempts_max or math.inf
        state.seen_by_functions = max(state.seen_by_functions, step.seen)
        step.has_run = True
        state.calls.move(step, "running")
        step.reply(StepAttempt(state.lease, step.name, failed_count + 1, is_last=failed_count + 1 >= limit))


def _may_lose_in_replay(state: DeliveryState, step: Call) -> bool:
    """A step that was cancelled, or cut off by a crash, has no record. So the branch that has won against it must catch up first."""
    is_first_try = step.allowed_attempt == 0 and not step.is_from_handler and not step.ancestors
    return is_first_try and state.order.is_replaying() and state.order.has_calls_ahead() and state.order.has_overtaking_ahead()


def store_failure(state: DeliveryState, step: Call, error: BaseException, attempt: int, *, is_last: bool) -> None:
    used = state.used_by(step)
    # A function that only passes another step's failure on has not acted on it.
    if passed := state.failures.passed_on_by(error):
        used = min(used, max(step.seen, min(failure.call.place for failure in passed)))
    if is_last:
        state.failed_names.add(step.name)
        origin = passed[-1].error._origin if passed else None
        store(state, step, "failed", value=encode_json(stored_errors.failed_value(attempt, error, origin)), used=encode_json(used))
        return
    value = stored_errors.retry_value(attempt, error, step.options.backoff_milliseconds())
    delay = {"ms": encode_json(to_milliseconds(error.delay))} if isinstance(error, RetryLater) else {}
    seen = _needed_at(state, step) if attempt > 1 else step.seen
    store(state, step, "retry", value=encode_json(value), seen=encode_json(seen), used=encode_json(used), **delay)


def _needed_at(state: DeliveryState, step: Call) -> int:
    """Returns the place before which no result overtakes the step."""
    return max(step.needed_at, state.records.needed_at_of(step.name))


def store(state: DeliveryState, call: Call, record_type: str, **members: bytes) -> None:
    call.is_storing_retry = record_type == "retry"
    state.calls.move(call, "storing")
    state.log.store(call, record_type, **members)


def _hold(state: DeliveryState, call: Call, start: Document, end: Document) -> None:
    call.start = start
    call.place = max(start["index"], end["index"])
    if end["type"] == "failed":
        call.result = Result(None, stored_errors.to_step_error(end))
    elif end["type"] == "step":
        call.result = Result(restore_step_value(end.get("value")))
    else:
        call.result = Result(call.default if end["type"] == "elapsed" else end.get("value"))
    state.calls.move(call, "held")


def give(state: DeliveryState, call: Call) -> None:
    state.order.note_given(call.name, call.place)
    state.calls.move(call, None)
    state.quiet.note_activity()
    if call.result.error is not None:
        state.failures.note_given(call.result.error, call, is_after_return=call in state.left_to_worker)
        for ancestor in call.ancestors:
            ancestor.seen_at_inner_failure = state.order.seen
    if isinstance(call, NextCall):
        offers.note_end(state, call)
    if not call.ancestors:
        _note_winner(state, call)
    call.reply(call.result)
    state.turns.begin(call, len(state.calls))


def _note_winner(state: DeliveryState, winner: Call) -> None:
    """Any result may have ended a race with the calls that are still open."""
    is_race_possible = not winner.is_from_handler and state.handler_state != "draining"
    overtaking = None
    is_failed_step = winner.type == "step" and winner.result.error is not None
    can_overtake = state.handler_state != "draining" and (winner.type != "step" or is_failed_step)
    is_value_of_step = winner.type == "step" and not is_failed_step
    others = state.calls.without_all_marks_of_race() if is_value_of_step else state.calls.every()
    if can_overtake and any(other.type == "step" for other in others):
        overtaking = Overtaking(winner.place, frozenset(call.caller for call in (winner, *others) if not call.is_from_handler))
        state.has_overtakings = True
    for other in others:
        has_result = other.phase == "held" or (other.phase == "storing" and not other.is_storing_retry)
        is_unfinished = other.type == "step" or other.phase in ("reading", "ready")
        if has_result or (winner.type != "step" and is_unfinished):
            other.is_overtaken = True
        if other.type != "step":
            continue
        other.check_awaited()
        # A step that nothing has awaited is in no race.
        if not other.was_awaited and not is_failed_step:
            continue
        other.has_rival = other.has_rival or is_race_possible
        if winner.place >= _needed_at(state, other):
            other.overtaking = other.overtaking or overtaking
            other.has_failed_sibling = other.has_failed_sibling or (can_overtake and is_failed_step)


def _look_up_children(state: DeliveryState, call: ChildCall, is_confirmed: bool) -> None:
    responded_at = state.log.responded_at
    is_empty = call.children.count == 0
    start = state.records.find("value" if is_empty else "call", call.name)
    place = start["index"] if is_empty and start is not None else state.records.children.place_of(call.name)
    # A cancelled call of the same name may have left a thread or a write.
    if call.name in state.children.busy_names:
        state.calls.move(call, "calling")
    elif responded_at is None or call.name in state.log.writes:
        _read_for(state, call)
    elif (mistake := state.unread_messages.mistake_in_stored_result(call, start) or state.children.mistake_in_list(call)) is not None:
        state.refuse(call, mistake)
    elif start is not None and place is not None and (is_empty or state.has_news_for(call)):
        _hold_unless_redriven(state, call, start, place)
    # A call whose sends were cut short has no record, and is parked until the delivery halts.
    elif start is not None or not call.is_new:
        call.is_new = False
        call.parked_until = state.log.server_time() + checks.WAIT_SECONDS_MAX
        state.calls.move(call, "parked")
    elif not is_confirmed and time.monotonic() - responded_at > CONFIRMED_SECONDS:
        _read_for(state, call)
    else:
        state.calls.move(call, "ready")


def _begin_children(state: DeliveryState, call: ChildCall) -> None:
    if state.cancelled_names:
        state.refuse(call, state.explain_cancel())
    elif not state.has_room():
        state.refuse(call, checks.no_room(call.name))
    elif call.children.count == 0:
        # The server stores no call without children. A step takes its place, so that the result has a place in a race.
        store(state, call, "step", value=b"[]")
    else:
        call.is_new = False
        state.calls.move(call, "calling")
        state.children.start_sending(call)


def send_although_cancelled(state: DeliveryState, call: ChildCall) -> None:
    """A cancel only stops the wait. In a replay, a stored timeout wins its race before the sends have begun."""
    if call.phase not in ("reading", "ready") or state.log.responded_at is None or state.has_stored_call(call.name):
        return
    may_start = state.halt is None and not state.cancelled_names and state.has_room() and call.name not in state.children.busy_names
    is_valid = _mistake_if_in_step(state, call) is None and call.children.count > 0
    if may_start and is_valid and state.children.mistake_in_list(call) is None:
        state.children.start_sending(call)


def _hold_unless_redriven(state: DeliveryState, call: ChildCall, start: Document, place: int) -> None:
    if call.is_new and state.has_room() and state.children.start_search(call, state.order.has_given):
        call.is_new = False
        state.calls.move(call, "calling")
        return
    state.undecided_calls.discard(call)
    call.start = start
    call.place = place
    call.result = Result(state.children.results_of(call))
    state.calls.move(call, "held")
