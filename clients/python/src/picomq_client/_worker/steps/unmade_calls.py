"""The calls that an earlier delivery has made, and this one has not.

A replay asks for them before each result, so a search of all records would take quadratic time.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator

from .records import RecordedCall, Records

#: A call's `seen`, and its position in `Records.calls`.
Entry = tuple[int, int]


class UnmadeCalls:
    def __init__(self, records: Records) -> None:
        self._calls = records.calls
        self._made_names: set[str] = set()
        #: A heap for each `outer`. A call that has been made stays until `expected_before` comes across it.
        self._by_outer: dict[str | None, list[Entry]] = {}
        self._listed_count = 0

    def note_call(self, name: str) -> None:
        self._made_names.add(name)

    def __iter__(self) -> Iterator[RecordedCall]:
        """Yields the calls in no particular order. It starts at the end of each heap, where the calls that are still ahead are."""
        calls = (self._calls[position] for heap in self._heaps().values() for _, position in reversed(heap))
        return (call for call in calls if call.name not in self._made_names)

    def expected_before(self, place: int, outer: str | None) -> list[RecordedCall]:
        """Returns the calls that an earlier delivery had made before it got the result at `place`, outside steps or within `outer`."""
        heaps = self._heaps()
        positions: list[int] = []
        for key in {None, outer} & heaps.keys():
            unmade = self._pop_unmade(heaps[key], place)
            for entry in unmade:
                heapq.heappush(heaps[key], entry)
            positions += (position for _, position in unmade)
        return [self._calls[position] for position in sorted(positions)]

    def _pop_unmade(self, heap: list[Entry], place: int) -> list[Entry]:
        unmade = []
        while heap and heap[0][0] <= place:
            seen, position = heapq.heappop(heap)
            if self._calls[position].name not in self._made_names:
                unmade.append((seen, position))
        return unmade

    def _heaps(self) -> dict[str | None, list[Entry]]:
        """Takes in the records that have been added since the last call."""
        for position in range(self._listed_count, len(self._calls)):
            call = self._calls[position]
            if call.name not in self._made_names:
                heapq.heappush(self._by_outer.setdefault(call.outer, []), (call.seen, position))
        self._listed_count = len(self._calls)
        return self._by_outer
