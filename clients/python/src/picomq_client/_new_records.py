"""Encodes records in the batch formats of the Pico protocol, which `docs/reference/pico-protocol.md` describes."""

from __future__ import annotations

import base64
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from ._json import Document
from ._lazy_text import is_lazy_text, resolve_text

Binary = bytes | bytearray | memoryview
Headers = Mapping[str, str | bytes | None]

BATCH_VERSION = 1
BATCH_RECORDS_MAX = 1000
#: A request stays below 1 MiB, which is the default limit of many gateways, unless it has a single larger record.
BATCH_BYTES_MAX = 1008 * 1024
NULL_LENGTH = -1
#: In place of the key's length, announces an event time.
EVENT_TIME_MARK = -2


def encode_record(
    body: bytes | None, key: str | bytes | None, headers: Sequence[tuple[str, str | bytes | None]], event_time_ms: int | None = None
) -> bytes:
    parts = [] if event_time_ms is None else [struct.pack(">iq", EVENT_TIME_MARK, event_time_ms)]
    parts += [_encode_field("the key", resolve_text(key)), struct.pack(">I", len(headers))]
    for name, value in headers:
        parts.append(_encode_field("the name of a header", _checked_header_name(name)))
        parts.append(_encode_field(f"the header {name}", value))
    parts.append(_encode_field("the body", body))
    return b"".join(parts)


def encode_batch(records: Sequence[bytes]) -> bytes:
    return struct.pack(">BI", BATCH_VERSION, len(records)) + b"".join(records)


def encode_json_record(key: str | bytes | None, headers: Sequence[tuple[str, str | bytes | None]]) -> Document:
    """Returns a record of a JSON batch, without its body."""
    return {
        "key_b64": _to_base64("the key", resolve_text(key)),
        "headers": [{"name": _checked_header_name(name), "value_b64": _to_base64(f"the header {name}", value)} for name, value in headers],
    }


def encode_json_batch(records: Sequence[bytes]) -> bytes:
    return b'{"records":[' + b",".join(records) + b"]}"


@dataclass(frozen=True)
class BatchFormat:
    content_type: str
    encode: Callable[[Sequence[bytes]], bytes]


BINARY_BATCH = BatchFormat("application/vnd.picomq.batch", encode_batch)
#: Only this one can hold the ticket of a payload.
JSON_BATCH = BatchFormat("application/vnd.picomq.batch+json", encode_json_batch)


def split_into_batches(records: Iterable[bytes]) -> Iterator[list[bytes]]:
    batch: list[bytes] = []
    batch_bytes = 0
    for record in records:
        if batch and (len(batch) == BATCH_RECORDS_MAX or batch_bytes + len(record) > BATCH_BYTES_MAX):
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(record)
        batch_bytes += len(record)
    if batch:
        yield batch


def header_list(headers: Headers | None) -> list[tuple[str, str | bytes | None]]:
    if headers is not None and not isinstance(headers, Mapping):
        raise TypeError(f"headers is of type {type(headers).__name__}; pass a dict")
    return [(resolve_text(name), resolve_text(value)) for name, value in (headers or {}).items()]


def checked_items(name: str, items: Iterable[object]) -> Iterable[object]:
    """A single value is often iterable too, and would be sent as its characters, bytes, keys, fields or the names of its columns."""
    is_model_or_table = hasattr(items, "model_dump") or hasattr(items, "columns")
    if isinstance(items, str | Binary | Mapping) or is_lazy_text(items) or is_model_or_table:
        raise TypeError(f"{name} got one value of type {type(items).__name__}; pass a list of values")
    return items


def _encode_field(name: str, value: str | bytes | None) -> bytes:
    if value is None:
        return struct.pack(">i", NULL_LENGTH)
    data = _to_bytes(name, value)
    return struct.pack(">i", len(data)) + data


def _to_base64(name: str, value: str | bytes | None) -> str | None:
    return None if value is None else base64.b64encode(_to_bytes(name, value)).decode()


def _to_bytes(name: str, value: str | bytes) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if not isinstance(value, Binary):
        raise TypeError(f"{name} is {value!r}; pass a str or bytes")
    return bytes(value)


def _checked_header_name(name: str) -> str:
    if not isinstance(name, str):
        raise TypeError(f"the name of a header is {name!r}; pass a str")
    return name
