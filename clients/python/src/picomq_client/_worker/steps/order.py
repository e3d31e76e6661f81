"""Decides which result a handler may get next. Every delivery sees the order of the records, so a race has the same winner each time.

A result is *held* while an earlier one is missing, because the branch that asks for that one may still be in a pause. But the code may also
have changed, so that nothing ever asks. After some quiet, the missing results are therefore *skipped*. If the handler comes back to them,
as it does after a step that was added at its top, they are given in order again.
"""

from __future__ import annotations

import bisect

from .records import Records, StoredResult

#: A skip too early changes the winner of a race, and a late one costs only time. So the first allows for a pause that takes much longer
#: than it did in the earlier delivery. After it the code is known to have changed.
FIRST_SKIP_QUIET_SECONDS = 1.0
SKIP_QUIET_SECONDS = 0.25


class Order:
    def __init__(self, records: Records) -> None:
        #: The calls that the handler has cancelled. No result waits for theirs.
        self.cancelled_names: set[str] = set()
        self._records = records
        self._given_places: set[int] = set()
        self._last_given_place = -1
        self._has_skipped = False

    def is_replaying(self) -> bool:
        """Whether the records have results after the one that the handler got last."""
        return self._result_after(self._last_given_place) is not None

    def skip_quiet_seconds(self) -> float:
        return SKIP_QUIET_SECONDS if self._has_skipped else FIRST_SKIP_QUIET_SECONDS

    def must_hold(self, place: int) -> bool:
        """Looks at the result just before this one, and at the one that is due next. They differ only after a skip."""
        others = (self._result_before(place), self._result_after(self._last_given_place))
        return any(other is not None and other.place < place and other.place not in self._given_places for other in others)

    def was_skipped(self, place: int) -> bool:
        return self._has_skipped and place < self._last_given_place and place not in self._given_places

    def note_given(self, place: int) -> None:
        self._has_skipped = self._has_skipped or self.must_hold(place)
        self._given_places.add(place)
        self._last_given_place = place

    def _result_before(self, place: int) -> StoredResult | None:
        results = self._records.results
        end = bisect.bisect_left(results, place, key=lambda result: result.place)
        return next(filter(self._is_expected, reversed(results[:end])), None)

    def _result_after(self, place: int) -> StoredResult | None:
        results = self._records.results
        start = bisect.bisect_right(results, place, key=lambda result: result.place)
        return next(filter(self._is_expected, results[start:]), None)

    def _is_expected(self, result: StoredResult) -> bool:
        """The function of a stored step does not run again, so nothing asks for the results within it."""
        if result.name in self.cancelled_names or result.outer in self.cancelled_names:
            return False
        return result.outer is None or self._records.find("value", result.outer) is None
