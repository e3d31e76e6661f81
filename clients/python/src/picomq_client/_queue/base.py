"""The state that all of a queue's methods share."""

from __future__ import annotations

from .._concurrency.per_process import PerProcess
from .._http.transport import Transport
from .._new_jobs import Inject
from .._paths import queue_path
from .._result_waits import ResultWaits
from .._sender import Sender


class QueueBase:
    def __init__(
        self, transport: Transport, sender: Sender, result_waits: PerProcess[ResultWaits], name: str, inject: Inject | None = None
    ) -> None:
        self.name = name
        self._transport = transport
        self._sender = sender
        self._result_waits = result_waits
        self._inject = inject
        self._path = queue_path(name)
