"""The messages that a job has taken for a `next` that its handler has not reached.

A deployment may have renamed or removed that call, or a rerun may take another path. Such a message goes to the first `next` that has no
result of its own, ahead of any newer one.
"""

from __future__ import annotations

from ...._errors import PermanentError
from ...._json import Document
from ..calls import Offer
from ..order import Order
from ..records import Records


class UnreadMessages:
    def __init__(self, records: Records, order: Order) -> None:
        self._records = records
        self._order = order

    def oldest(self) -> Offer | None:
        pending = self._records.pending_messages
        while pending:
            ref, signal = next(iter(pending.items()))
            if not self._is_read(signal):
                return Offer(ref, signal["value"])
            del pending[ref]
        return None

    def mistake_if_any(self) -> PermanentError | None:
        """Call it when the handler has returned. The job must not succeed with a message that nothing has handled."""
        refs = [ref for ref, signal in self._records.pending_messages.items() if not self._is_read(signal)]
        if not refs:
            return None
        more = f" and {len(refs) - 1} more" if len(refs) > 1 else ""
        cause = "which this job took before a rerun or a change of its code"
        problem = f"the handler has returned without reading job {refs[0]}{more}, {cause}"
        remedy = "send them again and then cancel this job, or make the handler call next for them and redrive it"
        return PermanentError(f"{problem}; this job's steps have the bodies, so {remedy}")

    def _is_read(self, signal: Document) -> bool:
        """Whether this delivery has given it to the handler, or an earlier one has made a call right after getting it."""
        name = signal["name"]
        place = max(signal["index"], (self._records.find("start", name) or signal)["index"])
        return self._records.has_call_after(place) or self._order.has_given(name, place)
