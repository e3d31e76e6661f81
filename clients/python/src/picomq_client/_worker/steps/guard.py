"""Lets the hook of a framework refuse a step whose effect would not last."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext

from ..._errors import PermanentError


class StepRefused(PermanentError):
    """Raised by a guard. It halts the delivery, so the job becomes a dead letter even if the handler catches it."""


class StepGuard:
    """Is entered around a step's function, in the caller's thread or task. This base class allows every step.

    A stored step does not run, and so is not guarded. Neither is a step within another step.
    """

    def around_step(self, name: str) -> AbstractContextManager[None]:
        return nullcontext()

    def around_async_step(self, name: str) -> AbstractAsyncContextManager[None]:
        return nullcontext()


NO_GUARD = StepGuard()
