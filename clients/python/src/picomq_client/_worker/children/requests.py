"""The requests of a call to its children's queue."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from ..._errors import PicoError
from ..._http.messages import Request
from ..._new_records import split_into_batches
from ..._paths import job_path, queue_path
from ..._queue.base import QueueBase
from ..outcomes import ERROR_CHARACTERS_MAX

SENDS_PER_CHILD_MAX = 3
CONCURRENT_LOOKUPS_MAX = 8
#: After a lost response, a send may return a stand-in for the reference.
STAND_IN_ENDINGS = ("-0-0-0", "-0-0-1")
#: The error of a `dead` event that was stored without its error, as 0.10.0 did for `hide_errors`.
HIDDEN_ERROR = "the job has failed"


@dataclass
class SentChildren:
    refs_by_index: dict[int, str]
    failure: Exception | None = None


def send_children(
    queue: QueueBase, records: Sequence[bytes], earlier_refs: Mapping[int, str], is_wanted: Callable[[], bool]
) -> SentChildren:
    """Sends the children that are not in `earlier_refs`, one request at a time, until one fails or they are no longer wanted."""
    sent = SentChildren(dict(earlier_refs))
    unsent = [index for index in range(len(records)) if index not in sent.refs_by_index]
    for batch in split_into_batches([records[index] for index in unsent]):
        if sent.failure is not None or not is_wanted():
            break
        try:
            _send_batch(queue, records, unsent[: len(batch)], sent.refs_by_index)
        except Exception as error:
            sent.failure = error
        del unsent[: len(batch)]
    return sent


def _send_batch(queue: QueueBase, records: Sequence[bytes], indexes: Sequence[int], refs_by_index: dict[int, str]) -> None:
    """A child that gets a stand-in is sent again, since a duplicate's reference leads to it."""
    for _ in range(SENDS_PER_CHILD_MAX):
        refs = queue._sender.send(queue.name, [records[index] for index in indexes])
        refs_by_index.update((index, ref) for index, ref in zip(indexes, refs, strict=True) if not ref.endswith(STAND_IN_ENDINGS))
        indexes = [index for index in indexes if index not in refs_by_index]
        if not indexes:
            return
    raise RuntimeError(f"a child was sent to {queue.name} {SENDS_PER_CHILD_MAX} times, but its reference never arrived")


def find_id_window(queue: QueueBase) -> float | None:
    """Returns for how many seconds the queue remembers ids, or None if it does not say. It is only for a warning, and so not retried."""
    try:
        status = queue._transport.attempt(Request("GET", queue_path(queue.name))).document("deduplicationKeptMs")
    except PicoError:
        return None
    return float(status["deduplicationKeptMs"]) / 1000


def find_redriven(queue: QueueBase, errors_by_ref: Mapping[str, str], is_wanted: Callable[[], bool]) -> list[str]:
    """Returns the dead children that are open again, may have succeeded, or have died of another error than their parent has stored.

    The list is incomplete if it is no longer wanted.
    """
    with ThreadPoolExecutor(CONCURRENT_LOOKUPS_MAX, "picomq-client") as pool:
        findings = pool.map(lambda ref: is_wanted() and _is_redriven(queue, ref, errors_by_ref[ref]), errors_by_ref)
        return [ref for ref, is_redriven in zip(errors_by_ref, findings, strict=True) if is_redriven]


def _is_redriven(queue: QueueBase, ref: str, stored_error: str) -> bool:
    """Reads the child's output, as the server does, so that the two agree."""
    request = Request("GET", f"{job_path(queue.name, ref)}/output?waitMs=0")
    try:
        end = queue._transport.call(request, lambda response: response.document("next")).get("end")
    except PicoError as error:
        # The queue has been deleted, or no longer knows the job.
        if error.code in ("not_found", "bad_request") and not error.is_temporary:
            return False
        raise
    if end is None or end["type"] == "result":
        return True
    if end["type"] == "dead":
        # A hidden error only means that the dead letter is gone.
        return end["error"] != HIDDEN_ERROR and _as_stored(end["error"]) != stored_error
    # A child that has succeeded has no outcome if an SQS task has moved it, or if it has no result and the history has forgotten it.
    # The parent must not report only the old death then, or somebody would have the work done again.
    return end["type"] == "removed" and end.get("outcome") in (None, "succeeded")


def _as_stored(error: str) -> str:
    """Cuts an error in UTF-16, as the server does for a parent. Otherwise each delivery could store a record for the same death."""
    return error.encode("utf-16-le", "surrogatepass")[: 2 * ERROR_CHARACTERS_MAX].decode("utf-16-le", "replace")
