"""A request to the server, and its successful response."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from .._errors import PicoError
from .._json import Document

JSON_HEADERS = {"content-type": "application/json"}


class ChunkedBody(Protocol):
    """A body that is not in memory. Each iteration starts at its beginning. Its request needs a `content-length`."""

    def __len__(self) -> int: ...

    def __iter__(self) -> Iterator[bytes]: ...


@dataclass(frozen=True)
class Request:
    """A request. One that is not safe to repeat must go through `Transport.attempt`, because `Transport.call` retries."""

    method: str
    #: The path and query, relative to the client's URL.
    path: str
    body: bytes | ChunkedBody | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    #: How long the server may hold the request before it responds, in seconds. The timeout comes on top.
    wait: float = 0
    #: Shortens the client's timeout.
    timeout: float | None = None
    #: A redirect leads to the object store, which must not get the token.
    may_leave_cluster: bool = False
    #: Gives the request a short first timeout, as reads and a producer's requests always have.
    may_arrive_late: bool = False
    #: Turns the short first timeout off, for a request whose own `timeout` allows for a slow upload.
    keeps_timeout: bool = False

    @property
    def is_write(self) -> bool:
        return self.method not in ("GET", "HEAD")

    @property
    def is_harmless_if_late(self) -> bool:
        """A late delete, change of settings or redrive could undo later work. A read or a write with a producer's sequence cannot."""
        return self.may_arrive_late or not self.is_write or "pico-producer-id" in self.headers


@dataclass(frozen=True)
class Response:
    request: Request
    #: The URL that has responded, without its query.
    url: str
    status: int
    #: The names are in lower case.
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        try:
            return json.loads(self.body)
        except (json.JSONDecodeError, UnicodeDecodeError):
            raise self.malformed("is not JSON") from None

    def document(self, *required: str) -> Document:
        """Returns the body as a JSON object that has the named members."""
        document = self.json()
        if not isinstance(document, dict):
            raise self.malformed("is not a JSON object")
        for name in required:
            if name not in document:
                raise self.malformed(f"lacks the member {name}")
        return document

    def number(self, header: str) -> int | None:
        """Returns the header as an integer, or None if it is absent."""
        text = self.headers.get(header)
        if text is not None and not text.isdecimal():
            raise self.malformed(f"has {text!r} in the header {header}")
        return None if text is None else int(text)

    def malformed(self, problem: str) -> PicoError:
        """A gateway may have sent such a response in the server's place, and it may have forwarded the request first."""
        remedy = "check that the URL is that of PicoMQ's Pico listener, on port 4437 by default"
        return PicoError(
            f"{self.request.method} {self.url}: the response {problem}; {remedy}",
            code="malformed_answer",
            status=self.status,
            is_write=self.request.is_write,
            outcome_unknown=self.request.is_write,
        )
