"""Undoes what a test has done to the queues of its node."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator, Mapping

from .._client import Client
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request
from .._http.transport import Transport
from .._json import encode_json
from .._paths import stream_path
from .._queue.settings import QueueSettings

#: These differ only if a test has deleted the queue and created another, and cannot be changed back.
FIXED_SETTINGS = ("source", "start", "ordered")


def settings_by_queue(client: Client) -> dict[str, QueueSettings]:
    return {name: client.queue(name).describe().settings for name in client.list_queues()}


def restore_settings(client: Client, saved: Mapping[str, QueueSettings]) -> None:
    """A new queue stays as it is, because the test may have imported the module that declares it."""
    for name, current in settings_by_queue(client).items():
        wanted = vars(saved.get(name, current))
        changes = {key: value for key, value in wanted.items() if value != getattr(current, key) and key not in FIXED_SETTINGS}
        if "labels" in changes:
            changes["labels"] = {**dict.fromkeys(current.labels), **changes["labels"]}
        if "attempts_max" in changes and changes["attempts_max"] is None:
            changes["attempts_max"] = math.inf
        if changes:
            client.queue(name).update_settings(**changes)


def empty_queues(client: Client) -> None:
    queues = settings_by_queue(client)
    queue_by_source = {settings.source: name for name, settings in queues.items()}
    for name, settings in queues.items():
        queue = client.queue(name)
        # The schedules go first, or a tick could follow the purge.
        for schedule in list(queue.schedules()):
            queue.unschedule(schedule.name)
        letters_queue = queue_by_source.get(settings.dead_letters)
        with _unprotected(client, settings.source, name), _unprotected(client, settings.dead_letters, letters_queue):
            queue.purge()
            queue.purge(dead=True)


@contextlib.contextmanager
def _unprotected(client: Client, stream: str, queue: str | None) -> Iterator[None]:
    """`queue` reads the stream. The protection returns through it, because protecting the stream itself would end the queue's trimming."""
    transport = client._transport
    path = f"/_streams{stream_path(stream)}"
    if not _is_protected(transport, path):
        yield
        return
    _set_protection(transport, path, protected=False)
    try:
        yield
    finally:
        if queue is None:
            _set_protection(transport, path, protected=True)
        else:
            client.queue(queue).update_settings(protected=True)


def _is_protected(transport: Transport, path: str) -> bool:
    try:
        return transport.call(Request("GET", path), lambda response: response.document().get("protected") is True)
    except PicoError as error:
        if error.code != "not_found":
            raise
        # A stream of dead letters is created for its first letter.
        return False


def _set_protection(transport: Transport, path: str, *, protected: bool) -> None:
    transport.call(Request("PATCH", path, encode_json({"protected": protected}), JSON_HEADERS), lambda _: None)
