"""A unit is what one member reads at a time: a plain stream, a partition or a segment. It is spelled as the URL that reads it."""

from __future__ import annotations

import re
from collections.abc import Collection

from .._json import Document

PART_UNIT = re.compile(r"(.+)\?(?:partition|segment)=([0-9]+)", re.DOTALL)


def parse_unit(unit: str, whole_names: Collection[str] = ()) -> tuple[str, int | None]:
    """Returns the stream or topic, and the partition or segment if there is one. A stream's own name can end like a unit's."""
    match = None if unit in whole_names else PART_UNIT.fullmatch(unit)
    return (unit, None) if match is None else (match[1], int(match[2]))


def format_unit(name: str, kind: str, segment: int) -> str:
    if kind == "stream":
        return name
    return f"{name}?{'segment' if kind == 'elastic' else 'partition'}={segment}"


class HeldUnit:
    """A unit from the time a member is assigned it until the member releases it."""

    def __init__(self, assigned: Document, names: Collection[str], *, needs_offset: bool) -> None:
        self.name: str = assigned["unit"]
        #: Distinguishes the unit from a later one with the same name.
        self.id: int = assigned["id"]
        self.stream, segment = parse_unit(self.name, names)
        self.is_in_topic = segment is not None
        # A plain stream is read as segment 0, which stays valid if the stream grows into a topic.
        self.segment = segment or 0
        #: Whether the group has been here before, so that records which retention has removed count as skipped.
        self.has_position: bool = assigned["position"] is not None or needs_offset
        #: The records that were trimmed before the group read them, and have not been reported yet.
        self.skipped: int = assigned["skipped"]

        #: The position after the last record that the program has got. Every read starts here.
        self.position: int = assigned["position"] or 0
        #: The position after the last record that the program has handled. No commit goes beyond it.
        self.handled = self.position
        must_commit = self.skipped > 0 or (needs_offset and assigned["position"] is None)
        self.committed = -1 if must_commit else self.handled

        #: The program gets no more of its records.
        self.is_revoked = False
        #: Another member may have it already, so nothing more counts as handled.
        self.is_lost = False

        #: A position in a deleted stream looks valid in a new one of the same name, whose pages have another tag.
        self.stream_tag: str | None = None
        #: Where the last read has found the tail, and the end of a closed stream or a sealed segment.
        self.tail: int | None = None
        self.end: int | None = None
        #: The monotonic time from which it may be read. The unit that has been due for longest goes first.
        self.due_at = 0.0
        self.failures = 0
        self.first_failure_at = 0.0
        self.missing_reads = 0

    @property
    def needs_commit(self) -> bool:
        return self.handled > self.committed
