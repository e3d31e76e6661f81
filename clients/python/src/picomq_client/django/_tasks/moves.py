"""Keeps a task's result reachable after a redrive has moved its job. The queue knows the new reference only until the job has ended.

So each attempt of a moved job appends its reference to a stream that is named after the first one, and expires like an output.
"""

from __future__ import annotations

from ..._errors import PicoError
from ..._log import log
from ..._paths import REF
from ..._worker.job import Job
from .queues import TaskQueues

#: The server's default.
OUTPUT_TTL_SECONDS = 86_400


def store_move(queues: TaskQueues, job: Job) -> None:
    stream = queues.worker_client.stream(_stream_name(queues, job.queue, job.first_ref))
    try:
        stream.create(ttl=queues.options.queue_settings.get("output_ttl") or OUTPUT_TTL_SECONDS)
        stream.append(job.ref)
    except PicoError as error:
        text = "queue %s: a redrive has moved task %s, which cannot be recorded (%s); after its end, get its result with the id %s"
        log.warning(text, job.queue, job.first_ref, error, job.ref)


def find_move(queues: TaskQueues, queue: str, first_ref: str) -> str | None:
    """Returns the latest reference under which the job has run, or None if it was not moved."""
    try:
        refs = [record.text for record in queues.client.stream(_stream_name(queues, queue, first_ref)).read()]
    except PicoError as error:
        if error.code not in ("not_found", "permission_denied"):
            raise
        return None
    return refs[-1] if refs and REF.fullmatch(refs[-1]) else None


def _stream_name(queues: TaskQueues, queue: str, first_ref: str) -> str:
    """It has the prefix of the outputs, which the token of a waiting sender may read."""
    source = queues.options.queue_settings.get("source") or queue
    return f"{source}/output/moved/{first_ref}"
