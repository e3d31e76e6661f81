"""Downloads a payload, and verifies it against its record."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import secrets
from collections.abc import Iterator

from ._concurrency.loops import awaitable
from ._errors import PicoError
from ._http.messages import Request
from ._http.transport import Transport
from ._json import Document

#: Each part is a request of its own. That bounds the memory, and a broken connection loses only one part.
PART_BYTES = 16 * 1024 * 1024
FILE_NAME_HEADER = "pico-file-name"
FILE_NAME_BYTES_MAX = 1024
#: The URL gets the client's token, so it must not lead anywhere else.
PAYLOAD_URL = re.compile(r"/_sys/payloads/[^%.\\?]*(\?.*)?")


class Payload:
    """A large body that is in the object store, and not in its record.

    Attributes:
        size: Its length in bytes.
        sha256: Its hash, in hexadecimal.
        content_type: The type that its sender gave it.
        file_name: The name that its sender gave it, or None. It may hold any text, so do not use it as a path unchecked.
    """

    def __init__(self, transport: Transport, document: Document) -> None:
        self.size: int = document["size"]
        self.sha256: str = document["sha256"]
        self.content_type: str = document["contentType"]
        self.file_name: str | None = document.get("fileName")
        self._url: str = document["url"]
        self._transport = transport

    def __repr__(self) -> str:
        return f"<Payload of {self.size} bytes, {self.content_type}>"

    def read(self) -> bytes:
        """Downloads it into memory.

        Raises:
            PicoError: With the code `not_found` if it has been removed, or `payload_mismatch` if its bytes differ from the record.
        """
        return b"".join(self._verified_parts())

    def save(self, path: str | os.PathLike[str]) -> None:
        """Downloads it into a file, in bounded memory. The file appears, or is replaced, only once all of it is verified."""
        unfinished = f"{os.fspath(path)}.{secrets.token_hex(4)}.part"
        try:
            with open(unfinished, "xb") as file:
                file.writelines(self._verified_parts())
            os.replace(unfinished, path)
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.remove(unfinished)

    read_async = awaitable(read)
    save_async = awaitable(save)

    def _verified_parts(self) -> Iterator[bytes]:
        if not PAYLOAD_URL.fullmatch(self._url):
            raise PicoError(f"{self._url!r} is not the URL of a payload", code="malformed_answer")
        digest = hashlib.sha256()
        offset = 0
        while offset < self.size and (part := self._download_part(offset)):
            digest.update(part)
            offset += len(part)
            yield part
        if digest.hexdigest() != self.sha256:
            found = f"{offset} bytes with the SHA-256 {digest.hexdigest()}, not {self.size} bytes with {self.sha256}"
            raise PicoError(f"the downloaded payload has {found}; it was changed in the store or on the way", code="payload_mismatch")

    def _download_part(self, offset: int) -> bytes:
        last = min(offset + PART_BYTES, self.size) - 1
        request = Request("GET", self._url, headers={"range": f"bytes={offset}-{last}"}, may_leave_cluster=True)
        # A proxy may ignore the range, and send everything.
        return self._transport.call(request, lambda response: response.body if response.status == 206 else response.body[offset:])
