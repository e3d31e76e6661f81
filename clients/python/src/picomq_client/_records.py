"""A record as a reader or a handler gets it."""

from __future__ import annotations

import base64
import functools
import json
import re
from typing import Any

from ._event_time import stored_event_time
from ._http.transport import Transport
from ._json import Document
from ._payload import Payload
from ._value_types import Body_co, HasBody, returns_body

#: The id that a redrive gives to the job that it moves out of a dead-letter queue.
COPY_ID = re.compile(r"moved-\d+-\d+-\d+")
RERUN_ID = re.compile(r"moved-0-\d+-\d{13}")
#: The headers that a move, a rerun or an SQS move task stores in a copy.
COPY_HEADERS = ("pico-first-ref", "pico-first-message-id", "pico-rerun", "sqs:id")


class Record(HasBody[Body_co]):
    """One record of a stream or a topic.

    Attributes:
        seq: Its number in its stream, or in its segment of a topic.
        segment: The segment or partition of a topic that holds it, or None in a stream.
        timestamp: When the server stored it, in seconds since 1970.
        event_time: The time that its sender gave it, in seconds since 1970, or None.
        body: Its bytes, or None for a tombstone.
        key: Its key, or None. It is `bytes` only if it is not UTF-8.
        headers: Its headers, whose values are like the key. Of several with one name, the last counts.
        payload: The large body that it refers to, or None. If it has one, `body` is only a description of that.
    """

    def __init__(self, transport: Transport, document: Document) -> None:
        # `decode_page` sets the same attributes from a binary page.
        self.seq: int = document["seq"]
        self.segment: int | None = document.get("segment")
        self.timestamp: float = document["timestamp"] / 1000
        self.event_time: float | None = stored_event_time(document.get("event_time"))
        self.body: bytes | None = read_body(document)
        self.key: str | bytes | None = text_or_bytes(document, "key")
        self.headers = read_headers(document)
        self.payload: Payload | None = Payload(transport, document["payload"]) if "payload" in document else None

    def __repr__(self) -> str:
        return f"<Record {self.seq}: {self.text[:60]!r}>"

    @functools.cached_property
    def headers(self) -> dict[str, str | bytes | None]:
        """`decode_page` leaves out empty headers, because a dict for each record would double the work of the garbage collector."""
        return {}

    @property
    def text(self) -> str:
        """The body as text, with U+FFFD in place of bytes that are not UTF-8. It is empty for a tombstone."""
        return (self.body or b"").decode("utf-8", "replace")

    @returns_body
    def json(self) -> Any:
        """Parses the body as JSON. Integers keep all their digits. Raises `ValueError` if the body is not JSON."""
        return json.loads(self.body or b"")


def read_body(document: Document) -> bytes | None:
    body = text_or_bytes(document, "body")
    return body.encode() if isinstance(body, str) else body


def read_headers(document: Document) -> dict[str, str | bytes | None]:
    return {header["name"]: text_or_bytes(header, "value") for header in document.get("headers", ())}


def sent_id_of(headers: dict[str, str | bytes | None]) -> str | None:
    """Returns the id that a job's sender gave it, even if the job has since been moved, or become a job of a dead-letter queue."""
    # A job that was sent with the headers of a dead letter may have that letter's id among them, but not the id of its queue.
    is_dead_letter = headers.get("pico-dead-queue-id") is not None
    sent = headers.get("pico-message-id") or (headers.get("pico-dead-message-id") if is_dead_letter else None)
    if isinstance(sent, str) and _is_copy_id(sent, headers):
        sent = headers.get("pico-first-message-id")
    return sent if isinstance(sent, str) and sent else None


def _is_copy_id(job_id: str, headers: dict[str, str | bytes | None]) -> bool:
    """Whether a move or a rerun has made the id. Its form is not enough, because a sender may choose one such as `moved-2027-01-09`."""
    if not COPY_ID.fullmatch(job_id):
        return False
    # A rerun that has died has lost its mark.
    return any(name in headers for name in COPY_HEADERS) or RERUN_ID.fullmatch(job_id) is not None


def text_or_bytes(document: Document, name: str) -> str | bytes | None:
    encoded = document.get(f"{name}_b64")
    return document.get(name) if encoded is None else base64.b64decode(encoded)
