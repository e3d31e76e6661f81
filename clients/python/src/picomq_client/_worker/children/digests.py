"""Recognises the children of a call in a later delivery, whose list may have another order. The digest must equal TypeScript's."""

from __future__ import annotations

import hashlib
from collections import defaultdict, deque
from collections.abc import Sequence

from ..._errors import PermanentError
from ..._new_jobs import NewJob
from .names import mistake_in_call

DIGEST_CHARACTERS = 12


def digest_of(job: NewJob, body: bytes) -> str:
    """A child with an id of its own is recognised by that alone. Headers and delays often differ between deliveries, and never count."""
    if job.id is not None:
        return _hash([None, job.id, None], b"")
    return _hash([job.key, None, job.unique], body)


def _hash(names: Sequence[object], body: bytes) -> str:
    parts = [bytes(name) if isinstance(name, bytes | bytearray | memoryview) else str(name or "").encode() for name in names]
    lengths = "".join(f"{len(part)}:" for part in parts).encode()
    return hashlib.sha256(b"".join([lengths, *parts, body])).hexdigest()[:DIGEST_CHARACTERS]


def pair_children(name: str, stored: Sequence[str], current: Sequence[str]) -> list[int]:
    """Returns the index in `stored` of each child in `current`. Equal children keep their order, as in their default ids.

    Raises `PermanentError` if a child has no match, because nothing tells a fresh time in its value from other work.
    """
    free_indexes: defaultdict[str, deque[int]] = defaultdict(deque)
    for index, digest in enumerate(stored):
        free_indexes[digest].append(index)
    indexes = []
    for position, digest in enumerate(current):
        if not free_indexes[digest]:
            problem = f"has a child at index {position} that is not in the list which an earlier delivery began to send"
            raise changed_list(name, f"{problem}; compute the list in a step, or give each child a stable id that is unique in its queue")
        indexes.append(free_indexes[digest].popleft())
    return indexes


def changed_list(name: str, problem: str) -> PermanentError:
    """Correcting the handler helps only new jobs, because this one keeps its stored list."""
    recovery = "Before you redrive this job, restore its earlier list, or rename the call, which sends all children again"
    return mistake_in_call(name, f"{problem}. {recovery}")
