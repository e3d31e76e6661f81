"""An entry in the list of streams and topics."""

from __future__ import annotations

from dataclasses import dataclass

from .._json import Document
from .layout import TopicKind


@dataclass(frozen=True, kw_only=True)
class ListedStream:
    """A stream or topic, as `Client.list_streams` returns it. `Stream.settings` and `Stream.describe` have the rest.

    Attributes:
        active_count: Its number of partitions or active segments, which is 1 for a plain stream.
        is_closed: A close appears in the list only after the stream's records have been uploaded.
    """

    name: str
    kind: TopicKind
    active_count: int
    content_type: str
    is_closed: bool


def read_listed_stream(item: Document) -> ListedStream:
    active_count = item.get("partitions") or 1
    kind: TopicKind = "stream" if active_count == 1 else "partitioned"
    return ListedStream(
        name=item["name"],
        kind=kind if item.get("min_segments") is None else "elastic",
        active_count=active_count,
        content_type=item.get("content_type") or "",
        is_closed=item.get("closed") is True,
    )
