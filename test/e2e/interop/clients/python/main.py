"""Runs one command with the official Python client and its default settings. ../driver.ts describes the input and output."""

import base64
import json
import sys
from typing import Any

from durable_streams import DurableStream, SeqConflictError, StreamExistsError, StreamNotFoundError, stream


def emit(**message: Any) -> None:
    print(json.dumps(message), flush=True)


def emit_bytes(data: bytes) -> None:
    emit(bytes=base64.b64encode(data).decode())


def run(command: dict[str, Any]) -> None:
    name, url, content_type = command["name"], command["url"], command["contentType"]
    is_json = content_type == "application/json"
    if name == "create":
        DurableStream.create(url, content_type=content_type).close()
    elif name == "append":
        is_binary = not is_json and not content_type.startswith("text/")
        with DurableStream.connect(url) as handle:
            for item in command["items"]:
                handle.append(base64.b64decode(item) if is_binary else item, seq=command.get("seq"))
    elif name == "head":
        metadata = DurableStream.head_static(url)
        emit(contentType=metadata.content_type, offset=metadata.offset)
    elif name == "read":
        with stream(url, offset=command.get("offset"), live=False) as response:
            if is_json:
                emit(values=response.read_json())
            else:
                emit_bytes(response.read_bytes())
    elif name == "follow":
        follow(url, command.get("offset", "-1"), command["live"], is_json)
    elif name == "delete":
        DurableStream.delete_static(url)
    else:
        raise ValueError(f"unknown command {name!r}")


def follow(url: str, offset: str, live: Any, is_json: bool) -> None:
    # This client does not reconnect when the server ends an event stream, so its user resumes from the last offset.
    while True:
        with stream(url, offset=offset, live=live) as response:
            if is_json:
                for batch in response.iter_json_batches():
                    emit(values=batch)
            elif live == "sse":
                for text in response.iter_text():
                    emit_bytes(text.encode())
            else:
                for chunk in response:
                    emit_bytes(chunk)
            offset = response.offset


def error_name(error: Exception) -> str:
    if isinstance(error, StreamNotFoundError):
        return "not found"
    if isinstance(error, (StreamExistsError, SeqConflictError)):
        return "conflict"
    return "other"


try:
    run(json.load(sys.stdin.buffer))
except Exception as error:
    emit(error=error_name(error), detail=repr(error))
    sys.exit(1)
