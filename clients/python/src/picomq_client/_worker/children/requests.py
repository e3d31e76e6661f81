"""The requests of a call to its children's queue."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from ..._errors import PicoError
from ..._http.messages import Request
from ..._new_records import split_into_batches
from ..._paths import job_path
from ..._queue.base import QueueBase
from .new_children import NewChildren

SENDS_PER_CHILD_MAX = 3
CONCURRENT_LOOKUPS_MAX = 8
#: After a lost response, a send may return a stand-in for the reference.
STAND_IN_ENDINGS = ("-0-0-0", "-0-0-1")


@dataclass
class SentChildren:
    #: The references of the children before the first that was not sent.
    refs: list[str]
    #: Those of later children, which were sent together with one that failed.
    later_refs: list[str] = field(default_factory=list)
    failure: Exception | None = None


def send_children(children: NewChildren, earlier_refs: Sequence[str], is_wanted: Callable[[], bool]) -> SentChildren:
    """Sends the children that follow `earlier_refs`, one request at a time, until one fails or they are no longer wanted."""
    sent = SentChildren(list(earlier_refs))
    for batch in split_into_batches(children.records[len(earlier_refs) :]):
        if sent.failure is not None or not is_wanted():
            break
        refs_by_index: dict[int, str] = {}
        try:
            _send_batch(children.queue, batch, refs_by_index)
        except Exception as error:
            sent.failure = error
        for position, (index, ref) in enumerate(sorted(refs_by_index.items())):
            (sent.refs if index == position else sent.later_refs).append(ref)
    return sent


def _send_batch(queue: QueueBase, batch: Sequence[bytes], refs_by_index: dict[int, str]) -> None:
    """A child that gets a stand-in is sent again, since a duplicate's reference leads to it."""
    for _ in range(SENDS_PER_CHILD_MAX):
        indexes = [index for index in range(len(batch)) if index not in refs_by_index]
        refs = queue._sender.send(queue.name, [batch[index] for index in indexes])
        refs_by_index.update((index, ref) for index, ref in zip(indexes, refs, strict=True) if not ref.endswith(STAND_IN_ENDINGS))
        if len(refs_by_index) == len(batch):
            return
    raise RuntimeError(f"a child was sent to {queue.name} {SENDS_PER_CHILD_MAX} times, but its reference never arrived")


def find_redriven(queue: QueueBase, refs: Sequence[str], is_wanted: Callable[[], bool]) -> list[str]:
    """Returns those of these dead children that are open again or have succeeded. The list is incomplete if it is no longer wanted."""
    with ThreadPoolExecutor(CONCURRENT_LOOKUPS_MAX, "picomq-client") as pool:
        findings = pool.map(lambda ref: is_wanted() and _is_redriven(queue, ref), refs)
        return [ref for ref, is_redriven in zip(refs, findings, strict=True) if is_redriven]


def _is_redriven(queue: QueueBase, ref: str) -> bool:
    """Reads the child's output, as the server does, so that the two agree."""
    request = Request("GET", f"{job_path(queue.name, ref)}/output?waitMs=0")
    try:
        end = queue._transport.call(request, lambda response: response.document("next")).get("end")
    except PicoError as error:
        # The queue has been deleted, or no longer knows the job.
        if error.code in ("not_found", "bad_request") and not error.is_temporary:
            return False
        raise
    return end is None or end["type"] == "result"
