"""Recognises the children of a call in a later delivery, whose list may have another order. The digest must equal TypeScript's."""

from __future__ import annotations

import hashlib
from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass

from ..._errors import PermanentError
from ..._new_jobs import NewJob
from .names import mistake_in_call

DIGEST_CHARACTERS = 12


@dataclass(frozen=True)
class ChildIdentities:
    """What tells the children of a call apart, in the order of this delivery's list."""

    is_list: bool
    #: The ids that the handler has given.
    ids_by_index: dict[int, str]
    #: Empty for a `call` without an id. Its name alone identifies its child, as that of a step identifies its work.
    digests: list[str]
    #: The digests that the children would have without their ids.
    content_digests: list[str]


def digest_of_id(child_id: str) -> str:
    """A child with an id of its own is recognised by that alone."""
    return _hash([None, child_id, None], b"")


def digest_of_content(job: NewJob, body: bytes) -> str:
    """Headers, delays and priorities often differ between deliveries, and never count."""
    return _hash([job.key, None, job.unique], body)


def _hash(names: Sequence[object], body: bytes) -> str:
    parts = [bytes(name) if isinstance(name, bytes | bytearray | memoryview) else str(name or "").encode() for name in names]
    lengths = "".join(f"{len(part)}:" for part in parts).encode()
    return hashlib.sha256(b"".join([lengths, *parts, body])).hexdigest()[:DIGEST_CHARACTERS]


def pair_children(name: str, stored: Sequence[str], children: ChildIdentities, *, are_sent: bool, sender: str | None) -> list[int]:
    """Returns the index in `stored` of each child. Equal children keep their order, as in their default ids.

    Raises `PermanentError` if a child has no match, because nothing tells a fresh time in its value from other work.
    Once all children are sent, one that has since been given an id still matches. Before that, the new id could make it run twice.
    """
    free_indexes: defaultdict[str, deque[int]] = defaultdict(deque)
    for index, digest in enumerate(stored):
        free_indexes[digest].append(index)
    indexes = []
    for position, digest in enumerate(children.digests or children.content_digests):
        free = free_indexes[digest]
        if not free and are_sent:
            free = free_indexes[children.content_digests[position]]
        if not free and not children.is_list:
            prevention = "compute the child's id in a step, and in a loop, name each call after its item"
            raise changed_children(name, "has another child than the one which an earlier delivery began to send", prevention, sender)
        if not free:
            problem = f"has a child at index {position} that is not in the list which an earlier delivery began to send"
            prevention = "compute the list in a step, or give each child a stable id that is unique in its queue"
            raise changed_children(name, problem, prevention, sender)
        indexes.append(free.popleft())
    return indexes


def changed_children(name: str, problem: str, prevention: str, sender: str | None) -> PermanentError:
    """The prevention comes last, because it does not help this job. A step that is added now would store the changed list.

    `sender` is set if a rerun has kept the call, whose children must then not be sent again.
    """
    if sender is not None:
        cause = f"A rerun has kept this call, whose children the job {sender} has sent"
        remedy = "make the handler pass the same children as that job did, and redrive this one"
        return mistake_in_call(name, f"{problem}. {cause}. To go on, {remedy}")
    sentences = [
        problem,
        "This job's children may have run already; pico queue steps --children shows them",
        "To go on, rerun this job from that call, which sends all its children again",
        f"To protect future jobs, {prevention}",
    ]
    return mistake_in_call(name, ". ".join(sentences))
