"""Finds the positions at which a group starts in a stream or topic, as `src/client/pico/group-positions.ts` does."""

from __future__ import annotations

from datetime import datetime
from typing import Literal

from .._durations import unix_milliseconds
from .._errors import PicoError
from .._http.messages import Request, Response
from .._http.transport import Transport
from .._paths import query, stream_path
from .._topic.layout import TopicLayout, get_layout
from .unit import format_unit, parse_unit

#: The oldest record, the next new one, or the first that was appended at or after a time.
Start = Literal["oldest", "now"] | datetime


def check_start(name: str, start: object) -> None:
    if isinstance(start, datetime):
        unix_milliseconds(name, start)
    elif start not in ("oldest", "now"):
        raise ValueError(f"{name} is {start!r}; pass 'oldest', 'now' or a datetime")


def find_positions(transport: Transport, name: str, start: Start) -> dict[str, int]:
    """Includes the sealed segments: one that lies before the start gets its end, and so counts as finished."""
    layout = get_layout(transport, name)
    positions = {}
    for segment in _segment_ids(layout):
        try:
            positions[format_unit(name, layout.kind, segment)] = _find_position(transport, name, segment, start)
        except PicoError as error:
            is_removed_by_retention = layout.kind == "elastic" and error.code == "gone"
            if not is_removed_by_retention:
                raise
    return positions


def find_unit_position(transport: Transport, unit: str, target: Start | int) -> dict[str, int]:
    """Like `find_positions`, for one unit, in which the target may also be a sequence number."""
    name, segment = parse_unit(unit)
    layout = get_layout(transport, name)
    ids = _segment_ids(layout)
    if segment is None and len(ids) == 1:
        segment = ids[0]
    if segment is None or segment not in ids:
        raise ValueError(f"{unit} is not a unit of {name}; name one, such as {format_unit(name, layout.kind, ids[-1])}")
    unit = format_unit(name, layout.kind, segment)
    if not isinstance(target, int):
        return {unit: _find_position(transport, name, segment, target)}
    oldest = _find_position(transport, name, segment, "oldest")
    tail = _find_position(transport, name, segment, "now")
    if not oldest <= target <= tail:
        raise ValueError(f"the sequence number {target} is outside {unit}; pass one from {oldest} to {tail}")
    return {unit: target}


def _segment_ids(layout: TopicLayout) -> list[int]:
    listed = [segment.id for segment in layout.segments]
    # The layout does not say which segments it omits, but ids count up from 0.
    return list(range(max(listed) + 1)) if layout.omitted_segments > 0 else listed or [0]


def _find_position(transport: Transport, name: str, segment: int, start: Start) -> int:
    """It reads, because a consumer's token may have no other right."""
    parameters: dict[str, object] = {"segment": segment, "count": 1}
    if isinstance(start, datetime):
        parameters["since"] = max(0, unix_milliseconds("the time", start))
    elif start == "now":
        parameters["seq"] = "now"
    return transport.call(Request("GET", stream_path(name) + query(parameters)), _first_position)


def _first_position(response: Response) -> int:
    records = response.json()
    position: int | None = records[0]["seq"] if records else response.number("pico-next-seq")
    if position is None:
        raise response.malformed("is not a page of records")
    return position
