"""One call of a handler, inside the hook `around`.

A plain function always runs on its slot's thread, and a coroutine in a task. The hook is entered like this:

| handler        | context manager | is entered                                                                             |
| -------------- | --------------- | -------------------------------------------------------------------------------------- |
| `async def`    | either          | in the handler's task                                                                  |
| plain function | plain           | on the thread. If the function returns a coroutine, that inherits the thread's context |
| plain function | only async      | in a task, whose context the function gets. That task awaits what the function returns |
| plain function | both            | on the thread. If the function returns a coroutine, it is left, and opened in the task |

Invariants:
- If the hook cannot be entered, the handler does not run, since it may depend on what the hook sets up.
- The handler's error counts, whatever the hook swallows or raises.
- The handler's result counts only once the hook has been left without an error, since the hook may commit the handler's work.
- The hook is left only after the handler's steps have ended, since they too may depend on it.
- A task is cancelled at most once, and not while it leaves the hook. The handler then fails, even if it catches that.

An `Ending` is passed on with `partial`, and never in a closure. A cleared frame keeps its closure, so the error would be in a cycle.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import threading
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from types import TracebackType
from typing import Any

from .._concurrency.loops import Ending, LoopCall, call_on_loop, schedule_unless_closed
from .._concurrency.stacks import traceback_of_coroutine, traceback_of_thread
from .._lazy_text import resolve_texts
from .callbacks import HOOK_REMEDY, is_async
from .job import Job
from .options import ContextManager, Handler, Hook
from .outcomes import only_error_of
from .steps import task_cancels
from .steps.handler_task import awaiting_handler

#: Gets a function that gives the handler's result. It blocks until the steps have ended, and gives the job's result.
Conclude = Callable[[Callable[[], object]], object]


class UnusableHook(TypeError):
    """No job can run with this hook, which is not the job's fault."""


class Invocation:
    def __init__(
        self,
        handler: Handler,
        around: Hook | None,
        get_loop: Callable[[], asyncio.AbstractEventLoop],
    ) -> None:
        self.has_task_started = False
        #: Whether the handler has run to its end although it was overruled.
        self.has_returned_late = False
        #: It is None until the call has a task.
        self.loop: asyncio.AbstractEventLoop | None = None
        self._handler = handler
        self._around = around
        self._get_loop = get_loop
        #: It is kept only inside the hook, because it refers to this object's owner, and collecting such cycles slows every job.
        self._conclude: Conclude | None = None
        #: How the handler has ended, until the hook has been left.
        self._ending: Ending[object] | None = None
        #: The task, while it may be cancelled. Only the loop's thread uses it.
        self._task: asyncio.Task[Any] | None = None
        self._is_task_cancelled = False
        self._thread_id = 0
        self._stores_result = False
        #: What the handler has returned for the task to await.
        self._awaitable: object = None
        self._overruling: BaseException | None = None

    def run(self, job: Job, conclude: Conclude, on_hook_error: Callable[[BaseException], None]) -> object:
        """Returns the handler's result, or raises its error or the hook's. If both have failed, `on_hook_error` gets the hook's error."""
        self._thread_id = threading.get_ident()
        self._stores_result = job._output is not None
        if self._around is None:
            return conclude(lambda: self._result_of(self._call_function(job)))
        self._conclude = conclude
        hook_ending = Ending.of(lambda: self._call_in_hook(job))
        self._conclude = None
        if (error := hook_ending.error) is not None:
            if self._ending is None:
                self._raise_if_overruled()
                return conclude(hook_ending.unwrap)
            if self._ending.error is None:
                self._ending.error = error
            elif only_error_of(error) is not only_error_of(self._ending.error):
                on_hook_error(error)
        ending = self._ending
        self._ending = None
        assert ending is not None
        return ending.unwrap()

    def ending_inside_hook(self) -> Ending[object] | None:
        """Returns how the handler has ended, if only the hook is still running."""
        return self._ending

    def has_failed(self) -> bool:
        """Whether `run` is certain to raise, although it has not ended yet. Any thread may call it."""
        ending = self._ending
        return self._is_task_cancelled or (ending is not None and ending.error is not None)

    def current_traceback(self) -> TracebackType | None:
        """Returns where the handler is, if it is running. Any thread may call it."""
        return traceback_of_coroutine(self._awaitable) or traceback_of_thread(self._thread_id, Invocation._call_function.__code__)

    def overrule(self, reason: BaseException) -> None:
        """The handler does not start anymore. If its task is cancelled, the hook sees `reason` in place of its result or error."""
        self._overruling = reason

    def cancel(self, reason: BaseException, on_cancel: Callable[[BaseException], None]) -> None:
        """If a coroutine is running, this calls `on_cancel`, and cancels and overrules the coroutine."""

        def cancel_task() -> None:
            if self._task is not None and not self._is_task_cancelled:
                self.overrule(reason)
                self._is_task_cancelled = True
                on_cancel(reason)
                self._task.cancel(str(reason))

        if self.loop is not None and not self._is_task_cancelled:
            schedule_unless_closed(self.loop, cancel_task)

    def _raise_if_overruled(self) -> None:
        if self._overruling is not None:
            raise self._overruling

    def _use_loop(self) -> asyncio.AbstractEventLoop:
        self.loop = self._get_loop()
        return self.loop

    def _call_function(self, job: Job) -> object:
        self._raise_if_overruled()
        returned = self._handler(job)
        self._note_return(returned)
        return returned

    def _note_return(self, returned: object) -> None:
        if inspect.isawaitable(returned):
            self._awaitable = returned
        else:
            self.has_returned_late = self._overruling is not None and not self._is_task_cancelled

    def _result_of(self, returned: object) -> object:
        if inspect.isawaitable(returned):
            return call_on_loop(self._use_loop(), lambda: self._await(returned))
        return self._checked_result(returned)

    def _result_of_call(self, call: Ending[object]) -> object:
        return self._result_of(call.unwrap())

    async def _await(self, returned: object) -> object:
        self.has_task_started = True
        self._task = asyncio.current_task()
        try:
            with task_cancels.watching_handler(self._task):
                while inspect.isawaitable(returned):
                    self._raise_if_overruled()
                    returned = await awaiting_handler(returned)
                    self._note_return(returned)
            return self._checked_result(returned)
        finally:
            self._task = None
            # Python would warn of a coroutine that was overruled before its start.
            if inspect.iscoroutine(returned):
                returned.close()
            if self._is_task_cancelled:
                self._raise_if_overruled()

    def _call_in_hook(self, job: Job) -> None:
        if is_async(self._handler):
            self._run_task_in_hook(job, lambda: self._call_function(job))
            return

        manager = self._open_hook(job)
        if isinstance(manager, AbstractContextManager):
            with manager:
                call = Ending.of(lambda: self._call_function(job))
                # Only the call shows that a decorator or a lambda stands for an `async def`, which needs the hook's async half.
                needs_async_half = self._awaitable is not None and isinstance(manager, AbstractAsyncContextManager)
                if not needs_async_half:
                    self._end(Ending.of(functools.partial(self._result_of_call, call)))
            if needs_async_half:
                self._run_task_in_hook(job, call.unwrap)
            return

        loop_call = LoopCall(self._use_loop())

        async def call_on_thread() -> object:
            # A cancel would leave the hook while the function still runs.
            self._task = None
            return await self._await(await loop_call.on_waiting_thread(functools.partial(self._call_function, job)))

        loop_call.run(lambda: self._await_in_hook(loop_call, lambda: manager, call_on_thread))

    def _run_task_in_hook(self, job: Job, get_awaitable: Callable[[], object]) -> None:
        loop_call = LoopCall(self._use_loop())
        open_hook = functools.partial(self._open_hook, job)
        loop_call.run(lambda: self._await_in_hook(loop_call, open_hook, lambda: self._await(get_awaitable())))

    async def _await_in_hook(
        self, loop_call: LoopCall, open_hook: Callable[[], ContextManager], start: Callable[[], Awaitable[object]]
    ) -> None:
        async def run_to_end() -> None:
            ending = await Ending.of_awaited(start)
            await loop_call.on_waiting_thread(functools.partial(self._end, ending))

        self.has_task_started = True
        self._raise_if_overruled()
        self._task = asyncio.current_task()
        manager = open_hook()
        if isinstance(manager, AbstractAsyncContextManager):
            async with manager:
                await run_to_end()
        else:
            with manager:
                await run_to_end()

    def _open_hook(self, job: Job) -> ContextManager:
        assert self._around is not None
        manager: object = self._around(job)
        if isinstance(manager, AbstractContextManager | AbstractAsyncContextManager):
            return manager
        if inspect.iscoroutine(manager):
            manager.close()
        raise UnusableHook(f"around has returned {manager!r}; {HOOK_REMEDY}, such as contextlib.nullcontext()")

    def _end(self, handler_ending: Ending[object]) -> None:
        """Call it on the slot's thread. It raises the error that decides the outcome, so that the hook sees it."""
        assert self._conclude is not None
        ending = Ending.of(functools.partial(self._conclude, handler_ending.unwrap))
        if self._is_task_cancelled:
            ending.error = self._overruling
        self._ending = ending
        ending.unwrap()

    def _checked_result(self, result: object) -> object:
        """Call it in the handler's context, which has the language for lazy strings."""
        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise TypeError("the handler has returned a generator, which nothing runs; iterate over it in the handler")
        try:
            return resolve_texts(result) if self._stores_result else result
        except Exception:
            # An invalid result does not fail the job. It is reported when it is encoded.
            return result
