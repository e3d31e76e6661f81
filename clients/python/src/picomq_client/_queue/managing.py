"""The methods that create a queue, change its settings and describe it."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from .._concurrency.loops import awaitable
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request, Response
from .._json import Document, encode_json
from .base import QueueBase
from .settings import QueueSettingsInput, encode_settings, in_python_terms
from .status import QueueStatus, read_status

if sys.version_info >= (3, 11):
    from typing import Unpack
elif TYPE_CHECKING:
    # Type checkers know this module even if it is not installed.
    from typing_extensions import Unpack


class ManagingMethods(QueueBase):
    def create(self, **settings: Unpack[QueueSettingsInput]) -> bool:
        """Creates the queue, and returns whether it is new. Every process can call it at its start.

        If the queue exists, the settings that are given must match, or it raises `PicoError` with the code `conflict`. A setting
        that is None counts as not given.

        Args:
            attempts_max: A job becomes a dead letter after this many failed attempts, 10 by default. `math.inf` is no limit.
            backoff: The wait before the first retry, 1 s by default. It doubles with each attempt.
            backoff_max: The longest wait before a retry, 5 minutes by default.
            lease: How long the jobs of a worker that has died wait, 30 s by default.
            delay: Delays each job that has no delay of its own.
            deduplication: How long the `id` of a job stays taken after its send if the job succeeds, 5 minutes by default.
            ordered: Runs the jobs of each key in order, one at a time.
            fair: Delivers the job with the highest `priority` first, and among equals one of the key with the fewest running jobs.
            concurrency_max: The most jobs that all workers run at a time.
            key_concurrency_max: The most jobs of one key that they run at a time.
            rate_max: The most deliveries in any `rate_period`.
            rate_period: 1 s by default.
            key_rate_max: The most deliveries of one key in any `key_rate_period`.
            key_rate_period: 1 s by default.
            history_max: For how many jobs of each outcome the queue remembers how they ended, 1,000 by default.
            keep_finished: How long a finished job that had an id, steps or an output can be looked up, a day by default. 0 keeps none.
            output_ttl: The progress and result of a job that has ended expire after this long without use, a day by default.
            hide_errors: Hides errors in the output streams of jobs from those who may not view the queue. True by default.
            source: The stream or topic that holds the jobs, `/{name}` by default.
            start: With `now`, the records that the source already has are skipped.
            trim: Removes finished jobs from the source. It is the default if the queue creates its source, while that has no retention.
            dead_letters: The stream or topic of the dead letters, `{source}/dead` by default.
            finished_jobs: The stream or topic that gets a record of each job that ends, with its body and result.
            paused: Delivers no jobs. They can still be sent, and the running ones finish.
            protected: Rejects `purge` and `delete`. It is a setting of the source, so it covers all queues of that source.
            labels: Texts that are stored with the queue, and have no effect on it.
        """
        return self._create(self._path, encode_settings(settings, none_removes=False))

    def ensure(self, **settings: Unpack[QueueSettingsInput]) -> bool:
        """Creates the queue, or changes the given settings. Returns whether the queue is new.

        It takes the settings of `create`, and keeps those that are not given. So a deploy does not resume a queue that was paused.
        As in `create`, a setting that is None counts as not given. To remove a limit, pass `math.inf`.
        """
        return self._create(f"{self._path}?update=true", encode_settings(settings, none_removes=False))

    def update_settings(self, **settings: Unpack[QueueSettingsInput]) -> QueueStatus:
        """Changes the given settings, which `create` explains, and keeps the others. Returns what `describe` does.

        None removes the limit `concurrency_max`, `key_concurrency_max`, `rate_max` or `key_rate_max`, turns `finished_jobs` off, and
        restores the default of `dead_letters`. Any other setting that is None stays as it is. `labels` changes only the labels that it
        names, and None removes one.

        Raises:
            PicoError: With the code `conflict` for a change of `source`, `start` or `ordered`, which are fixed.
            ValueError: `attempts_max` is None. For endless retries, pass `math.inf`.
        """
        response = self._send_settings("PATCH", self._path, encode_settings(settings, none_removes=True))
        if "fair" in settings:
            self._sender.forget_source(self.name)
        return self._read_status(response)

    def describe(self) -> QueueStatus:
        """Returns the number of jobs in each state, and the settings."""
        return self._transport.call(Request("GET", self._path), self._read_status)

    create_async = awaitable(create)
    ensure_async = awaitable(ensure)
    update_settings_async = awaitable(update_settings)
    describe_async = awaitable(describe)

    def _create(self, path: str, settings: Document) -> bool:
        self._sender.forget_source(self.name)
        response = self._send_settings("PUT", path, settings)
        self._note_source(response)
        return response.status == 201

    def _read_status(self, response: Response) -> QueueStatus:
        self._note_source(response)
        return read_status(response)

    def _note_source(self, response: Response) -> None:
        self._sender.note_source(self.name, response.document("source")["source"])

    def _send_settings(self, method: str, path: str, settings: Document) -> Response:
        try:
            return self._transport.call(Request(method, path, encode_json(settings), JSON_HEADERS), lambda response: response)
        except PicoError as error:
            if error.code in ("bad_request", "conflict"):
                error.args = (in_python_terms(error.args[0]),)
            raise
