"""A worker's copy of one job's records, and the results that they make up. `docs/reference/steps.md` describes them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from ..._json import Document

#: Each name has one of each at most: a step's value, the start of a wait, and the end of that wait.
Kind = Literal["value", "start", "end"]

KINDS: dict[str, Kind] = {"step": "value", "wait": "start", "sleep": "start", "signal": "end", "elapsed": "end"}


@dataclass(frozen=True)
class StoredResult:
    name: str
    #: The index of the record that has completed it: a step's value, or the later of a wait's start and end.
    place: int
    #: The step within whose function the call was made, if the record says so.
    outer: str | None


class Records:
    """Each record gets an `index`, which is its position among those that count."""

    def __init__(self) -> None:
        #: In the order of their places.
        self.results: list[StoredResult] = []
        #: The first record of each kind and name, which is the one that counts.
        self._first: dict[tuple[Kind, str], Document] = {}
        self._last_unmarked_index = -1

    def find(self, kind: Kind, name: str) -> Document | None:
        return self._first.get((kind, name))

    def add(self, record: Document) -> None:
        """Ignores a record of a type that a later release has added."""
        kind = KINDS.get(record["type"])
        name = record["name"]
        if kind is None or (kind, name) in self._first:
            return
        index = len(self._first)
        self._first[kind, name] = {**record, "index": index}
        if kind != "end" and not record.get("ordered"):
            self._last_unmarked_index = index
        start = self.find("start", name) if kind == "end" else record
        end = self.find("end", name) if kind == "start" else record
        if start is not None and end is not None:
            self.results.append(StoredResult(name, index, start.get("outer")))

    def has_unmarked_after(self, record: Document) -> bool:
        """Whether a worker that does not mark its records, such as one of 0.6.0, may have run the job after this record."""
        return bool(self._last_unmarked_index > record["index"])
