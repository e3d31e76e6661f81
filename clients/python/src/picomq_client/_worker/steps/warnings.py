"""What the worker says about a handler that may not do what its author expects."""

from __future__ import annotations

import functools
import sys
import time

from ..leases import Lease
from .calls import Call, current_caller

NAMES_SHOWN_MAX = 5
#: After its job has gone to sleep, a handler has this long to notice before it counts as still working.
NOTICE_SECONDS = 0.1
#: It has this long for its `finally` blocks.
CLEANUP_SECONDS = 0.5
#: A plain function in `step_async` gets a warning if it blocks the event loop for this long.
BLOCKING_SECONDS = 1.0

#: The queues and functions that have had that warning. Every job would otherwise repeat it.
_blocking_functions: set[tuple[str, object]] = set()


class Warnings:
    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        #: The waits for which the job has gone to sleep, until the handler shows that it was still working.
        self._sleeping_for: list[Call] = []
        self._slept_at = 0.0
        self._had_branches = False
        self._had_concurrent_calls = False
        self._has_warned_of_skip = False
        self._has_returned = False
        self._has_warned_of_fallback = False
        #: The steps whose functions have returned in this delivery.
        self._finished_names: set[str] = set()
        #: For each skipped call that may have been a fallback, its step.
        self._steps_by_skipped_fallback: dict[str, str] = {}

    def held_back_retry(self, name: str) -> None:
        problem = f"does not retry its step {name!r} for now, because that seems to have lost a race"
        self._warn(f"{problem}; cancel its task if it has, or else pass a stop event to job.with_options")

    def late_retry(self, name: str, seconds: float) -> None:
        problem = f"retries its step {name!r} only after {seconds:g} s without a call, because that seems to have lost a race"
        self._warn(f"{problem}; cancel its task if it has, or else pass a stop event to job.with_options")

    def dropped_step(self, name: str, error: BaseException | None) -> None:
        text = f"job {self._lease.ref} has returned without waiting for its step {name!r}, which has failed and is not retried"
        self._lease.warn(f"{text}; wait for each step, or cancel its task", cause=error)

    def unopened_failures(self, error: BaseException) -> None:
        self._warn(f"keeps its failed steps, so rerun it instead of redriving it: {error}")

    def blocked_loop(self, name: str, function: object, seconds: float) -> None:
        key = (self._lease.queue, _identity_of(function))
        if key in _blocking_functions:
            return
        _blocking_functions.add(key)
        problem = f"has blocked the event loop for {seconds:.1f} s in its step {name!r}, and with it all other async handlers"
        self._warn(f"{problem}; run the function on a thread, as in job.step_async(name, asyncio.to_thread, function)")

    def late_call(self, name: str) -> None:
        remedy = "unless the code has changed, put the slow work before that call into a step, or raise the worker's sleep_after"
        self._warn(f"reached {name!r} only after it had got later results, so a race may have another winner now; {remedy}")

    def declined_message(self, call: Call, ref: str, error: Exception) -> None:
        problem = f"{call} in job {self._lease.ref} does not take job {ref}: {type(error).__name__}: {error}"
        consequence = "it runs by itself once this job has ended, and the later messages of its key wait until then"
        self._lease.warn(f"{problem}; {consequence}, unless you cancel it", cause=error)

    def old_node(self, call: Call) -> None:
        self._warn(f"cannot start {call}, because the queue's node is too old for it; upgrade all nodes, and the job goes on")

    def unawaited_call(self, name: str) -> None:
        remedy = "await each call, or use send in a step"
        self._warn(f"has returned before its call {name!r}, so the children are cancelled or not sent; {remedy}")

    def note_concurrent_calls(self) -> None:
        self._had_concurrent_calls = True

    def skipped_calls(self, names: list[str]) -> None:
        """Without concurrent calls there is no race, and a skip costs only time."""
        if not names or not self._had_concurrent_calls or self._has_warned_of_skip:
            return
        self._has_warned_of_skip = True
        risk = "if its code has changed within a race, that may have another winner now; to prevent that, store the winner in a step"
        self._warn(f"goes on without {_list_of(names)}, which an earlier delivery had called by this point; {risk}")

    def note_possible_fallback(self, call: Call, running: list[Call]) -> None:
        for step in running:
            if call.type == "step" and step.seen == call.seen:
                step.fallback_name = call.name

    def note_return(self) -> None:
        self._has_returned = True

    def note_value(self, step: Call) -> None:
        """Until the handler returns without a step's value, a timeout looks like two concurrent steps that are both wanted."""
        self._finished_names.add(step.name)
        if self._has_returned and step.fallback_name is not None and step.cancelled_as is None:
            self._ran_with_fallback(step.name, step.fallback_name)

    def skipped_fallback(self, name: str, fallback_name: str) -> None:
        """A step that has only just run may have been renamed. After concurrent calls, `skipped_calls` gives the warning."""
        if name not in self._finished_names and not self._had_concurrent_calls:
            self._steps_by_skipped_fallback[fallback_name] = name

    def note_reached(self, name: str) -> None:
        """A skipped call that comes after all was no fallback. The step was only added above it."""
        self._steps_by_skipped_fallback.pop(name, None)

    def _ran_with_fallback(self, name: str, fallback_name: str) -> None:
        if self._has_warned_of_fallback:
            return
        self._has_warned_of_fallback = True
        remedy = "a timer outside a step does not stop it, so put a timeout inside the step's function"
        self._warn(f"has run both {name!r} and {fallback_name!r}, although its handler has used only one of them; {remedy}")

    def note_sleep(self, waits: list[Call], has_branches: bool) -> None:
        self._had_branches = has_branches
        self._sleeping_for = waits
        self._slept_at = time.monotonic()

    def note_call(self) -> None:
        """Call it at each step, wait and report. After a sleep, one from a branch that has not heard of it shows unfinished work."""
        is_cleanup = sys.exc_info()[1] is not None or any(wait.caller is current_caller() for wait in self._sleeping_for)
        if not is_cleanup and (self._has_slept_for(NOTICE_SECONDS) or not self._had_branches):
            self._interrupted_work()

    def note_handler_end(self) -> None:
        for fallback_name, name in self._steps_by_skipped_fallback.items():
            self._ran_with_fallback(name, fallback_name)
        if self._had_branches and self._has_slept_for(CLEANUP_SECONDS):
            self._interrupted_work()

    def _has_slept_for(self, seconds: float) -> bool:
        return time.monotonic() - self._slept_at >= seconds

    def _interrupted_work(self) -> None:
        if not self._sleeping_for:
            return
        names = _list_of([wait.name for wait in self._sleeping_for])
        self._sleeping_for = []
        remedy = "while a wait is open, even one that has lost a race, put slow work into a step, or raise the worker's sleep_after"
        self._warn(f"went to sleep for {names} while its handler was still working; {remedy}")

    def _warn(self, text: str) -> None:
        self._lease.warn(f"job {self._lease.ref} {text}")


def _identity_of(function: object) -> object:
    """It is the same for the closures, partials and bound methods that each job makes anew."""
    while isinstance(function, functools.partial):
        function = function.func
    return getattr(function, "__code__", None) or getattr(function, "__qualname__", type(function).__qualname__)


def _list_of(names: list[str]) -> str:
    shown = ", ".join(map(repr, names[:NAMES_SHOWN_MAX]))
    return f"{shown} and {len(names) - NAMES_SHOWN_MAX} more" if len(names) > NAMES_SHOWN_MAX else shown


def expired_ids(ref: str, name: str, queue: str, age: float, window: float) -> str:
    problem = f"the children of the call {name!r} of job {ref} may run twice, because a delivery began to send them {age:.0f} s ago"
    return f"{problem}, and the queue {queue!r} remembers ids for {window:g} s; raise its deduplication"


def held_wait(ref: str, name: str, wait_name: str) -> str:
    problem = f"job {ref} waits for the redriven children of {name!r}, although {wait_name!r} has ended"
    return f"{problem}, because that call had ended first; to go on without them, cancel those children"
