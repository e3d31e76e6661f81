"""Requests one page of records, and decodes it.

A page comes in the binary format, which costs both sides far less than JSON. `docs/reference/pico-protocol.md` has its layout.
"""

from __future__ import annotations

import base64
import itertools
import re
import struct
from collections.abc import Mapping

from ._event_time import stored_event_time
from ._http.messages import Request, Response
from ._http.transport import Transport
from ._paths import query
from ._payload import FILE_NAME_BYTES_MAX, FILE_NAME_HEADER, Payload
from ._records import Record

STREAM_VERSION = 1
#: Each record also begins with the id of its segment.
TOPIC_VERSION = 2
#: In place of the key's length, it announces an event time. A length of -1 stands for null.
EVENT_TIME_MARK = -2
#: The body of a record that refers to a payload begins with this.
CLAIM_CHECK_START = b'{"payload":{"size":'
#: A page's ETag begins with `name:format:id` in base64.
PAGE_TAG = re.compile(r'(?:W/)?"([^":]+):[^":]+:[^":]+(?::c)?"')

#: The version, and the number of records.
PAGE_START = struct.Struct(">BI")
#: The sequence number, the timestamp, and the length of the key.
STREAM_RECORD_START = struct.Struct(">Qqi")
TOPIC_RECORD_START = struct.Struct(">IQqi")
#: The event time, and the length of the key.
EVENT_TIME = struct.Struct(">qi")
#: The number of headers, and the length that follows it. That is the body's if there are none.
HEADER_COUNT = struct.Struct(">Ii")
LENGTH = struct.Struct(">i")


def read_page(transport: Transport, path: str, parameters: Mapping[str, object], wait: float = 0) -> tuple[Response, list[Record]]:
    """Makes one attempt to read a page of a stream, a topic or a segment. The response's headers say where the next one starts."""
    response = transport.attempt(Request("GET", path + query({**parameters, "format": "binary", "event_times": "true"}), wait=wait))
    if response.status == 204:
        return response, []
    try:
        records = decode_page(response.body)
    except ValueError:
        raise response.malformed("is not a page of records") from None
    # One search of the whole page is much faster than a look at each record.
    if CLAIM_CHECK_START not in response.body:
        return response, records
    claims = [record for record in records if record.body and record.body.startswith(CLAIM_CHECK_START)]
    if len(claims) == (response.number("pico-payload-count") or 0):
        for record in claims:
            record.payload = _payload_of(transport, record)
        return response, records
    # Some of the bodies only look like claim checks, and only a page in JSON says which ones.
    response = transport.attempt(Request("GET", path + query({**parameters}), wait=wait))
    return response, [] if response.status == 204 else [Record(transport, item) for item in response.json()]


def stream_tag_of(response: Response) -> str | None:
    """Returns the server's id for the stream of a page, which is the same in every format, or None if the page does not have it."""
    match = PAGE_TAG.fullmatch(response.headers.get("etag", ""))
    try:
        return None if match is None else base64.b64decode(match[1]).decode().rpartition(":")[2]
    except ValueError:
        return None


def _payload_of(transport: Transport, record: Record) -> Payload:
    """A header whose value cannot be a file name stays an ordinary header."""
    name = record.headers.get(FILE_NAME_HEADER)
    is_name = isinstance(name, str) and 0 < len(name.encode()) <= FILE_NAME_BYTES_MAX
    return Payload(transport, {**record.json()["payload"], "fileName": name if is_name else None})


def decode_page(page: bytes) -> list[Record]:
    """Raises `ValueError` for malformed bytes."""
    try:
        return _decode_records(page)
    except struct.error:
        raise ValueError("the page ends within a record") from None


def _decode_records(page: bytes) -> list[Record]:
    """Calls are most of what a record costs in Python, so one loop handles all but the headers, and bypasses the constructor."""
    version, count = PAGE_START.unpack_from(page)
    if version not in (STREAM_VERSION, TOPIC_VERSION):
        raise ValueError(f"the page has the unknown version {version}")
    has_segments = version == TOPIC_VERSION
    record_start = TOPIC_RECORD_START if has_segments else STREAM_RECORD_START
    unpack_start = record_start.unpack_from
    start_size = record_start.size
    unpack_header_count = HEADER_COUNT.unpack_from
    header_count_size = HEADER_COUNT.size
    if count * start_size > len(page):
        raise ValueError(f"the page has {len(page)} bytes, which is too few for {count} records")

    records: list[Record] = list(map(object.__new__, itertools.repeat(Record, count)))
    at = PAGE_START.size
    for record in records:
        if has_segments:
            record.segment, record.seq, timestamp_ms, length = unpack_start(page, at)
        else:
            record.segment = None
            record.seq, timestamp_ms, length = unpack_start(page, at)
        at += start_size
        record.timestamp = timestamp_ms / 1000

        if length == EVENT_TIME_MARK:
            event_time_ms, length = EVENT_TIME.unpack_from(page, at)
            at += EVENT_TIME.size
            record.event_time = stored_event_time(event_time_ms)
        else:
            record.event_time = None

        if length < 0:
            record.key = None
        else:
            end = at + length
            try:
                record.key = page[at:end].decode()
            except UnicodeDecodeError:
                record.key = page[at:end]
            at = end

        header_count, length = unpack_header_count(page, at)
        if header_count == 0:
            at += header_count_size
        else:
            record.headers, at = _decode_headers(page, at + LENGTH.size, header_count)
            (length,) = LENGTH.unpack_from(page, at)
            at += LENGTH.size

        if length < 0:
            record.body = None
        else:
            end = at + length
            record.body = page[at:end]
            at = end
        record.payload = None

    # A slice does not notice that the bytes have run out.
    if at != len(page):
        raise ValueError(f"the page has {len(page)} bytes, but its records take {at}")
    return records


def _decode_headers(page: bytes, at: int, count: int) -> tuple[dict[str, str | bytes | None], int]:
    """Returns the headers, and the position after them."""
    headers: dict[str, str | bytes | None] = {}
    for _ in range(count):
        name, at = _decode_text_or_bytes(page, at)
        if not isinstance(name, str):
            raise ValueError("the page has a header whose name is not text")
        headers[name], at = _decode_text_or_bytes(page, at)
    return headers, at


def _decode_text_or_bytes(page: bytes, at: int) -> tuple[str | bytes | None, int]:
    (length,) = LENGTH.unpack_from(page, at)
    start = at + LENGTH.size
    if length < 0:
        return None, start
    end = start + length
    try:
        return page[start:end].decode(), end
    except UnicodeDecodeError:
        return page[start:end], end
