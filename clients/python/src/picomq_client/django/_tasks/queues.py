"""The queues of one backend. Whichever process needs a queue first creates it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

from ..._client import Client
from ..._errors import PicoError
from ..._http.messages import JSON_HEADERS, Request
from ..._json import encode_json
from ..._log import log
from ..._new_jobs import NewJob
from ..._paths import job_path, queue_path
from ..._queue.queue import Queue
from .options import BackendOptions

OUTAGE_PAUSE_SECONDS = 0.5
#: The `retryTag` of a job that is still in the delay that it was sent with.
FIRST_DELAY_TAG = "delayed-0"
CHANGES_PER_REQUEST = 100

_by_alias: dict[str, TaskQueues] = {}


def shared_queues(alias: str, options: BackendOptions) -> TaskQueues:
    """Django creates a backend for each thread, and under ASGI for each request. They share one client, until a test changes `TASKS`."""
    queues = _by_alias.get(alias)
    if queues is None or vars(queues.options) != vars(options):
        queues = TaskQueues(options)
        _by_alias[alias] = queues
    return queues


class TaskQueues:
    def __init__(self, options: BackendOptions) -> None:
        self.options = options
        self.client = Client(**options.client)
        #: It keeps the usual timeout, because a receive that is given up costs its jobs an attempt.
        self.worker_client = Client(**options.worker_client)
        self._names_by_ref_prefix: dict[str, str] = {}
        #: The queues to which the token may not apply the settings.
        self._unconfigured_names: set[str] = set()
        self._may_end_delays_by_name: dict[str, bool] = {}

    def send(self, name: str, job: NewJob) -> str:
        """It tries the send first, so that a sender's token needs no right to create a queue that exists."""
        queue: Queue = self.client.queue(name)
        try:
            return queue.send(job)
        except PicoError as error:
            if error.outcome_unknown:
                raise
            if error.code == "not_found":
                queue.ensure(**self.options.queue_settings)
            elif error.code == "bad_request" and job.priority:
                queue.ensure(fair=True)
            else:
                raise
        return queue.send(job)

    def end_first_delays(self, name: str, refs: list[str]) -> Iterator[str]:
        """Yields each reference once the server has handled it.

        It has no effect on a job that has been delivered, so it neither shortens a backoff nor redrives a dead letter.
        """
        # With one key, the server takes them in turn. A waiting worker could otherwise get a later task first.
        return self._change_jobs(f"{queue_path(name)}/retries", refs, {"tag": FIRST_DELAY_TAG, "key": "commit"})

    def cancel_in_first_delays(self, name: str, refs: list[str]) -> Iterator[str]:
        """Like `end_first_delays`, and with the same rights, but it cancels the jobs."""
        return self._change_jobs(f"{queue_path(name)}/cancels", refs, {"tag": FIRST_DELAY_TAG, "state": "delayed"})

    def _change_jobs(self, path: str, refs: list[str], members: dict[str, str]) -> Iterator[str]:
        while refs:
            batch = refs[:CHANGES_PER_REQUEST]
            request = Request("POST", path, encode_json({"requests": [{"ref": ref, **members} for ref in batch]}), JSON_HEADERS)
            responses = self.client._transport.call(request, lambda response: response.document("responses"))["responses"]
            # The request fails unless the server has handled at least one.
            left = [ref for ref, response in zip(batch, responses, strict=True) if response["status"] == "alone"]
            yield from (ref for ref in batch if ref not in left)
            refs = left + refs[CHANGES_PER_REQUEST:]

    def may_end_delays(self, name: str) -> bool:
        """Returns whether the token permits `end_first_delays`, and warns once if not. It counts as permitted until the server says no."""
        if name not in self._may_end_delays_by_name:
            self._probe_permission(name)
        return self._may_end_delays_by_name.get(name, True)

    def _probe_permission(self, name: str) -> None:
        """The server checks the token before the reference, which here belongs to no job."""
        try:
            self.client._transport.attempt(Request("POST", f"{job_path(name, '0-0-0-0')}/retry?tag={FIRST_DELAY_TAG}"))
        except PicoError as error:
            if error.code in ("bad_request", "not_found"):
                self._may_end_delays_by_name[name] = True
            elif error.code == "permission_denied":
                self._may_end_delays_by_name[name] = False
                text = "queue %s: the token may not retry jobs, so a task does not wait for its transaction; issue one with --op read"
                log.warning(text, name)

    def prepare_for_worker(self, name: str, waits_in_outage: Callable[[], bool]) -> None:
        """Creates the queue, or applies the project's settings to it."""
        while True:
            try:
                return self._ensure_if_permitted(self.worker_client.queue(name))
            except PicoError as error:
                if not error.is_temporary or not waits_in_outage():
                    raise
            time.sleep(OUTAGE_PAUSE_SECONDS)

    def retries_error(self, name: str, attempt: int) -> bool:
        """Django's own backends never repeat a task that has raised, so a project has to ask for that with `attempts_max`."""
        attempts_max: float | None = self.options.queue_settings.get("attempts_max")
        if attempts_max is None:
            return False
        # A queue that has the setting enforces it itself.
        return name not in self._unconfigured_names or attempt < attempts_max

    def queue_of(self, ref: str) -> Queue | None:
        """A reference starts with a prefix that identifies its queue. Returns None if that is not one of the backend's."""
        prefix = ref.partition("-")[0]
        if prefix not in self._names_by_ref_prefix:
            known = set(self._names_by_ref_prefix.values())
            for name in self.options.queue_names or self.client.list_queues():
                if name not in known and self._learn_ref_prefix(name) == prefix:
                    break
        found = self._names_by_ref_prefix.get(prefix)
        return None if found is None else self.client.queue(found)

    def _ensure_if_permitted(self, queue: Queue) -> None:
        try:
            queue.ensure(**self.options.queue_settings)
        except PicoError as error:
            if error.code != "permission_denied":
                raise
            self._unconfigured_names.add(queue.name)
            log.warning(
                "queue %s: the token may not apply the settings %s; apply them in your deploy", queue.name, self.options.queue_settings
            )

    def _learn_ref_prefix(self, name: str) -> str | None:
        try:
            status = self.client._transport.call(Request("GET", queue_path(name)), lambda response: response.document("refPrefix"))
        except PicoError as error:
            # A token may cover only some of the backend's queues.
            if error.code not in ("not_found", "permission_denied"):
                raise
            return None
        prefix: str = status["refPrefix"]
        self._names_by_ref_prefix[prefix] = name
        return prefix
