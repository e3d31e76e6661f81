"""Turns the arguments of a call into the records of its children."""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from dataclasses import dataclass, replace

from ..._new_jobs import NewJob, job_body, job_headers, with_options
from ..._new_records import checked_items, encode_record
from ..._queue.base import QueueBase
from .names import check_call_name, default_child_id, mistake_in_call

CHILDREN_MAX = 10_000


@dataclass(frozen=True)
class Parent:
    url: str
    queue: str
    first_ref: str
    id: str | bytes | None
    #: Its key, if its queue is ordered.
    ordered_key: str | bytes | None


@dataclass(frozen=True)
class NewChildren:
    queue: QueueBase
    count: int
    #: Empty if the call is stored already.
    records: list[bytes]
    parent_ref: str


def encode_children(parent: Parent, name: str, queue: object, values: Iterable[object], options: NewJob, *, is_stored: bool) -> NewChildren:
    """Raises `PermanentError` if any child is invalid, so that none is sent."""
    check_call_name(name)
    if not isinstance(queue, QueueBase):
        raise mistake_in_call(name, f"has a value of type {type(queue).__name__} in place of a queue; pass client.queue(name)")
    # The worker's server looks for the children by their queue's name. It would report them as lost, and could not cancel them.
    if queue._transport.url != parent.url:
        problem = f"has a queue at {queue._transport.url}, but its job is at {parent.url}"
        remedy = "get both queues from one client, even if both URLs lead to the same server or cluster, and then redrive the job"
        raise mistake_in_call(name, f"{problem}; {remedy}")
    listed = _checked_list(name, values)
    if is_stored:
        return NewChildren(queue, len(listed), [], parent.first_ref)
    records = []
    for index, value in enumerate(listed):
        try:
            records.append(_encode_child(parent, queue, with_options(value, options), default_child_id(parent.first_ref, name, index)))
        except (TypeError, ValueError) as error:
            raise mistake_in_call(name, f"cannot send its child {index}: {error}") from None
    return NewChildren(queue, len(listed), records, parent.first_ref)


def _checked_list(name: str, values: Iterable[object]) -> list[object]:
    if isinstance(values, set | frozenset):
        raise mistake_in_call(name, "has its children in a set, whose order differs between processes; pass sorted(values)")
    try:
        items = iter(checked_items("call_each", values))
    except TypeError as error:
        raise mistake_in_call(name, f"cannot start: {error}") from None
    listed = list(itertools.islice(items, CHILDREN_MAX + 1))
    if len(listed) > CHILDREN_MAX:
        raise mistake_in_call(name, f"has too many children, and the limit is {CHILDREN_MAX}; split them among several calls")
    return listed


def _encode_child(parent: Parent, queue: QueueBase, job: NewJob, default_id: str) -> bytes:
    if job.output is False:
        raise ValueError("a child always has output; leave that option out")
    job = replace(job, id=default_id if job.id is None else job.id, output=True)
    if queue.name == parent.queue:
        if job.key is not None and _bytes_of(job.key) == _bytes_of(parent.ordered_key):
            raise ValueError("it has its parent's key in an ordered queue, so each would wait for the other; use another key or queue")
        if job.id == parent.id:
            raise ValueError("it has its parent's id, so the parent would wait for itself; use another id, or leave it out")
    return encode_record(job_body(job), job.key, [*job_headers(job, queue._inject), ("pico-parent", parent.first_ref)])


def _bytes_of(key: str | bytes | None) -> bytes | None:
    return key.encode() if isinstance(key, str) else key
