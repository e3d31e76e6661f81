"""Runs the steps, sleeps and waits of one delivery of a job. A handler may call them from several threads or tasks.

A wait that is not over is *parked*, so that the handler's other branches can go on. The delivery *halts* once nothing is left but parked
waits, which then raise `Snooze`. It also halts if its lease is lost, if a step cannot be stored, or if the handler goes on after a step has
failed.

Invariants:
- A handler gets only values that are stored, and gets them as parsed JSON even in the run that has made them.
- After a halt, no step starts. Those that are running are still stored.
- The halt is the delivery's outcome, whatever the handler catches or returns.
- No step starts after another has failed, until that one is tried again. A failure is not stored, so a later delivery might not see it,
  and would then ship the order that this one has refunded.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Literal

from ..._concurrency.loops import call_back
from ..._concurrency.scope import Aborted, current_scope
from ..._durations import Seconds
from ..._errors import LeaseLost, PermanentError, PicoError, Snooze
from ..._json import Document, encode_json
from ..._log import log
from ..cancellation import Cancellation
from ..leases import Lease, Leases
from ..routes import Routes
from . import checks
from .log import StepLog

#: A step starts without a request of its own if the server has confirmed the lease this recently, as it has after the previous step.
CONFIRMED_SECONDS = 0.1
#: A branch may do something else between two steps, which cannot be seen from here. So a handler with branches gets this long.
BRANCH_PAUSE_SECONDS = 0.25
PARKED_CHECK_SECONDS = 0.05


@dataclass(eq=False)
class _Call:
    """One call of a step or a wait."""

    name: str
    #: The steps within whose functions this call was made.
    ancestors: tuple[_Call, ...]
    #: The names of the calls within its own function.
    inner_names: list[str] = field(default_factory=list)
    #: A call within its function has been halted. If the function catches that, what it returns is only a part of its value.
    is_cut_short: bool = False
    #: While it is parked, when its wait is over by the server's clock.
    parked_until: float | None = None


_current_call: contextvars.ContextVar[_Call | None] = contextvars.ContextVar("picomq_step", default=None)


class Steps:
    """The `begin_` methods admit a call without blocking, and return the function that carries it out, which must then be called."""

    def __init__(self, routes: Routes, leases: Leases, lease: Lease, cancellation: Cancellation) -> None:
        self._queue = routes.queue
        self._leases = leases
        self._lease = lease
        self._cancellation = cancellation
        self._log = StepLog(routes, leases, lease)
        self._changed = threading.Condition()
        self._calls: set[_Call] = set()
        self._used_names: set[str] = set()
        #: What the functions of steps have raised, by their names.
        self._failures: dict[str, BaseException] = {}
        self._halt: BaseException | None = None
        self._has_branches = False
        self._last_call_at = 0.0
        self._has_handler_ended = False

    def begin_step(
        self, name: str, function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
    ) -> Callable[[], Any]:
        call = self._admit(name)
        return lambda: self._carry_out(call, lambda: self._step(call, function, args, kwargs))

    def begin_wait(self, record_type: Literal["wait", "sleep"], name: str, duration: Seconds | None, default: object) -> Callable[[], Any]:
        call = self._admit(name)
        return lambda: self._carry_out(call, lambda: self._wait(call, record_type, duration, default))

    def finish(self) -> BaseException | None:
        """Call it when the handler has ended. It waits for the steps that still run, and returns the halt that overrules the handler."""
        with self._changed:
            halt = self._halt
            self._has_handler_ended = True
            # A handler that has given up on a step, for example after a timeout of its own, must not keep its job while that hangs.
            has_abandoned = halt is None and not self._failures
            self._changed.wait_for(lambda: not self._calls, self._lease.milliseconds / 1000 if has_abandoned else None)
            # A step that has had its effect and cannot be stored must not run again, whatever else has failed.
            return self._halt if halt is not None or isinstance(self._halt, PermanentError) else None

    def _admit(self, name: str) -> _Call:
        outer = _current_call.get()
        with self._changed:
            call = _Call(name, (*outer.ancestors, outer) if outer in self._calls and outer is not None else ())
            with self._halting_on_error(call):
                self._check_admission(call)
            self._used_names.add(name)
            for ancestor in call.ancestors:
                ancestor.inner_names.append(name)
            self._has_branches = self._has_branches or len(self._calls) > len(call.ancestors)
            self._last_call_at = time.monotonic()
            self._calls.add(call)
            return call

    def _check_admission(self, call: _Call) -> None:
        if self._halt is not None:
            raise self._halt
        if self._has_handler_ended and not call.ancestors:
            raise RuntimeError(f"the handler has ended before the step {call.name!r}; wait for each step in the handler")
        checks.check_name(call.name, self._used_names)
        self._failures.pop(call.name, None)
        if self._failures:
            raise self._explain_failure()
        self._require_lease()

    def _carry_out(self, call: _Call, work: Callable[[], Any]) -> Any:
        try:
            with self._halting_on_error(call):
                try:
                    self._log.refresh()
                    return work()
                except PicoError as error:
                    if self._failures.get(call.name) is error or error.code not in checks.REJECTION_CODES:
                        raise
                    raise checks.mistake(call.name, f"cannot be stored: {error.args[0]}") from None
        finally:
            with self._changed:
                self._calls.remove(call)
                self._last_call_at = time.monotonic()
                self._stop_handler_if_halted()
                self._changed.notify_all()

    @contextlib.contextmanager
    def _halting_on_error(self, call: _Call) -> Iterator[None]:
        """Any error halts the delivery, except that of the step's own function, and the cancel of the task that awaits the call."""
        try:
            yield
        except (Aborted, asyncio.CancelledError):
            raise
        except BaseException as error:
            with self._changed:
                if call not in self._calls or self._failures.get(call.name) is not error:
                    for ancestor in call.ancestors:
                        ancestor.is_cut_short = True
                    self._note_halt(error)
            raise

    def _step(self, call: _Call, function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]) -> Any:
        checks.check_function(call.name, function)
        if self._log.find("value", call.name) is None:
            self._log.refresh(CONFIRMED_SECONDS)
        record = self._log.find("value", call.name)
        if record is None:
            self._require_lease()
            checks.check_capacity(call.name, self._log.count)
            value = self._run_function(call, functools.partial(function, *args, **kwargs))
            record = self._store("step", call.name, value=checks.encode_value(call.name, value))
        return record.get("value")

    def _run_function(self, call: _Call, function: Callable[[], object]) -> object:
        failure: BaseException | None = None
        value = None
        token = _current_call.set(call)
        try:
            value = call_back(function, lambda: checks.mistake(call.name, "has an async function; use await job.step_async"))
        except BaseException as error:
            failure = error
        finally:
            _current_call.reset(token)
        with self._changed:
            for name in call.inner_names:
                self._failures.pop(name, None)
            # A function that has seen the job cancelled may have returned early, and half a value would be replayed in every delivery.
            if call.is_cut_short or (failure is None and self._cancellation.was_seen):
                raise self._reason_to_stop()
            if failure is None:
                return value
            # The handler may try the step again.
            self._used_names.difference_update([call.name, *call.inner_names])
            is_cancel = isinstance(failure, asyncio.CancelledError)
            self._failures[call.name] = RuntimeError(f"the step {call.name!r} was cancelled") if is_cancel else failure
        raise failure

    def _wait(self, call: _Call, record_type: str, duration: Seconds | None, default: object) -> Any:
        milliseconds = checks.wait_milliseconds(call.name, duration)
        if self._log.find("end", call.name) is None:
            start = self._store(record_type, call.name, ms=encode_json(milliseconds))
            self._park(call, (start["atMs"] + start["ms"]) / 1000)
        end = self._log.find("end", call.name) or self._store("elapsed", call.name)
        return end.get("value") if end["type"] == "signal" else default

    def _park(self, call: _Call, until: float) -> None:
        """Returns once the wait is over, and raises if the delivery halts first."""
        scope = current_scope()
        with self._changed:
            call.parked_until = until
            try:
                while not self._is_over(call):
                    if scope is not None:
                        scope.raise_if_cancelled()
                    self._halt_if_blocked()
                    if self._halt is not None:
                        raise self._halt
                    self._changed.wait(PARKED_CHECK_SECONDS)
            finally:
                call.parked_until = None

    def _is_over(self, call: _Call) -> bool:
        return self._log.find("end", call.name) is not None or (call.parked_until or 0) <= self._log.server_time()

    def _halt_if_blocked(self) -> None:
        """Puts the job to sleep if nothing is left that could go on."""
        if self._halt is not None or (self._has_branches and time.monotonic() - self._last_call_at < BRANCH_PAUSE_SECONDS):
            return
        parked = [call for call in self._calls if call.parked_until is not None and not self._is_over(call)]
        blocked = {*parked, *(ancestor for call in parked for ancestor in call.ancestors)}
        if blocked != self._calls:
            return
        if self._has_handler_ended:
            self._note_halt(RuntimeError("the handler has ended before this wait; await each wait"))
        elif self._failures:
            self._note_halt(self._explain_failure())
        else:
            self._note_halt(Snooze(min(call.parked_until or 0 for call in parked) - self._log.server_time()))

    def _store(self, record_type: str, name: str, **members: bytes) -> Document:
        """Returns the record that counts. A value is stored even after the lease is lost, but the handler does not get it then."""
        record = self._log.store(record_type, name, **members)
        self._require_lease()
        if record is None:
            raise self._reason_to_stop()
        return record

    def _require_lease(self) -> None:
        self._leases.check(self._lease)
        if self._lease.loss is not None:
            raise self._reason_to_stop()

    def _reason_to_stop(self) -> BaseException:
        if self._halt is None or self._lease.loss is not None:
            return LeaseLost(f"job {self._lease.ref} was cancelled, or its lease has run out")
        return self._halt

    def _explain_failure(self) -> BaseException:
        """Call it if the handler goes on after a step has failed. Returns that step's error."""
        name, failure = next(iter(self._failures.items()))
        remedy = "to go on after a failure, catch the error inside the step's function, and return a value"
        log.warning(
            "queue %s: job %s cannot go on in this attempt after its step %r has failed; %s", self._queue, self._lease.ref, name, remedy
        )
        return failure

    def _note_halt(self, reason: BaseException) -> None:
        """The first reason counts, except that any other comes before a snooze."""
        if self._halt is None or (isinstance(self._halt, Snooze) and not isinstance(reason, Snooze)):
            self._halt = reason
        self._stop_handler_if_halted()
        self._changed.notify_all()

    def _stop_handler_if_halted(self) -> None:
        """Code that catches every error stops only for `job.cancelled`. The steps that can still be stored end first."""
        if self._halt is not None and not self._has_handler_ended and all(call.is_cut_short for call in self._calls):
            self._lease.stop_handler.set()
