"""Turns the arguments of a call into the records of its children."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from ..._http.urls import have_common_url
from ..._new_jobs import NewJob, job_body, job_headers, with_options
from ..._new_records import checked_items, encode_record, header_list
from ..._queue.base import QueueBase
from .digests import ChildIdentities, digest_of_content, digest_of_id
from .names import check_call_name, default_child_ids, mistake_in_call

CHILDREN_MAX = 10_000


@dataclass(frozen=True)
class Parent:
    url: str
    queue: str
    first_ref: str
    id: str | bytes | None
    #: Its key, if its queue is ordered.
    ordered_key: str | bytes | None
    priority: int


@dataclass(frozen=True)
class NewChild:
    body: bytes
    key: str | bytes | None
    headers: list[tuple[str, str | bytes | None]]
    has_own_id: bool
    #: Whether the handler has given it a priority. One that is inherited does not count.
    needs_fair: bool

    def to_record(self, default_id: str) -> bytes:
        return encode_record(self.body, self.key, self.headers if self.has_own_id else [*self.headers, ("pico-message-id", default_id)])


@dataclass(frozen=True)
class NewChildren(ChildIdentities):
    queue: QueueBase
    count: int
    #: Empty if the call is stored already.
    unsent: list[NewChild]
    parent_ref: str
    #: Each child with its body.
    listed: list[tuple[NewJob, bytes]]

    def as_sent_by(self, sender: str) -> ChildIdentities:
        """Returns the children as the job `sender` would have made them.

        A rerun gives a job another first reference, which is often part of its children's ids or values. The calls that the rerun has kept
        must still recognise those children.
        """

        def restore(part: Any) -> Any:
            if isinstance(part, bytes):
                return part.replace(self.parent_ref.encode(), sender.encode())
            return part.replace(self.parent_ref, sender) if isinstance(part, str) else part

        digests = []
        content_digests = []
        for job, body in self.listed:
            content_digests.append(digest_of_content(replace(job, key=restore(job.key), unique=restore(job.unique)), restore(body)))
            digests.append(content_digests[-1] if job.id is None else digest_of_id(restore(job.id)))
        return ChildIdentities(self.is_list, self.ids_by_index, digests, content_digests)

    def to_records(self, name: str, stored_indexes: Sequence[int], stored_digests: Sequence[str]) -> list[bytes]:
        """Returns the records in the order, and with the default ids, that the stored digests give them."""
        by_index = dict(zip(stored_indexes, self.unsent, strict=True))
        default_ids = default_child_ids(self.parent_ref, name, stored_digests)
        return [by_index[index].to_record(default_id) for index, default_id in enumerate(default_ids)]


def encode_children(
    parent: Parent, name: str, queue: object, values: Iterable[object], options: NewJob, *, is_list: bool, is_stored: bool
) -> NewChildren:
    """Raises `PermanentError` if any child is invalid, so that none is sent."""
    check_call_name(name)
    if not isinstance(queue, QueueBase):
        raise mistake_in_call(name, f"has a value of type {type(queue).__name__} in place of a queue; pass client.queue(name)")
    # The worker's server looks for the children by their queue's name. It would report them as lost, and could not cancel them.
    if not have_common_url(queue._transport.url, parent.url):
        problem = f"has a queue at {queue._transport.url}, but its job is at {parent.url}"
        remedy = "get both queues from one client, even if both URLs lead to the same server or cluster, and then redrive the job"
        raise mistake_in_call(name, f"{problem}; {remedy}")
    listed = _checked_list(name, values, options)
    unsent = []
    ids_by_index = {}
    digests = []
    content_digests = []
    for index, (job, body) in enumerate(listed):
        try:
            content_digests.append(digest_of_content(job, body))
            if job.id is not None:
                ids_by_index[index] = str(job.id)
                digests.append(digest_of_id(job.id))
            elif is_list:
                digests.append(content_digests[index])
            if not is_stored:
                unsent.append(_checked_child(parent, queue, job, body))
        except (TypeError, ValueError) as error:
            raise mistake_in_call(name, f"cannot send its child {index}: {error}") from None
    return NewChildren(is_list, ids_by_index, digests, content_digests, queue, len(listed), unsent, parent.first_ref, listed)


def _checked_list(name: str, values: Iterable[object], options: NewJob) -> list[tuple[NewJob, bytes]]:
    """Returns each child with its body. A generator may reuse its objects, so each is read before the next is made."""
    if isinstance(values, set | frozenset):
        raise mistake_in_call(name, "has its children in a set, whose order differs between processes; pass sorted(values)")
    try:
        items = iter(checked_items("call_each", values))
    except TypeError as error:
        raise mistake_in_call(name, f"cannot start: {error}") from None
    listed = []
    for index, value in enumerate(itertools.islice(items, CHILDREN_MAX + 1)):
        try:
            job = with_options(value, options)
            if job.headers is not None:
                job = replace(job, headers=dict(header_list(job.headers)))
            listed.append((job, job_body(job)))
        except (TypeError, ValueError) as error:
            raise mistake_in_call(name, f"cannot send its child {index}: {error}") from None
    if len(listed) > CHILDREN_MAX:
        raise mistake_in_call(name, f"has too many children, and the limit is {CHILDREN_MAX}; split them among several calls")
    return listed


def _checked_child(parent: Parent, queue: QueueBase, job: NewJob, body: bytes) -> NewChild:
    if job.output is False:
        raise ValueError("a child always has output; leave that option out")
    needs_fair = bool(job.priority)
    job = replace(job, output=True, priority=parent.priority if job.priority is None else job.priority)
    if queue.name == parent.queue:
        if job.key is not None and _bytes_of(job.key) == _bytes_of(parent.ordered_key):
            raise ValueError("it has its parent's key in an ordered queue, so each would wait for the other; use another key or queue")
        if job.id is not None and job.id == parent.id:
            raise ValueError("it has its parent's id, so the parent would wait for itself; use another id, or leave it out")
    headers = [*job_headers(job, queue._inject), ("pico-parent", parent.first_ref)]
    child = NewChild(body, job.key, headers, has_own_id=job.id is not None, needs_fair=needs_fair)
    # This raises for an invalid key or header.
    child.to_record(default_id="")
    return child


def _bytes_of(key: str | bytes | None) -> bytes | None:
    return key.encode() if isinstance(key, str) else key
