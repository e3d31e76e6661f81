"""Decides when a parked step runs again. The caller holds the delivery's lock.

A step that has lost a race must not be retried, or an order would be shipped after its refund. A task that is cancelled ends its retries.
But threads cannot be cancelled, and `gather` leaves the siblings of a failed step running. So a step is *overtaken* by each wait, call or
failure that ends beside it. If code outside the branches of that moment then goes on, the handler seems to have stopped waiting for the
step, which is *held back* while that code has open calls. Those may have compensated it, so it is then held back by every other call too,
and needs a long quiet, as it does after any sibling's failure. All that ends if the handler waits for the step's task again, or once
the long quiet has passed.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Iterator
from typing import Any

from .calls import Call
from .quiet import TICK_SECONDS
from .state import DeliveryState

#: An overtaken step runs again only after this much quiet, which suggests that the handler is still waiting for it.
OVERTAKEN_QUIET_SECONDS = 1.0
#: The same, if the handler may have compensated the step. A needless wait costs only time, while a wrong retry ships a refunded order.
COMPENSATED_QUIET_SECONDS = 30.0


@contextlib.contextmanager
def watching_awaits(step: Call, on_await: Callable[[], None]) -> Iterator[None]:
    """Calls `on_await` whenever `asyncio.wait` or `gather` begins to wait for the step's task. asyncio has no hook for that."""
    task = step.caller
    if not isinstance(task, asyncio.Task) or step.ancestors or step.is_from_handler:
        yield
        return
    step.check_awaited()
    original = task.add_done_callback

    def add_done_callback(*args: Any, **kwargs: Any) -> None:
        step.was_awaited = True
        if step.overtaking is not None:
            on_await()
        original(*args, **kwargs)

    task.add_done_callback = add_done_callback  # type: ignore[method-assign]
    try:
        yield
    finally:
        del task.add_done_callback


def is_held_back(state: DeliveryState, step: Call) -> bool:
    """Whether the step waits for other calls or for the job's end, and not for a time."""
    if state.handler_state == "draining" and not state.is_left_to_worker(step):
        return True
    open_calls = state.calls.every()
    # Its next attempt would repeat a step that its last has left open.
    if step.inner_names and any(step in other.ancestors for other in open_calls):
        return True
    return seems_to_have_lost(step, open_calls)


def note_call(state: DeliveryState, call: Call) -> None:
    """Call it when the handler makes a call."""
    if call.ancestors or not state.has_overtakings:
        return
    for step in state.calls.every():
        if step.overtaking is not None and call.caller not in step.overtaking.branches:
            step.is_passed = True


def may_be_compensated(state: DeliveryState, step: Call) -> bool:
    """A record does not say which branch has made its call, so each counts until the replay has reached it."""
    if step.overtaking is None or step.options.stop is not None:
        return False
    return step.has_failed_sibling or step.is_passed or state.order.has_call_ahead_of(step.overtaking.place)


def seems_to_have_lost(step: Call, open_calls: list[Call]) -> bool:
    if not step.is_passed or not _is_overtaken(step):
        return False
    others = (other for other in open_calls if other is not step and not other.ancestors and other not in step.ancestors)
    return any(_goes_before(other, step) for other in others)


def may_be_added(state: DeliveryState, step: Call) -> bool:
    """Whether this parked call only waits for a replay to catch up. A deployment may have added it in front of the missing calls."""
    return step.type == "step" and step.overtaking is None and state.records.failed_attempt_count(step.name) == 0


def _goes_before(other: Call, step: Call) -> bool:
    """Two overtaken steps that wait for their retries must not hold each other back, and neither must the steps around them."""
    if step.overtaking is not None and other.seen > step.overtaking.place:
        return True
    return other.type != "step" or not _is_overtaken(other) or (other.phase != "parked" and not other.inner_names)


def _is_overtaken(step: Call) -> bool:
    return step.overtaking is not None and step.options.stop is None


def seconds_before_attempt(state: DeliveryState, step: Call) -> float:
    """Returns how long a step that is not held back must still wait. Infinity stands for the next event.

    It goes after all stored results, and after the waits that are over. So a job that wakes after both a backoff and a timeout times out.
    """
    if (seconds := max(step.parked_until - state.log.server_time(), state.turns.seconds_before(step))) > 0:
        return seconds
    held = [other for other in state.calls.that_are("held") if not (may_be_added(state, step) and state.order.must_hold(other))]
    has_result_ahead = any(other.place <= state.undecided_place() for other in held)
    if has_result_ahead or any(other.type != "step" for other in state.calls.that_are("reading", "ready", "storing")):
        return math.inf
    quiet_seconds = 0.0
    if _is_overtaken(step):
        least_seconds = COMPENSATED_QUIET_SECONDS if may_be_compensated(state, step) else OVERTAKEN_QUIET_SECONDS
        quiet_seconds = max(least_seconds, state.deps.sleep_after or 0)
    if state.order.expects_call():
        quiet_seconds = max(quiet_seconds, state.order.skip_quiet_seconds())
    return 0 if quiet_seconds == 0 or state.quiet.has_lasted(quiet_seconds) else TICK_SECONDS
