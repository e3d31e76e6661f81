"""An event loop on a thread of its own, which only its owner can end."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading

from .loops import schedule_unless_closed
from .watched_pool import WatchedPool


class LoopUnavailable(RuntimeError):
    """gevent's threads are greenlets on one real thread, where asyncio allows only one running loop."""


class BackgroundLoop:
    """It starts when it is first needed."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._closing: asyncio.Future[None] | None = None
        self._is_closed = False

    def get(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._is_closed:
                raise RuntimeError("the event loop is closed")
            if self._closing is None:
                self._closing = _start()
            return self._closing.get_loop()

    def close(self) -> None:
        """Cancels the tasks that handlers have left behind, and ends the thread."""
        with self._lock:
            self._is_closed = True
            if self._closing is not None:
                schedule_unless_closed(self._closing.get_loop(), self._closing.cancel)


def _start() -> asyncio.Future[None]:
    """Returns a future of the new loop, which runs until that is done."""
    closing: asyncio.Future[None] = asyncio.new_event_loop().create_future()
    has_started: queue.SimpleQueue[bool] = queue.SimpleQueue()
    threading.Thread(target=_serve, args=(closing, has_started), name="picomq-loop", daemon=True).start()
    if not has_started.get():
        raise LoopUnavailable(
            "cannot start an event loop, because another is running and gevent allows only one; "
            "serve all queues with one client.work({...}), or await work_async on the running loop"
        )
    return closing


def _is_any_loop_running() -> bool:
    try:
        return asyncio.get_running_loop().is_running()
    except RuntimeError:
        return False


def _serve(closing: asyncio.Future[None], has_started: queue.SimpleQueue[bool]) -> None:
    with contextlib.closing(closing.get_loop()) as loop:
        if _is_any_loop_running():
            has_started.put(False)
            return
        loop.set_default_executor(WatchedPool(thread_name_prefix="asyncio"))
        has_started.put(True)
        asyncio.set_event_loop(loop)
        _run_until_done(closing)
        _run_until_done(loop.create_task(_clean_up()))


def _run_until_done(future: asyncio.Future[None]) -> None:
    loop = future.get_loop()
    future.add_done_callback(lambda _: loop.stop())
    while not future.done():
        # asyncio lets these escape from the loop if a task raises them. The task keeps its exception, so the code that awaits it gets that.
        with contextlib.suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()


async def _clean_up() -> None:
    loop = asyncio.get_running_loop()
    tasks = [task for task in asyncio.all_tasks() if task is not asyncio.current_task()]
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)
    await loop.shutdown_asyncgens()
    # If the program is already exiting, the thread for this cannot start.
    with contextlib.suppress(RuntimeError):
        await loop.shutdown_default_executor()
