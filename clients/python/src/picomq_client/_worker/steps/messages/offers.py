"""What a delivery does with the jobs that the server offers to an open `next`. `docs/reference/steps.md` has the protocol.

The caller holds the delivery's lock.

Invariants:
- The worker takes a message only after its caller has accepted the offer, and only while the delivery may go on. If the caller checks
  no body, the server may also take one itself, which saves a request.
- A taken message is a stored record. If this delivery ends before the handler has it, the next one gets it. The job cannot succeed
  before that, and no newer message overtakes it (`unread.py`).
"""

from __future__ import annotations

import re
import time

from ...._errors import PicoError, Snooze
from ...._json import encode_json
from .. import checks
from ..calls import Call, Offer
from ..state import DeliveryState
from .next_call import NextCall

#: The server refuses a timeout while a message that came in time may be unread. The worker asks again after this long, so that the job
#: sleeps meanwhile. The backlog may need its slot.
TIMEOUT_PAUSE_SECONDS = 1.0
#: During an upgrade, a node of 0.11.0 rejects the mark `forNext`. The job sleeps for this long, and uses no attempt.
UPGRADE_PAUSE_SECONDS = 5.0


def start_members(state: DeliveryState, call: NextCall) -> dict[str, bytes]:
    """Returns the members of the record that starts the wait."""
    members = {"ms": encode_json(call.milliseconds), "forNext": b"true"}
    if not call.checks_bodies and state.deps.routes.retries.stopped_at is None and state.unread_messages.oldest() is None:
        members["takesAny"] = b"true"
    return members


def show_or_park(state: DeliveryState, call: NextCall, deadline: float) -> None:
    """Call it for a `next` that has begun and not ended."""
    call.has_waited = True
    offer = state.log.offer
    if (unread := state.unread_messages.oldest()) is not None:
        state.calls.move(call, "storing")
        state.log.take(call, unread)
    elif offer is None:
        call.parked_until = max(deadline, call.may_time_out_at)
        state.calls.move(call, "parked")
    # A stream of messages could keep a stopping worker from ending. It still takes one, so that every delivery gets further.
    # It could also keep the slot from other jobs, so the queue chooses again.
    elif (state.has_taken_message and state.deps.routes.retries.stopped_at is not None) or offer.others_are_ready:
        state.refuse(call, Snooze(0))
    else:
        state.calls.move(call, "calling")
        call.reply(offer)


def answer(state: DeliveryState, call: NextCall, offer: Offer, rejection: Exception | None) -> None:
    """Takes the offered job, or declines it if the check of its body has raised `rejection`."""
    state.quiet.note_activity()
    if state.halt is not None or state.lease.loss is not None:
        state.refuse(call, state.halt or state.lease_lost())
    elif rejection is None:
        state.has_taken_message = True
        state.calls.move(call, "storing")
        state.log.take(call, offer)
    else:
        state.warnings.declined_message(call, offer.ref, rejection)
        state.calls.move(call, "reading")
        state.log.decline(offer)


def ask_for_timeout(state: DeliveryState, call: NextCall) -> None:
    call.may_time_out_at = state.log.server_time() + TIMEOUT_PAUSE_SECONDS
    state.calls.move(call, "storing")
    state.log.time_out_next(call)


def note_end(state: DeliveryState, call: NextCall) -> None:
    """Call it when a `next` gets its result."""
    if call.has_waited:
        state.log.forget_offers()
    # Messages that are already there cause no pause, and a long run of them must not use up the handler's timeout.
    if call.result.value is not None:
        state.waited_until = time.monotonic()


def halt_if_open(state: DeliveryState) -> None:
    """Call it when the handler has ended. No message may be taken from then on, and a return is a mistake."""
    call = state.calls.lone_call
    if not isinstance(call, NextCall) or state.halt is not None:
        return
    mistake = call.not_alone("is still open at the handler's return") if state.is_succeeding else checks.handler_ended()
    state.raised.setdefault(call.name, mistake)
    state.halt_with(mistake)


def halt_if_unread(state: DeliveryState) -> None:
    """Call it when the handler has ended."""
    if state.is_succeeding and (mistake := state.unread_messages.mistake_if_any()) is not None:
        state.halt_with(mistake)


def pause_for_upgrade(state: DeliveryState, call: Call, error: BaseException) -> Snooze | None:
    """Returns a snooze if this error of the call's request is that of an old node. Only its text tells it from other rejections."""
    if not isinstance(call, NextCall) or not isinstance(error, PicoError):
        return None
    if not re.search("forNext|takesAny", str(error).replace(call.name, "")):
        return None
    state.warnings.old_node(call)
    return Snooze(UPGRADE_PAUSE_SECONDS)
