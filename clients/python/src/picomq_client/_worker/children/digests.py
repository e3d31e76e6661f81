"""Recognises the children of a call in a later delivery, whose list may have another order. The digest must equal TypeScript's."""

from __future__ import annotations

import hashlib
from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass

from .names import mistake_in_call

DIGEST_CHARACTERS = 12


@dataclass(frozen=True)
class Pairing:
    #: For each child of this delivery's list, its index in the stored call.
    indexes: Sequence[int]
    #: Whether some children differ from the stored ones, and are paired only by their positions.
    is_assumed: bool


def digest_of(names: Sequence[object], body: bytes) -> str:
    """`names` are the child's key, id and unique name. Its headers and its delay often differ between deliveries."""
    parts = [bytes(name) if isinstance(name, bytes | bytearray | memoryview) else str(name or "").encode() for name in names]
    lengths = "".join(f"{len(part)}:" for part in parts).encode()
    return hashlib.sha256(b"".join([lengths, *parts, body])).hexdigest()[:DIGEST_CHARACTERS]


def pair_children(name: str, stored: Sequence[str], current: Sequence[str]) -> Pairing:
    """Pairs two lists of the same length.

    A child that has changed in place may only contain a fresh time, or be encoded by another client. If others have moved as well, its
    position means nothing, and this raises `PermanentError`.
    """
    indexes = list(range(len(current)))
    differing = [index for index in indexes if stored[index] != current[index]]
    free_indexes: defaultdict[str, deque[int]] = defaultdict(deque)
    for index in differing:
        free_indexes[stored[index]].append(index)
    moved_count = 0
    for position in differing:
        if free := free_indexes[current[position]]:
            indexes[position] = free.popleft()
            moved_count += 1
    is_assumed = moved_count < len(differing)
    if is_assumed and moved_count > 0:
        raise mistake_in_call(name, "has other children than an earlier delivery has sent; compute the list in a step")
    return Pairing(indexes, is_assumed)
