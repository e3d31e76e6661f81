"""One call of a handler, inside the hook `around`.

A plain function always runs on its slot's thread, and a coroutine in a task. The hook is entered once:

| handler        | context manager | is entered                                                                             |
| -------------- | --------------- | -------------------------------------------------------------------------------------- |
| `async def`    | either          | in the handler's task                                                                  |
| plain function | plain           | on the thread. If the function returns a coroutine, that inherits the thread's context |
| plain function | only async      | in a task, whose context the function gets. That task awaits what the function returns |

Invariants:
- If the hook cannot be entered, the handler does not run, since it may depend on what the hook sets up.
- Once the handler has run, its result or error counts, whatever the hook swallows or raises.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager

from .._concurrency.loops import Ending, LoopCall, call_on_loop
from .callbacks import HOOK_REMEDY, is_async
from .job import Job
from .options import ContextManager, Handler, Hook
from .outcomes import only_error_of


class UnusableHook(TypeError):
    """No job can run with this hook, which is not the job's fault."""


class Invocation:
    def __init__(self, handler: Handler, around: Hook | None, get_loop: Callable[[], asyncio.AbstractEventLoop]) -> None:
        self._handler = handler
        self._around = around
        self._get_loop = get_loop
        #: How the handler has ended inside the hook.
        self._ending: Ending[object] | None = None

    def run(self, job: Job, on_hook_error: Callable[[BaseException], None]) -> object:
        """Returns the handler's result, or raises its error. `on_hook_error` gets what the hook raises after that."""
        if self._around is None:
            return self._call(job)
        try:
            self._call_in_hook(job)
        except BaseException as error:
            if self._ending is None:
                raise
            if self._ending.error is None or only_error_of(error) is not only_error_of(self._ending.error):
                on_hook_error(error)
        assert self._ending is not None
        return self._ending.unwrap()

    def _call(self, job: Job) -> object:
        returned = self._handler(job)
        if inspect.isawaitable(returned):
            return call_on_loop(self._get_loop(), lambda: self._await(returned))
        return _checked_result(returned)

    async def _await(self, returned: object) -> object:
        while inspect.isawaitable(returned):
            returned = await returned
        return _checked_result(returned)

    def _call_in_hook(self, job: Job) -> None:
        if is_async(self._handler):
            call_on_loop(self._get_loop(), lambda: self._await_in_hook(self._open_hook(job), lambda: self._await(self._handler(job))))
            return

        manager = self._open_hook(job)
        if isinstance(manager, AbstractContextManager):
            with manager:
                self._end(Ending.of(lambda: self._call(job)))
            return

        loop_call = LoopCall(self._get_loop())

        async def call_on_thread() -> object:
            return await self._await(await loop_call.on_waiting_thread(functools.partial(self._handler, job)))

        loop_call.run(lambda: self._await_in_hook(manager, call_on_thread))

    async def _await_in_hook(self, manager: ContextManager, start: Callable[[], Awaitable[object]]) -> None:
        if isinstance(manager, AbstractAsyncContextManager):
            async with manager:
                self._end(await Ending.of_awaited(start))
        else:
            with manager:
                self._end(await Ending.of_awaited(start))

    def _open_hook(self, job: Job) -> ContextManager:
        assert self._around is not None
        manager: object = self._around(job)
        if isinstance(manager, AbstractContextManager | AbstractAsyncContextManager):
            return manager
        if inspect.iscoroutine(manager):
            manager.close()
        raise UnusableHook(f"around has returned {manager!r}; {HOOK_REMEDY}, such as contextlib.nullcontext()")

    def _end(self, ending: Ending[object]) -> None:
        """Raises the handler's error, so that the hook sees it."""
        self._ending = ending
        ending.unwrap()


def _checked_result(result: object) -> object:
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler has returned a generator, which nothing runs; iterate over it in the handler")
    return result
