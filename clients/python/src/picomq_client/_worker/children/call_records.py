"""What a job's records `call` and `ended` say about its children. It does no I/O. `names.py` lists the records of a call."""

from __future__ import annotations

from dataclasses import dataclass, field

from ..._json import Document
from .names import WITH_SUFFIX, with_suffix


@dataclass
class _Round:
    """One record `call`, and the ends of the children that it lists."""

    refs: list[str]
    ends_by_index: dict[int, Document] = field(default_factory=dict)
    #: The index of the record that has ended its last child, or None while any is open.
    place: int | None = None


class CallRecords:
    def __init__(self) -> None:
        self._rounds: dict[str, _Round] = {}
        self._sent_refs: dict[str, dict[int, str]] = {}
        self._digests: dict[str, list[str]] = {}
        self._results_by_ref: dict[str, Document] = {}
        self._senders: dict[str, str] = {}

    def add_call(self, record_name: str, value: Document) -> None:
        """Call it only for the first record of each name."""
        refs = value["refs"]
        self._rounds[record_name] = _Round(refs)
        parts = WITH_SUFFIX.fullmatch(record_name)
        digests = value.get("digests", [])
        if "sentBy" in value:
            self._senders.setdefault(record_name if parts is None else parts["name"], value["sentBy"])
        if parts is None:
            self._digests[record_name] = digests
        elif parts["suffix"] == "partial":
            known = self._digests.setdefault(parts["name"], digests)
            # A delivery that had lost its lease may have numbered the children of another list.
            if known and known != digests:
                return
            indexes = value.get("indexes", range(len(refs)))
            self._sent_refs.setdefault(parts["name"], {}).update(zip(indexes, refs, strict=True))

    def add_end(self, record: Document, place: int) -> None:
        listed = self._rounds.get(record["name"])
        index = record["value"]["index"]
        end = record["value"]["end"]
        if listed is None or index >= len(listed.refs) or index in listed.ends_by_index:
            return
        # A partial record may have got a result that has expired by the time at which the complete one asks for it.
        if end["type"] == "result":
            self._results_by_ref.setdefault(listed.refs[index], end)
        else:
            end = self._results_by_ref.get(listed.refs[index], end)
        listed.ends_by_index[index] = end
        if len(listed.ends_by_index) == len(listed.refs):
            listed.place = place

    def has_begun(self, name: str) -> bool:
        """Whether any delivery has begun to send the call's children, as its record or a partial one shows."""
        return name in self._digests

    def refs_of(self, name: str) -> list[str]:
        """Returns the references of all children, or none if the call is not stored."""
        return self._rounds[name].refs if name in self._rounds else []

    def digests_of(self, name: str) -> list[str]:
        """Returns the digests of all children, from the call's record or else its first partial one, if that has them."""
        return self._digests.get(name, [])

    def sender_of(self, name: str) -> str | None:
        """Returns the first reference of the job that began the call, if a rerun has kept it."""
        return self._senders.get(name)

    def sent_refs_of(self, name: str) -> dict[int, str]:
        """Returns the references in the call's partial records, by the indexes of their children."""
        return self._sent_refs.get(name, {})

    def place_of(self, name: str) -> int | None:
        """Returns the place of the call's result, or None until each child has had an end.

        A redrive does not change it, because the call would then lose a race that it has won.
        """
        return self._rounds[name].place if name in self._rounds else None

    def has_ended(self, name: str) -> bool:
        """Whether all children have ended, including the redriven ones."""
        rounds = self._rounds_of(name)
        return bool(rounds) and rounds[-1].place is not None

    def has_open_call(self) -> bool:
        """Whether any record lists a child that has no end."""
        return any(listed.refs and listed.place is None for listed in self._rounds.values())

    def next_round_name(self, name: str) -> str:
        return with_suffix(name, "redriven", len(self._rounds_of(name)))

    def ends_of(self, name: str) -> list[tuple[str, Document]]:
        """Returns the reference and the latest end of each child that has one, in the order of the children."""
        ends_by_ref: dict[str, Document] = {}
        for listed in self._rounds_of(name):
            for index, end in listed.ends_by_index.items():
                ref = listed.refs[index]
                ends_by_ref[ref] = _with_earlier_death(end, ends_by_ref.get(ref))
        return [(ref, ends_by_ref[ref]) for ref in self.refs_of(name) if ref in ends_by_ref]

    def _rounds_of(self, name: str) -> list[_Round]:
        rounds: list[_Round] = []
        listed = self._rounds.get(name)
        while listed is not None:
            rounds.append(listed)
            listed = self._rounds.get(with_suffix(name, "redriven", len(rounds)))
        return rounds


def _with_earlier_death(end: Document, earlier: Document | None) -> Document:
    """An end without an outcome may only mean that the child's letter was purged. Its death is then still why there is no result."""
    if end["type"] != "removed" or "outcome" in end or earlier is None or earlier["type"] != "dead":
        return end
    return {**end, "error": f"{end['error']}. Earlier, it had died of: {earlier['error']}"}
