"""The segments of a topic, as the server describes them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from .._durations import optional_seconds
from .._http.messages import Response
from .._json import Document
from .._paths import stream_path


@dataclass(frozen=True, kw_only=True)
class TopicSegment:
    """One segment of an elastic topic, or one partition of a partitioned topic.

    Attributes:
        id: Its number in the topic, which is never reused.
        state: A `sealed` segment takes no appends, and its children continue its keys.
        lo: It holds the keys whose 32-bit hash is at least `lo` and below `hi`. Both are None for a partition.
        parents: The segments that were split or merged to create it.
        owner: The id of the node that serves it, or None if there is none at the moment.
        records_per_second: Its recent appends. Like `bytes_per_second`, it is None if that is unknown.
        final_seq: The sequence number after the last record of a sealed segment.
        created_at: In seconds since 1970, like `sealed_at`.
        reason: Why the split or merge that created it happened.
    """

    id: int
    state: Literal["active", "sealed"]
    lo: int | None
    hi: int | None
    parents: tuple[int, ...]
    children: tuple[int, ...]
    owner: int | None
    records_per_second: float | None
    bytes_per_second: float | None
    start_seq: int | None
    final_seq: int | None
    created_at: float | None
    sealed_at: float | None
    reason: str | None


@dataclass(frozen=True, kw_only=True)
class TopicLayout:
    """What `Topic.describe` returns.

    Attributes:
        kind: A plain `stream` counts as a topic with one partition.
        version: Increases whenever the topic splits, merges or grows.
        min_segments: The fewest active segments of an elastic topic. Like `max_segments`, it is None for the other kinds.
        segments: The segments or partitions, ascending by id.
        omitted_segments: The number of older sealed segments that `segments` leaves out.
    """

    name: str
    kind: Literal["elastic", "partitioned", "stream"]
    version: int
    is_closed: bool
    min_segments: int | None
    max_segments: int | None
    segments: tuple[TopicSegment, ...]
    omitted_segments: int


def layout_path(name: str) -> str:
    return f"/_sys/topics{stream_path(name)}"


def read_layout(response: Response) -> TopicLayout:
    document = response.document("name", "kind", "segments")
    return TopicLayout(
        name=document["name"],
        kind=document["kind"],
        version=document.get("version") or 0,
        is_closed=document.get("closed") is True,
        min_segments=document.get("minSegments"),
        max_segments=document.get("maxSegments"),
        segments=tuple(_read_segment(item) for item in document["segments"]),
        omitted_segments=document.get("omittedSegments") or 0,
    )


def _read_segment(item: Document) -> TopicSegment:
    load = item.get("load") or {}
    return TopicSegment(
        id=item["id"],
        state=item["state"],
        lo=item.get("lo"),
        hi=item.get("hi"),
        parents=tuple(item["parents"]),
        children=tuple(item["children"]),
        owner=item.get("owner"),
        records_per_second=load.get("recordsPerSec"),
        bytes_per_second=load.get("bytesPerSec"),
        start_seq=item.get("startSeq"),
        final_seq=item.get("finalSeq"),
        created_at=optional_seconds(item.get("createdAtMs")),
        sealed_at=optional_seconds(item.get("sealedAtMs")),
        reason=item.get("reason"),
    )
