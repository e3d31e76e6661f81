"""Lets the hook of a framework refuse a step whose effect would not last."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext

from ..._errors import PermanentError


class StepRefused(PermanentError):
    """Raised by a guard. It halts the delivery, and the job becomes a dead letter."""


class StepGuard:
    """Its methods are called in the caller's thread or task. This base class allows everything."""

    def around_step(self, name: str) -> AbstractContextManager[None]:
        """Is entered around a step's function, unless that is within another step."""
        return nullcontext()

    def around_async_step(self, name: str) -> AbstractAsyncContextManager[None]:
        return nullcontext()

    def check_inner_replay(self, name: str) -> None:
        """Is called if a step within another gets its stored value, which means that the outer step has not finished earlier."""

    async def check_inner_replay_async(self, name: str) -> None:
        """Like `check_inner_replay`, for a task."""

    def note_call(self, name: str) -> None:
        """Is called before each call of children."""

    async def note_call_async(self, name: str) -> None:
        """Like `note_call`, for a task."""


NO_GUARD = StepGuard()
