"""Knows whether the handler is *replaying*: on its way back to the last call or result that was stored before this delivery.

Only a report that it makes meanwhile, outside steps, can be a repeat. It is one if the output has it already (`known_reports.py`).
"""

from __future__ import annotations

from .order import Order
from .records import Records


class Replay:
    """Callers hold the delivery's lock."""

    def __init__(self, records: Records, order: Order) -> None:
        self._records = records
        self._order = order
        #: The place of the last result from before this delivery, or -1. None until the first response.
        self._last_earlier_place: int | None = None
        #: Whether the job had stored any call before this delivery. A rerun has, even in its first.
        self.has_earlier_calls = False

    def note_response(self) -> None:
        """A delivery stores nothing before its first response, so that has exactly the earlier records."""
        if self._last_earlier_place is None:
            self._last_earlier_place = self._records.last_place
            self.has_earlier_calls = bool(self._records.calls)

    def is_replaying(self) -> bool:
        last_place = self._last_earlier_place
        return last_place is None or self._order.seen <= last_place or self._order.has_calls_ahead()
