"""Reserves a payload, and uploads its bytes to the object store or to the node, whichever the reservation names."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import io
import os
import re
import shutil
import tempfile
from collections.abc import Iterator
from typing import IO

from ._concurrency.scope import current_scope
from ._errors import PicoError
from ._http.messages import JSON_HEADERS, Request, Response
from ._http.transport import Transport
from ._json import Document, encode_json
from ._new_records import Binary, Headers, encode_json_record, header_list
from ._payload import FILE_NAME_BYTES_MAX, FILE_NAME_HEADER

#: The bytes themselves, the path of a file, or a file that is open for reading bytes.
PayloadSource = bytes | bytearray | memoryview | os.PathLike[str] | IO[bytes]

PAYLOADS_PATH = "/_sys/payloads"
#: The client's timeout applies to each chunk, and not to the whole upload.
CHUNK_BYTES = 256 * 1024
#: The codes with which stores reject bytes that differ from the signed checksum.
MISMATCH_CODES = ("BadDigest", "XAmzContentChecksumMismatch")
TEMPORARY_STATUSES = (408, 409, 429, 500, 502, 503, 504)
#: Only this call knows the object's key, so one that exists is from an earlier attempt. The append checks it.
EXISTS_STATUS = 412
#: These files are read decompressed, so the payload's name must not claim otherwise. Their modules are optional in a build of Python.
DECOMPRESSED_SUFFIXES = {"GzipFile": ".gz", "BZ2File": ".bz2", "LZMAFile": ".xz", "ZstdFile": ".zst"}


def upload_payload(
    transport: Transport,
    stream: str,
    source: PayloadSource,
    *,
    content_type: str,
    file_name: str | None,
    key: str | bytes | None,
    headers: Headers | None,
) -> bytes:
    """Returns the record that refers to the payload, for a JSON batch. A record with a wrong type in it fails before the upload."""
    record = encode_json_record(key, _with_file_name(header_list(headers), source, file_name))
    with _opened(source) as file:
        body = _FileBody(file)
        reservation = {"stream": stream, "size": len(body), "sha256": body.sha256(), "contentType": content_type}
        request = Request("POST", PAYLOADS_PATH, encode_json(reservation), JSON_HEADERS, may_arrive_late=True)
        try:
            reserved = transport.call(request, lambda response: response.document("ticket", "upload"))
            transport.repeat(functools.partial(_put, transport, reserved["upload"], body))
        except PicoError as error:
            # Whatever has become of the upload, no record was appended.
            error.outcome_unknown = False
            raise
    return encode_json({**record, "payload": reserved["ticket"]})


class _FileBody:
    """The rest of a file. Each attempt reads it again."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._start = file.tell()
        self._size = max(0, file.seek(0, os.SEEK_END) - self._start)
        #: The transport would take an `OSError` of the file for one of the connection.
        self.read_error: OSError | None = None

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[bytes]:
        scope = current_scope()
        remaining = self._size
        try:
            self._file.seek(self._start)
            while remaining > 0 and (chunk := self._file.read(min(CHUNK_BYTES, remaining))):
                if scope is not None:
                    scope.raise_if_cancelled()
                remaining -= len(chunk)
                yield chunk
        except OSError as error:
            self.read_error = error
            raise
        if remaining > 0:
            message = f"the file no longer has its {self._size} bytes; do not change it during the upload"
            raise PicoError(message, code="payload_mismatch", is_write=True)

    def sha256(self) -> str:
        digest = hashlib.sha256()
        for chunk in self:
            digest.update(chunk)
        return digest.hexdigest()


@contextlib.contextmanager
def _opened(source: PayloadSource) -> Iterator[IO[bytes]]:
    """The hash is needed before the upload, so a source that can be read only once is first copied to a temporary file."""
    if isinstance(source, Binary):
        yield io.BytesIO(source)
    elif isinstance(source, os.PathLike):
        with open(source, "rb") as file, _opened(file) as seekable:
            yield seekable
    elif not hasattr(source, "read") or not isinstance(source.read(0), bytes):
        remedy = "pass bytes, a pathlib.Path, or a file that is opened with 'rb'"
        raise TypeError(f"the payload is of type {type(source).__name__}; {remedy}")
    elif hasattr(source, "seekable") and source.seekable():
        yield source
    else:
        with tempfile.TemporaryFile() as copy:
            shutil.copyfileobj(source, copy)
            copy.seek(0)
            yield copy


def _with_file_name(
    headers: list[tuple[str, str | bytes | None]], source: PayloadSource, file_name: str | None
) -> list[tuple[str, str | bytes | None]]:
    if file_name is None:
        path = source if isinstance(source, os.PathLike) else getattr(source, "name", None)
        is_named = isinstance(path, str | os.PathLike) and FILE_NAME_HEADER not in dict(headers)
        file_name = os.fsencode(os.path.basename(path or "")).decode("utf-8", "replace") if is_named else ""
        file_name = file_name.removesuffix(DECOMPRESSED_SUFFIXES.get(type(source).__name__, ""))
    elif not isinstance(file_name, str) or len(file_name.encode()) > FILE_NAME_BYTES_MAX:
        raise ValueError(f"file_name is {file_name!r}; pass a str of at most {FILE_NAME_BYTES_MAX} bytes, or an empty one for no name")
    return [*headers, (FILE_NAME_HEADER, file_name)] if file_name else headers


def _put(transport: Transport, upload: Document, body: _FileBody) -> None:
    url: str = upload["url"]
    headers = {**upload["headers"], "content-length": str(len(body))}
    try:
        if "pico-payload" in headers:
            # Only the path is used: the token must go to the client's own URL, and the node does not know the prefix that a proxy adds.
            transport.attempt(Request("PUT", PAYLOADS_PATH + url.rpartition(PAYLOADS_PATH)[2], body, headers))
        else:
            _check_store_response(transport.send_to_store(Request("PUT", "", body, headers), url))
    except PicoError as error:
        if body.read_error is not None:
            raise body.read_error from None
        if error.status != EXISTS_STATUS:
            raise


def _check_store_response(response: Response) -> None:
    if 200 <= response.status < 300:
        return
    fields = dict(re.findall(r"<(Code|Message)>([^<]*)", response.body.decode("utf-8", "replace")))
    store_code = fields.get("Code", f"status {response.status}")
    is_temporary = response.status in TEMPORARY_STATUSES or store_code == "RequestTimeout"
    code = "unavailable" if is_temporary else "request_failed"
    raise PicoError(
        f"the object store rejected the upload: {store_code}, {fields.get('Message', 'no message')}",
        code="payload_mismatch" if store_code in MISMATCH_CODES else code,
        status=response.status,
        is_write=True,
        is_temporary=is_temporary,
    )
