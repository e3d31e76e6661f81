"""The state that all of a queue's methods share."""

from __future__ import annotations

from .._http.transport import Transport
from .._new_jobs import Inject
from .._paths import queue_path
from .._sender import Sender


class QueueBase:
    def __init__(self, transport: Transport, sender: Sender, name: str, inject: Inject | None = None) -> None:
        self.name = name
        self._transport = transport
        self._sender = sender
        self._inject = inject
        self._path = queue_path(name)
