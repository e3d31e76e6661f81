"""One use of `Job.next`, and the mistakes in it. Each is a `PermanentError`, as those in `../checks.py` are."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from types import FrameType

from ...._errors import PermanentError
from ...._next_names import NEXT_SUFFIX
from .. import checks
from ..calls import Call, OpenCalls

#: These packages call a function on behalf of code that may stop waiting for its result.
BACKGROUND_PACKAGES = ("asyncio", "concurrent", "threading")


class NextCall(Call):
    """A wait whose signal is the body of the next job of the same key."""

    is_lone = True

    def __init__(self, name: str, loop: asyncio.AbstractEventLoop | None, *, key: object, is_ordered: bool) -> None:
        super().__init__("wait", name + NEXT_SUFFIX if isinstance(name, str) else name, loop)
        self.given_name = name
        #: The earliest time at which it may ask for its timeout, by the server's clock.
        self.may_time_out_at = 0.0
        #: False if an earlier delivery has stored its end. An offer is then meant for a later call.
        self.has_waited = False
        #: Whether its caller must check a body before the job is taken.
        self.checks_bodies = False
        self._has_key = bool(key)
        self._is_ordered = is_ordered

    def __str__(self) -> str:
        return f"next({self.given_name!r})"

    def check_name(self, used_names: Collection[str]) -> None:
        if not checks.is_name(self.given_name) or not checks.is_name(self.name):
            remedy = f"pass a str of 1 to {checks.NAME_CHARACTERS_MAX - len(NEXT_SUFFIX)} characters, and then the timeout"
            raise PermanentError(f"the name of a next is {self.given_name!r}; {remedy}")
        if self.name in used_names:
            raise PermanentError(f"{self} is used twice; in a loop, add the number of the turn to the name")

    def check_caller(self, frame: FrameType) -> None:
        """Takes the frame of `next` or `next_async`. If a task or a thread runs nothing else, its result may reach no handler.

        That is how a race with a timer looks. A function of the handler that calls `next` in the background does get the message.
        """
        is_whole_task = isinstance(self.caller, asyncio.Task) and getattr(self.caller.get_coro(), "cr_frame", None) is frame
        module = "" if frame.f_back is None else frame.f_back.f_globals.get("__name__", "")
        if is_whole_task or module.partition(".")[0] in BACKGROUND_PACKAGES:
            raise self.not_alone("runs in a task or a thread of its own, or in asyncio.wait_for")

    def mistake_in_queue(self, queue: str) -> PermanentError | None:
        if self._is_ordered:
            return None
        purpose = f"{self} takes the next job of this job's key"
        if not self._has_key:
            return PermanentError(f"{purpose}, but it has none; send each job with a key, to an ordered queue")
        return PermanentError(f"{purpose}, but the queue {queue} is not ordered; create the queue with ordered=True")

    def not_alone(self, problem: str) -> PermanentError:
        remedy = "await next at once and alone, and use its own timeout instead of a race"
        return PermanentError(f"{self} {problem}, so it could take a message that nothing reads; {remedy}")


def check_alone(call: Call, open_calls: OpenCalls, seen: int) -> None:
    """Takes a new call, and `Order.seen`. Nothing may start while a `next` is open, or together with one.

    A sleep, wait or call from before the handler's last result may still be open, as the loser of a race is. Then only the handler's own
    task or thread may call `next`, because any other may be in a race with that call.
    """
    if isinstance(open_calls.lone_call, NextCall):
        raise open_calls.lone_call.not_alone(f"is still open at the start of {call.name!r}")
    if not isinstance(call, NextCall):
        return
    if call.ancestors:
        raise checks.wait_in_step(call.name, call.ancestors[-1].name)
    if (rival := next((other for other in open_calls.every() if other.type == "step" or other.seen == seen), None)) is not None:
        raise call.not_alone(f"starts while {rival.name!r} is open")
    if not call.is_from_handler and (earlier := open_calls.every()):
        raise call.not_alone(f"starts outside the handler's own task or thread while {earlier[0].name!r} is open")
