"""The JSON form of bytes in a result, a report or a step's value. It is the form that Node gives a `Buffer`, so both clients read it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ._json import Document, encode_json

#: No value of this size can be stored, and converting it would take many times its memory.
BYTES_MAX = 4 * 1024 * 1024


def bytes_to_document(data: bytes) -> Document:
    if len(data) > BYTES_MAX:
        raise TypeError(f"{len(data)} bytes cannot be encoded as JSON; store them elsewhere, and return a reference")
    return {"type": "Buffer", "data": list(data)}


def encode_with_bytes(value: object) -> bytes:
    """Encodes a body or a signal. It may pass on a result or a step's value, so its bytes get the stored form again, as in TypeScript."""
    return encode_json(value, convert_bytes)


def convert_bytes(part: object) -> Document | None:
    return bytes_to_document(bytes(part)) if isinstance(part, bytes | bytearray | memoryview) else None


def restore_bytes(value: object, restore_other: Callable[[Document], object] = lambda _: None) -> Any:
    """Turns the stored bytes in a parsed value back into bytes, in place.

    `restore_other` gets each other dict, and returns what takes its place, or None.
    """
    root = [value]
    holders: list[Any] = [root]
    while holders:
        holder = holders.pop()
        for key, part in holder.items() if type(holder) is dict else enumerate(holder):
            if type(part) is list:
                holders.append(part)
            elif type(part) is dict:
                restored = bytes(part["data"]) if _stands_for_bytes(part) else restore_other(part)
                if restored is None:
                    holders.append(part)
                else:
                    holder[key] = restored
    return root[0]


def _stands_for_bytes(document: Document) -> bool:
    if len(document) != 2 or document.get("type") != "Buffer" or type(document.get("data")) is not list:
        return False
    return all(type(number) is int and 0 <= number <= 255 for number in document["data"])
