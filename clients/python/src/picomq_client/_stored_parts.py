"""Reads from the response to an append which records are stored, and where."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from ._errors import PicoError
from ._http.messages import Response
from ._json import Document


@dataclass(frozen=True)
class StoredPart:
    """The records of a batch that one stream, partition or segment has stored."""

    segment: int
    #: Which of the batch's records these are, in ascending order.
    indexes: Sequence[int]
    #: None if the response does not say, as after a retry.
    first_seq: int | None
    timestamp_ms: int | None


#: Gets the parts that an attempt has stored although it failed.
NoteStored = Callable[[Sequence[StoredPart]], None]


@dataclass(frozen=True)
class Position:
    """Where one record is stored."""

    segment: int
    seq: int
    timestamp_ms: int | None


def read_stored_parts(response: Response, record_count: int) -> list[StoredPart]:
    has_several_parts = len(response.body) > 0 and "pico-topic-version" in response.headers
    if has_several_parts:
        parts = response.json()
        if not isinstance(parts, list):
            return []
        return [_read_part(part) for part in parts if isinstance(part, dict) and "indexes" in part]
    if "pico-next-seq" not in response.headers:
        raise response.malformed("is not that of an append")
    only_part = {
        "segment": response.number("pico-segment") or response.number("pico-partition") or 0,
        "indexes": range(record_count),
        "start_seq": response.number("pico-start-seq"),
        "next_seq": response.number("pico-next-seq"),
        "timestamp": response.number("pico-timestamp"),
    }
    return [_read_part(only_part)]


def read_parts_of_error(error: PicoError) -> list[StoredPart]:
    """Returns the parts that are stored although other segments have failed. After `fenced`, the request has stored no other records."""
    # The error has a list for each field, with one element for each part.
    fields = error.response_document.get("parts", {})
    if not isinstance(fields, dict) or "indexes" not in fields:
        return []
    return [_read_part(dict(zip(fields, values, strict=True))) for values in zip(*fields.values(), strict=True)]


def positions_of(parts: Iterable[StoredPart], record_count: int) -> list[Position | None]:
    """Returns the position of each record of the batch, or None if it is not known."""
    positions: list[Position | None] = [None] * record_count
    for part in parts:
        if part.first_seq is not None:
            for seq, index in enumerate(part.indexes, part.first_seq):
                positions[index] = Position(part.segment, seq, part.timestamp_ms)
    return positions


def first_seq_of(parts: Iterable[StoredPart]) -> int | None:
    """Returns the sequence number of the batch's first record, if it is known."""
    return next((part.first_seq for part in parts if part.indexes[0] == 0), None)


def _read_part(part: Document) -> StoredPart:
    # After a merge, a segment writes only the records that its parents lack, and does not say which.
    has_written_all = part["start_seq"] == part["next_seq"] - len(part["indexes"])
    return StoredPart(part["segment"], part["indexes"], part["start_seq"] if has_written_all else None, part["timestamp"])
