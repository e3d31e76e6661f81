"""The segments of a topic, as the server describes them, and the requests that split and merge them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from .._durations import optional_seconds
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request, Response
from .._http.transport import Transport
from .._json import Document, encode_json
from .._paths import query, stream_path
from .._records import text_or_bytes

#: A plain stream counts as a topic with one partition.
TopicKind = Literal["elastic", "partitioned", "stream"]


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
class TopicDecision:
    """A split or merge that the server has carried out or skipped.

    Attributes:
        at: In seconds since 1970.
        segments: The ids of the segments to split or merge.
        children: The ids of the new segments, if it was done.
    """

    at: float
    action: Literal["split", "merge"]
    outcome: Literal["done", "skipped"]
    segments: tuple[int, ...]
    children: tuple[int, ...]
    reason: str


@dataclass(frozen=True, kw_only=True)
class HotKey:
    """A key that carries more than half of the load of an overloaded segment. No split can spread its records.

    Attributes:
        share: Its estimated share of the segment's load, up to 1.
        key: Its first 1,024 bytes, or None if the token may not read the records.
    """

    segment: int
    share: float
    key: str | bytes | None


@dataclass(frozen=True, kw_only=True)
class TopicLayout:
    """What `Stream.describe` returns.

    Attributes:
        kind: A plain `stream` counts as a topic with one partition.
        version: Increases whenever the topic splits, merges or grows.
        min_segments: The fewest active segments of an elastic topic. Like `max_segments`, it is None for the other kinds.
        segments: The segments or partitions, ascending by id.
        omitted_segments: The number of older sealed segments that `segments` leaves out.
        decisions: The latest splits and merges, and those that were skipped, newest first.
        hot_keys: Empty unless they were asked for.
    """

    name: str
    kind: TopicKind
    version: int
    is_closed: bool
    min_segments: int | None
    max_segments: int | None
    segments: tuple[TopicSegment, ...]
    omitted_segments: int
    decisions: tuple[TopicDecision, ...]
    hot_keys: tuple[HotKey, ...]


def get_layout(transport: Transport, name: str, *, active_only: bool = False, hot_keys: bool = False) -> TopicLayout:
    parameters = query({"state": "active" if active_only else None, "hotKeys": "true" if hot_keys else None})
    return transport.call(Request("GET", _layout_path(name) + parameters), _read_layout)


def reshape(transport: Transport, name: str, change: Document, parents: set[int]) -> TopicLayout:
    """Splits or merges. A retry is harmless, because a segment is sealed only once and its id is never reused."""
    try:
        return transport.call(Request("POST", _layout_path(name), encode_json(change), JSON_HEADERS), _read_layout)
    except PicoError as error:
        # An attempt whose response was lost may have sealed the parents.
        if error.code == "conflict" and error.outcome_unknown:
            layout = get_layout(transport, name)
            if any(set(segment.parents) == parents for segment in layout.segments):
                return layout
        raise


def _layout_path(name: str) -> str:
    return f"/_sys/topics{stream_path(name)}"


def _read_layout(response: Response) -> TopicLayout:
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
        decisions=tuple(_read_decision(item) for item in document.get("decisions", ())),
        hot_keys=tuple(_read_hot_key(item) for item in document.get("hotKeys", ())),
    )


def _read_decision(item: Document) -> TopicDecision:
    return TopicDecision(
        at=item["atMs"] / 1000,
        action=item["action"],
        outcome=item["outcome"],
        segments=tuple(item["segments"]),
        children=tuple(item["children"]),
        reason=item.get("reason") or "",
    )


def _read_hot_key(item: Document) -> HotKey:
    return HotKey(segment=item["segment"], share=item["share"], key=text_or_bytes(item, "key"))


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
