"""A worker's copy of one job's records, and the results that they make up. `docs/reference/steps.md` describes them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from ..._json import Document
from ..children.call_records import CallRecords
from ..children.names import WITH_SUFFIX

#: Each name has one of each at most: a step's value, the start of a wait, the end of that wait, and a list of children.
Kind = Literal["value", "start", "end", "call"]

KINDS: dict[str, Kind] = {"step": "value", "wait": "start", "sleep": "start", "signal": "end", "elapsed": "end", "call": "call"}


@dataclass(frozen=True)
class RecordedCall:
    """A call that some delivery has made, as a step's record or a wait's start shows."""

    name: str
    #: The first place that the handler had not been given when it made the call. Without a mark, only the record's position tells.
    seen: int
    #: The step within whose function the call was made, if the record says so.
    outer: str | None


class Records:
    """Each record gets an `index`, which is its position in the job's records."""

    def __init__(self) -> None:
        self.calls: list[RecordedCall] = []
        #: The highest place of a result. A place is the index of a step's outcome, or of the later of a wait's start and end.
        self.last_place = -1
        self.children = CallRecords()
        #: By the references of taken jobs, oldest first, the signals with their bodies. `UnreadMessages` deletes those that have been read.
        self.pending_messages: dict[str, Document] = {}
        #: By the reference of each taken job, the name of the `next` that has it.
        self._next_names_by_ref: dict[str, str] = {}
        self._seen_marks: set[int] = set()
        #: The number of records that count against the job's limit, which retries and the ends of children do not.
        self.limited_count = 0
        self._count = 0
        #: The name and index of each record, and how many of the job's first records it may depend on.
        self._uses: list[tuple[str, int, int]] = []
        #: The index of each call's latest round.
        self._round_indexes: dict[str, int] = {}
        #: The first record of each kind and name, which is the one that counts.
        self._first: dict[tuple[Kind, str], Document] = {}
        #: The last `retry` or `failed` record of each step, unless that has been reopened since.
        self._failed_attempts: dict[str, Document] = {}
        #: When the backoff of each step that has one ends, in seconds by the server's clock.
        self._backoff_ends: dict[str, float] = {}
        self._last_unmarked_index = -1
        #: The number of signals that came before their waits.
        self.early_signal_count = 0

    def find(self, kind: Kind, name: str) -> Document | None:
        return self._first.get((kind, name))

    def outcome_of(self, name: str) -> Document | None:
        """Returns a step's final failure, or else its value. A worker that has lost its lease may store a value after the failure."""
        last = self._failed_attempts.get(name)
        return last if last is not None and last["type"] == "failed" else self.find("value", name)

    def failures(self) -> list[Document]:
        """Returns the `failed` records that count, latest first."""
        failed = (record for record in self._failed_attempts.values() if record["type"] == "failed")
        return sorted(failed, key=lambda record: -record["index"])

    def failed_attempt_count(self, name: str) -> int:
        last = self._failed_attempts.get(name)
        return 0 if last is None else int(last["value"]["attempt"])

    def needed_at_of(self, name: str) -> int:
        """Only a step's first `retry` record needs its `seen`, so the later ones have `Call.needed_at` there."""
        last = self._failed_attempts.get(name)
        return int(last.get("seen", 0)) if last is not None and last["type"] == "retry" and last["value"]["attempt"] > 1 else 0

    def backoff_end_of(self, name: str) -> float:
        """Returns 0 if the step has no backoff, or a user has ended that."""
        return self._backoff_ends.get(name, 0)

    def add(self, record: Document) -> None:
        """Ignores a record of a type that a later release has added."""
        kind = KINDS.get(record["type"])
        name = record["name"]
        index = self._count
        self._count += 1
        if record["type"] == "ended":
            self.children.add_end(record, index)
            if self.children.place_of(name) == index:
                self.last_place = index
            return
        if record["type"] != "retry":
            self.limited_count += 1
        if record["type"] in ("retry", "failed", "reopened"):
            self._add_failure({**record, "index": index})
            return
        if record["type"] == "elapsed" and self._backoff_ends.pop(name, None) is not None:
            return
        if kind is None or (kind, name) in self._first:
            return
        if kind == "end" and self.find("start", name) is None:
            self.early_signal_count += 1
        self._first[kind, name] = {**record, "index": index}
        if "took" in record:
            self._add_message(self._first[kind, name])
        parts = WITH_SUFFIX.fullmatch(name) if kind == "call" else None
        # A round only continues a call, whose own record says what it depends on.
        if parts is not None and parts["suffix"] == "redriven":
            self._round_indexes[parts["name"]] = index
        elif kind != "end":
            self._note_use(self._first[kind, name])
        if kind == "call":
            self.children.add_call(name, record["value"])
            # The handler makes no call under such a name, so a replay must not expect one.
            if parts is not None:
                return
        if kind != "end":
            self._add_call(RecordedCall(name, record.get("seen", index + 1), record.get("outer")))
            if "seen" not in record:
                self._last_unmarked_index = index
        if kind == "value" or (("start", name) in self._first and ("end", name) in self._first):
            self.last_place = index

    def _add_call(self, call: RecordedCall) -> None:
        self.calls.append(call)
        self._seen_marks.add(call.seen)

    def _add_message(self, signal: Document) -> None:
        """A second signal with the same message moves it. The `next` that had it is then as if it had never ended."""
        ref = signal["took"]
        if (former_name := self._next_names_by_ref.get(ref)) is not None:
            del self._first["end", former_name]
        self._next_names_by_ref[ref] = signal["name"]
        self.pending_messages[ref] = signal

    def _add_failure(self, record: Document) -> None:
        name = record["name"]
        self._backoff_ends.pop(name, None)
        if record["type"] == "reopened":
            self._failed_attempts.pop(name, None)
            return
        self._note_use(record)
        if name not in self._failed_attempts:
            self._add_call(RecordedCall(name, record.get("seen", record["index"] + 1), record.get("outer")))
        self._failed_attempts[name] = record
        if record["type"] == "retry":
            self._backoff_ends[name] = (record["atMs"] + record["ms"]) / 1000
        else:
            self.last_place = record["index"]

    def _note_use(self, record: Document) -> None:
        """Without `used`, a step's function may have awaited any result that was stored before its own."""
        if "used" in record:
            count = record["used"]
        elif "seen" in record and record["type"] != "step":
            count = record["seen"]
        else:
            count = record["index"]
        parts = WITH_SUFFIX.fullmatch(record["name"]) if record["type"] == "call" else None
        self._uses.append((record["name"] if parts is None else parts["name"], record["index"], count))

    def has_call_after(self, place: int) -> bool:
        """Whether any delivery has made a call right after getting the result at this place."""
        return place + 1 in self._seen_marks

    def find_places_acted_on(self) -> set[int]:
        """Returns the places of the results that have led to a step's value or a call of children, directly or through waits and failures.

        A record's position does not tell that, because a delivery that has skipped a result stores its steps behind it too.
        """
        starts = [record for (kind, name), record in self._first.items() if kind != "end" and not _continues_call(kind, name)]
        places: set[int] = set()
        for start in sorted([*starts, *self.failures()], key=lambda record: -record["index"]):
            end = self.find("end", start["name"]) if KINDS.get(start["type"]) == "start" else start
            leads_to_effect = end is not None and max(start["index"], end["index"]) in places
            if "seen" in start and (start["type"] in ("step", "call") or leads_to_effect):
                places.add(start["seen"] - 1)
        return places

    def messages(self) -> list[Document]:
        """Returns the signals with the bodies of all jobs that this one has taken."""
        return [self._first["end", name] for name in self._next_names_by_ref.values()]

    def may_depend_on(self, name: str) -> bool:
        """Whether a record may depend on the result of this call of children."""
        return any(self.dependents_of(name))

    def dependents_of(self, name: str) -> Iterator[tuple[str, int]]:
        """Yields the name of each such record, and the last place that it may depend on. A round shows that none before it does.

        It starts with the latest, at which a replay can mostly stop.
        """
        place = self.children.place_of(name)
        round_index = self._round_indexes.get(name, -1)
        if place is not None:
            yield from ((user, count - 1) for user, index, count in reversed(self._uses) if index > round_index and count > place)

    def wait_ended_after(self, place: int) -> str | None:
        """Returns the name of a sleep or a wait that has ended after this place."""
        ends = (self.find("end", name) for kind, name in self._first if kind == "start")
        return next((end["name"] for end in ends if end is not None and end["index"] > place), None)

    def has_unmarked_after(self, index: int) -> bool:
        """Whether a worker that does not mark its records, such as one of 0.6.0, may have run the job after this record."""
        return self._last_unmarked_index > index


def _continues_call(kind: Kind, name: str) -> bool:
    return kind == "call" and WITH_SUFFIX.fullmatch(name) is not None
