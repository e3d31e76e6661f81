"""Builds a task's result from the state of its job and from its history."""

from __future__ import annotations

from ..._durations import optional_seconds
from ..._errors import PicoError
from ..._http.messages import Request
from ..._job_handle import JobHandle
from ..._json import Document
from ..._paths import REF
from ..._queue.queue import Queue
from ..._records import read_body
from .calls import InvalidCall, TaskCall
from .declared import find_task, import_task_modules
from .framework import TaskResult, TaskResultDoesNotExist, TaskResultStatus
from .history import INTERRUPTED, History
from .moves import find_move
from .queues import TaskQueues


def read_result(queues: TaskQueues, backend: str, result_id: str) -> TaskResult:
    queue = queues.queue_of(result_id) if isinstance(result_id, str) and REF.fullmatch(result_id) else None
    if queue is None:
        raise _missing(result_id, f"it belongs to no queue that the backend {backend!r} can read")
    job, history = _read_job(queue, result_id)
    status = _conclude(job, history)
    if status is None and (moved_to := find_move(queues, queue.name, result_id)) is not None:
        job, history = _read_job(queue, moved_to)
        status = _conclude(job, history)
    if status is None:
        raise _missing(result_id, "it is unknown or has expired, or its job was removed")
    try:
        call = TaskCall.from_body(read_body(job)) if history.call is None else TaskCall.from_document(history.call)
        if find_task(call.path) is None:
            import_task_modules(queues.options.task_modules)
        task = call.to_task(backend, queue.name, job.get("priority", history.priority))
    except InvalidCall as error:
        raise _missing(result_id, str(error)) from None
    return history.to_result(task, call, result_id, status)


def _read_job(queue: Queue, ref: str) -> tuple[Document, History]:
    """If the job moves on between the lookup and the history, a new attempt could pass for one that has died. So it looks twice."""
    handle = queue.job(ref)
    try:
        job = _look_up(handle)
        while True:
            if successor := job.get("replacedBy", job.get("movedTo")):
                return _read_job(queue, successor)
            history = History.read(handle)
            if not history.is_running or job["state"] == "leased":
                return job, history
            earlier = job
            job = _look_up(handle)
            if all(job.get(member) == earlier.get(member) for member in ("state", "attempts")):
                return job, history
    except PicoError as error:
        # A job that was sent without output gets `bad_request`.
        if error.code not in ("not_found", "bad_request"):
            raise
        raise _missing(ref, str(error)) from None


def _look_up(handle: JobHandle) -> Document:
    return handle._call(Request("GET", handle._path), "state")


def _conclude(job: Document, history: History) -> TaskResultStatus | None:
    """Adds the failure that only the queue knows of to the history. Returns the status, or None if too little is left of the job."""
    state = job["state"]
    if state == "done" and history.call is None:
        return None
    if history.has_returned:
        return TaskResultStatus.SUCCESSFUL
    if state == "leased":
        return TaskResultStatus.RUNNING if history.attempt_count > 0 else TaskResultStatus.READY
    if state == "done":
        if job.get("outcome") not in ("cancelled", "purged"):
            return None
        history.add_queue_error(f"the job was {job['outcome']}", optional_seconds(job.get("endedAt")))
        return TaskResultStatus.FAILED
    if history.is_running or (state == "dead" and history.attempt_count == 0):
        history.add_queue_error(job.get("error", INTERRUPTED), optional_seconds(job.get("deadAt")))
    return TaskResultStatus.FAILED if state == "dead" else TaskResultStatus.READY


def _missing(result_id: object, reason: str) -> Exception:
    error: Exception = TaskResultDoesNotExist(f"there is no result with the id {result_id!r}: {reason}")
    return error
