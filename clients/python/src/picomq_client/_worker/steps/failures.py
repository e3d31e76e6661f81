"""The stored failures that one delivery has given to its handler, and what the handler has done with them."""

from __future__ import annotations

import asyncio
import functools
from collections import deque
from dataclasses import dataclass

from ..._concurrency.frames import with_linked_errors
from ..._concurrency.loops import call_on_loop
from ..._errors import StepError
from ..outcomes import members_of
from .calls import Call, Result
from .task_cancels import let_cancels_arrive

RAISED_ERRORS_MAX = 10


@dataclass(frozen=True)
class GivenFailure:
    error: StepError
    call: Call
    #: Whether the handler had returned by then, and left the step to the worker.
    is_after_return: bool


class Failures:
    """The caller holds the delivery's lock."""

    def __init__(self) -> None:
        self.given: list[GivenFailure] = []
        #: What the functions of steps have last raised, with the names of those steps. Their tracebacks have the handler's frames.
        self._raised: deque[tuple[str, BaseException]] = deque(maxlen=RAISED_ERRORS_MAX)

    def note_raised(self, name: str, error: BaseException) -> None:
        self._raised.append((name, error))

    def last_raised_by(self, name: str) -> BaseException | None:
        return next((error for raiser, error in reversed(self._raised) if raiser == name), None)

    def own_errors(self) -> list[BaseException]:
        """Leaves out the halts, and the failures that functions have only passed on."""
        return [error for _, error in self._raised if isinstance(error, Exception) and not isinstance(error, StepError)]

    def note_given(self, error: StepError, call: Call, *, is_after_return: bool) -> None:
        error._raised = self.last_raised_by(error._origin)
        self.given.append(GivenFailure(error, call, is_after_return))

    def behind(self, error: BaseException) -> GivenFailure | None:
        """Returns the first failure that this error is, contains, or was raised because of."""
        linked_ids = {id(linked) for linked in with_linked_errors([error])}
        # The error of a nested step also leads to the failures within that step.
        linked = [failure for failure in self.given if id(failure.error) in linked_ids]
        return next((failure for failure in linked if failure.error is error), linked[0] if linked else None)

    def passed_on_by(self, error: BaseException) -> list[GivenFailure]:
        """Returns the failures that a function passes on by raising this, oldest first. It is a `StepError`, or a group of them."""
        ids = {id(member) for member in members_of(error) or [error]}
        passed = [failure for failure in self.given if id(failure.error) in ids]
        return passed if {id(failure.error) for failure in passed} == ids else []

    def take_errors(self) -> list[BaseException]:
        errors = [*(failure.error for failure in self.given), *(error for _, error in self._raised)]
        for failure in self.given:
            # The delivery may still refer to the call, and only the garbage collector frees a delivery.
            failure.call.result = Result(None)
        self.given.clear()
        self._raised.clear()
        return errors


def find_unawaited(given: list[GivenFailure]) -> StepError | None:
    """Returns a failure that has ended a branch for which the handler has not waited. Call it after its return, and without the lock."""
    for failure in given:
        call = failure.call
        if call.ancestors or call.is_from_handler or call.may_have_lost_race() or call.options.is_stopped():
            continue
        if call.loop is None:
            is_unawaited = failure.is_after_return
        else:
            is_unawaited = call.loop.is_running() and call_on_loop(call.loop, functools.partial(_is_never_retrieved, failure)) is True
        if is_unawaited:
            return failure.error
    return None


async def _is_never_retrieved(failure: GivenFailure) -> bool:
    await let_cancels_arrive()
    task = failure.call.caller
    # This is the flag behind asyncio's own "Task exception was never retrieved". It has no public name.
    return isinstance(task, asyncio.Task) and getattr(task, "_log_traceback", False) and task.exception() is failure.error
