"""The messages that a job has taken for a `next` that its handler has not reached.

A deployment may have renamed or removed that call, or a rerun or a branch on the time may take another path. Such a message goes to the
first `next` that has no result of its own, ahead of any newer one.

A message has been read if this delivery has given it to the handler, or if an earlier one has got it and gone on to store a step or a call.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator

from ...._errors import PermanentError
from ...._json import Document
from ..calls import Call, Offer
from ..order import Order
from ..records import Records


class UnreadMessages:
    def __init__(self, records: Records, order: Order) -> None:
        self._records = records
        self._order = order

    def oldest(self) -> Offer | None:
        return next(self._all(), None)

    def mistake_if_any(self) -> PermanentError | None:
        """Call it when the handler has returned. The job must not succeed with a message that nothing has handled."""
        refs = [message.ref for message in self._all()]
        if not refs:
            return None
        more = f" and {len(refs) - 1} more" if len(refs) > 1 else ""
        problem = f"the handler has returned without reading job {refs[0]}{more}, which this job has taken"
        cause = "that happens after a rerun or a change of its code, or if it branches on the time or on other state outside steps"
        remedy = "send them again and then cancel this job, or make the handler call next for them and redrive it"
        caution = "if a step has run without them, rerun the job from that step instead"
        return PermanentError(f"{problem}; {cause}. This job's steps have the bodies, so {remedy}; {caution}")

    def mistake_in_stored_result(self, call: Call, stored: Document | None) -> PermanentError | None:
        """Call it with the record of a step or a call of children.

        After a `next` has been renamed, the handler skips the messages that were handled, and gets a new one in the place of the first.
        The stored result for that old message must not pass for the handling of the new one.
        """
        if stored is None or stored["index"] >= call.seen - 1:
            return None
        messages = self._records.messages()
        latest = next((signal for signal in messages if self._place_of(signal) == call.seen - 1), None)
        has_skipped = any(signal["index"] < stored["index"] and not self._has_given(signal) for signal in messages)
        if latest is None or not has_skipped:
            return None
        problem = f"the result of {call.name!r} was stored before job {latest['took']} was read, and belongs to an earlier message"
        return PermanentError(f"{problem}; a call of next has been renamed or skipped, so restore it and redrive this job")

    def _all(self) -> Iterator[Offer]:
        records = self._records
        find_places_acted_on = functools.cache(records.find_places_acted_on)
        for ref, signal in list(records.pending_messages.items()):
            place = self._place_of(signal)
            # `has_call_after` spares a new message the search.
            if self._has_given(signal) or (records.has_call_after(place) and place in find_places_acted_on()):
                del records.pending_messages[ref]
            else:
                yield Offer(ref, signal["value"])

    def _has_given(self, signal: Document) -> bool:
        return self._order.has_given(signal["name"], self._place_of(signal))

    def _place_of(self, signal: Document) -> int:
        return int(max(signal["index"], (self._records.find("start", signal["name"]) or signal)["index"]))
