"""Runs a worker for a blocking or an awaitable call of `work`."""

from __future__ import annotations

import asyncio
import contextlib
import sys

from .._concurrency.loops import in_thread, schedule_unless_closed
from .._http.transport import Transport
from .._log import log
from .options import WorkSettings
from .signals import stopping_on_signals
from .worker import Worker


def run_worker(transport: Transport, settings: WorkSettings) -> None:
    worker = Worker(transport, settings, loop=None)
    with stopping_on_signals(worker.request_stop, settings.handle_signals):
        worker.run()


async def run_worker_async(transport: Transport, settings: WorkSettings) -> None:
    loop = asyncio.get_running_loop()
    worker = Worker(transport, settings, loop)
    has_ended = asyncio.Event()

    def run() -> None:
        try:
            worker.run()
        except Exception as error:
            # A worker usually runs as a background task, which nothing awaits until the program shuts down.
            log.error("queue %s: the worker has stopped: %s", ", ".join(settings.handlers), error)
            raise
        finally:
            schedule_unless_closed(loop, has_ended.set)

    with stopping_on_signals(worker.request_stop, settings.handle_signals):
        try:
            await in_thread(run)
        except asyncio.CancelledError:
            worker.request_stop()
            with _shielded_from_anyio():
                await has_ended.wait()
            raise


def _shielded_from_anyio() -> contextlib.AbstractContextManager[object]:
    """AnyIO repeats a cancel at every `await`, which would count as the second cancel that ends the wait for the handlers."""
    anyio = sys.modules.get("anyio")
    return contextlib.nullcontext() if anyio is None else anyio.CancelScope(shield=True)
