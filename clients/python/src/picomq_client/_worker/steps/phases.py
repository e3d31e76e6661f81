"""Moves one call through the phases that `calls.py` lists. The caller holds the delivery's lock.

A call with children is a step while it sends them, and then a wait that only their ends end.
"""

from __future__ import annotations

import time

from ..._json import Document, encode_json
from . import checks
from .calls import Call, ChildCall, Result
from .changed_kinds import mistake_if_was_call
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
    start = state.records.find("value" if call.type == "step" else "start", call.name)
    end = start if call.type == "step" else state.records.find("end", call.name)
    if start is not None and end is not None:
        _hold(state, call, start, end)
    # A cancelled call of the same name may have left a write.
    elif responded_at is None or call.name in state.log.writes:
        _read_for(state, call)
    elif call.type == "step" and (mistake := mistake_if_was_call(call.name, state.records)) is not None:
        state.refuse(call, mistake)
    elif start is not None:
        call.parked_until = (start["atMs"] + start["ms"]) / 1000
        state.calls.move(call, "parked")
    elif end is not None and _stands_for_start(state, end):
        _hold(state, call, end, end)
    elif call.type == "step" and not is_confirmed and time.monotonic() - responded_at > CONFIRMED_SECONDS:
        _read_for(state, call)
    else:
        state.calls.move(call, "ready")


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
    if isinstance(call, ChildCall):
        _begin_children(state, call)
    elif has_room and call.type == "step":
        state.calls.move(call, "running")
        call.reply("run")
    elif has_room:
        store(state, call, call.type, ms=encode_json(call.milliseconds))
    elif call.type != "step" and (signal := state.records.find("end", call.name)) is not None:
        _hold(state, call, signal, signal)
    else:
        state.refuse(call, checks.no_room(call.name))


def store(state: DeliveryState, call: Call, record_type: str, **members: bytes) -> None:
    state.calls.move(call, "storing")
    state.log.store(call, record_type, **members)


def _hold(state: DeliveryState, call: Call, start: Document, end: Document) -> None:
    call.start = start
    call.place = max(start["index"], end["index"])
    call.result = Result(call.default if end["type"] == "elapsed" else end.get("value"))
    state.calls.move(call, "held")


def give(state: DeliveryState, call: Call) -> None:
    state.order.note_given(call.place)
    state.calls.move(call, None)
    state.quiet.note_activity()
    if not call.ancestors:
        unfinished = [] if call.type == "step" else state.calls.that_are("reading", "ready", "running")
        for other in [*unfinished, *state.calls.that_are("storing", "held")]:
            other.is_overtaken = True
    call.reply(call.result)
    state.turns.begin(call, len(state.calls))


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
    elif (mistake := state.children.mistake_in_list(call)) is not None:
        state.refuse(call, mistake)
    elif start is not None and place is not None and (is_empty or state.has_end(call)):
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
    if state.has_cancelled_step():
        state.refuse(call, state.explain_failure())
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
    may_start = state.halt is None and not state.failures and state.has_room() and call.name not in state.children.busy_names
    if may_start and call.children.count > 0 and state.children.mistake_in_list(call) is None:
        state.children.start_sending(call)


def _hold_unless_redriven(state: DeliveryState, call: ChildCall, start: Document, place: int) -> None:
    if call.is_new and state.has_room() and state.children.start_search(call):
        call.is_new = False
        state.calls.move(call, "calling")
        return
    state.undecided_calls.discard(call)
    call.start = start
    call.place = place
    call.result = Result(state.children.results_of(call))
    state.calls.move(call, "held")
