"""Runs the steps, sleeps and waits of one delivery of a job. A handler may call them from several threads or tasks.

A wait or a step's backoff that is not over is *parked*, so that the handler's other branches can go on. The delivery *halts*, and the job
goes to sleep, once nothing is left but parked calls and the handler has been quiet for a moment. It also halts if its lease is lost, if a
step cannot be stored, or if the handler makes a mistake. During the pause before a sleep, a job listens for signals and its children.

One lock guards the state, and is never held during a request or a step's function. This file has the events. Each ends with
`Scheduler.advance`, which has the rules.

Invariants:
- A handler gets only values and failures that are stored, in the order of their records, and parsed even in the run that has made them.
- A step's function runs only if the job has room for its value.
- After a halt, no step starts. Those that are running are still stored.
- The halt is the delivery's outcome, whatever the handler catches or returns.
- No step starts after another was cancelled, until that one is tried again. A cancel is not stored, so a later delivery might not see it,
  and would then ship the order that this one has refunded. That holds from the moment of the cancel, unless the step has lost a race.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from ..._errors import Halted, PermanentError, PicoError, Snooze, StepError
from ..._json import encode_json
from ..outcomes import is_final, members_of, only_error_of
from . import checks, phases, retries, task_cancels
from .attempts import StepAttempt
from .calls import Call, ChildCall, Offer, current_caller
from .failure_reports import FailureReports
from .failures import find_unawaited
from .messages import offers
from .messages.next_call import NextCall, check_alone
from .scheduler import Scheduler
from .state import DeliveryDeps, DeliveryState


class Delivery:
    def __init__(self, deps: DeliveryDeps) -> None:
        self.failure_reports = FailureReports()
        self._state = DeliveryState(deps, self._tick, self._end_request, self._end_calling)
        self._scheduler = Scheduler(self._state, self._tick)
        self._used_names: set[str] = set()
        #: What the checks of signals have raised, by the names under which a failed attempt reports them.
        self._signal_errors: dict[str, BaseException] = {}
        #: Whether the worker has told the handler to stop, at a timeout or through `cancel_coroutines`.
        self._is_interrupted = False

    @property
    def halt(self) -> BaseException | None:
        """Why no further step may start."""
        return self._state.halt

    # What the handler does.

    def has_stored_call(self, name: str) -> bool:
        return self._state.has_stored_call(name)

    def admit(self, call: Call, outer: Call | None, check_arguments: Callable[[], None]) -> None:
        """The call gets a reply, even if it is refused."""
        state = self._state
        with self._event():
            self._note_caller()
            call.is_from_handler = call.is_from_handler or call.caller is state.deps.handler_thread
            state.quiet.note_activity()
            follows_own_work = outer is None and state.has_branches and not state.turns.is_under_way()
            state.turns.note_call(call)
            if outer is not None and outer in state.calls:
                call.ancestors = (*outer.ancestors, outer)
            try:
                self._check_admission(call)
                check_arguments()
            except BaseException as error:
                state.refuse(call, error)
                return
            self._used_names.add(call.name)
            for ancestor in call.ancestors:
                ancestor.inner_names.append(call.name)
            if follows_own_work and state.order.was_skipped(call.name):
                state.warnings.late_call(call.name)
            if len(state.calls) > len(call.ancestors):
                state.warnings.note_concurrent_calls()
            call.seen = state.order.seen
            retries.note_call(state, call)
            # The threads of a pool reach their steps one after another, even if they have started together.
            if follows_own_work and (call.loop is not None or call.caller is state.deps.handler_thread):
                state.warnings.note_possible_fallback(call, state.calls.that_are("running"))
            # No record may show that a task which this caller has just created comes first, to take a signal without a start.
            call.yields_to_new_tasks = state.records.early_signal_count > 0
            state.order.note_call(call.name)
            state.warnings.note_reached(call.name)
            if call.type == "call":
                state.undecided_calls.add(call)
            phases.look_up(state, call)

    def has_calls_beside(self, call: Call) -> bool:
        with self._state.changed:
            return len(self._state.calls) > len(call.ancestors) + 1

    def confirm_start(self, call: Call) -> bool:
        """Returns False, and refuses the call, if another step has been cancelled since this one was admitted."""
        state = self._state
        with state.changed:
            if not state.cancelled_names:
                return True
            state.refuse(call, state.halt or state.explain_cancel())
            self._scheduler.advance()
            return False

    def store_value(self, call: Call, value: object) -> None:
        """Call it if a step's function has returned."""
        state = self._state
        encoded: bytes | PermanentError
        try:
            encoded = checks.encode_value(call.name, value)
        except PermanentError as error:
            encoded = error
        with self._event():
            self._end_function(call)
            if state.records.outcome_of(call.name) is not None:
                phases.look_up(state, call)
            # A function that has seen the job cancelled may have returned early, and half a value would be replayed in every delivery.
            elif call.is_cut_short or state.deps.cancellation.was_seen:
                state.refuse(call, state.halt or state.lease_lost())
            elif isinstance(encoded, PermanentError):
                state.refuse(call, encoded)
            else:
                state.warnings.note_value(call)
                phases.store(state, call, "step", value=encoded, used=encode_json(state.used_by(call)))

    def fail(self, call: Call, attempt: StepAttempt, error: BaseException, report: Callable[[BaseException, StepAttempt], None]) -> None:
        """Call it if a step's function has raised."""
        state = self._state
        with self._event():
            self._end_function(call)
            state.failures.note_raised(call.name, error)
            if state.records.outcome_of(call.name) is not None:
                phases.look_up(state, call)
            elif call.is_cut_short or state.deps.cancellation.was_seen or state.lease.loss is not None:
                state.refuse(call, state.halt or state.lease_lost())
            elif not isinstance(error, Exception):
                state.refuse(call, error)
            elif call.options.is_handed_over():
                state.refuse(call, Snooze(0))
            # The function has turned its cancel into another error.
            elif call.cancelled_as is not None:
                self._give_up(call)
                call.reply(asyncio.CancelledError())
            elif state.is_succeeding and not state.is_left_to_worker(call):
                self._warn_of_dropped_step(call)
                self._give_up(call)
                call.reply(checks.handler_ended())
            else:
                is_stopped = call.options.is_stopped()
                attempt = replace(attempt, is_last=attempt.is_last or is_final(error) or is_stopped)
                # The error of an inner step has been reported already.
                is_passed_on = isinstance(error, StepError) or bool(self._state.failures.passed_on_by(error))
                if not is_passed_on and not is_stopped:
                    self.failure_reports.start(partial(report, error, attempt))
                # Its next attempt makes these calls again.
                self._used_names.difference_update(call.inner_names)
                phases.store_failure(state, call, error, attempt.number, is_last=attempt.is_last)

    @property
    def deps(self) -> DeliveryDeps:
        return self._state.deps

    def refuse(self, call: Call, reason: BaseException) -> None:
        """Call it if a step's function must not run, or its stored value must not be used."""
        with self._event():
            self._state.refuse(call, reason)

    def note_blocked_loop(self, call: Call, function: object, seconds: float) -> None:
        with self._state.changed:
            self._state.warnings.blocked_loop(call.name, function, seconds)

    def note_cancel(self, call: Call, *, is_timeout: bool = False) -> None:
        """Call it as soon as a call is cancelled. A race's loser loses in every delivery, but a slow step may be in time in the next."""
        state = self._state
        with state.changed:
            if self._is_interrupted:
                call.is_cut_short = True
            if call.type != "step" or call.cancelled_as is not None:
                return
            has_lost = not is_timeout and (call.is_overtaken or state.turns.explains_cancel_of(call))
            if has_lost or any(ancestor.cancelled_as == "loser" for ancestor in call.ancestors):
                call.cancelled_as = "loser"
            else:
                call.cancelled_as = "failure"
                state.cancelled_names.append(call.name)

    def cancel(self, call: Call) -> None:
        """Call it if the caller has stopped waiting. A record that is on its way is still stored."""
        state = self._state
        with self._event():
            self.note_cancel(call)
            if isinstance(call, ChildCall) and call in state.calls:
                state.undecided_calls.discard(call)
                phases.send_although_cancelled(state, call)
            self._give_up(call)
            state.turns.note_awake(call)

    def answer_offer(self, call: NextCall, offer: Offer, rejection: Exception | None) -> None:
        with self._event():
            self._state.deps.leases.check(self._state.lease)
            offers.answer(self._state, call, offer, rejection)

    def abandon_next(self, call: NextCall) -> None:
        """Call it after `cancel`. The handler must not go on, because the message may have been taken already."""
        state = self._state
        with self._event():
            if state.halt is None:
                state.refuse(call, call.not_alone("was cancelled") if state.lease.loss is None else state.lease_lost())

    def note_awaited(self, step: Call) -> None:
        """Call it if the handler waits again for a step that was overtaken."""
        with self._event():
            step.forget_overtaking()

    def note_awake(self, call: Call) -> None:
        """Call it when a thread has taken its result. On a busy machine that can take long, which must not count as quiet."""
        with self._event():
            self._state.quiet.note_activity()
            self._state.turns.note_awake(call)

    @contextlib.contextmanager
    def reporting(self) -> Iterator[None]:
        state = self._state
        with state.changed:
            self._note_caller()
            state.quiet.begin_report()
        try:
            yield
        finally:
            with state.changed:
                state.quiet.end_report()

    def is_replaying(self) -> bool:
        with self._state.changed:
            return self._state.replay.is_replaying()

    def load(self) -> None:
        """Reads the records for a handler that has returned without doing so. Otherwise `drain` would know of no unread messages."""
        state = self._state
        with state.changed:
            if state.halt is None:
                state.log.load()

    def note_return(self) -> None:
        state = self._state
        with state.changed:
            state.warnings.note_return()
            state.is_succeeding = state.halt is None
            # If the handler has got any result since a call, that call may have lost a race.
            unawaited = [call.name for call in state.undecided_calls if call.seen == state.order.seen and not call.ancestors]
            if unawaited and state.is_succeeding:
                state.warnings.unawaited_call(min(unawaited))
            for step in state.calls.every():
                if step.type != "step" or step.ancestors or not state.is_succeeding:
                    continue
                if not step.may_have_lost_race():
                    step.overtaking = None
                    state.left_to_worker.add(step)
                elif step.phase == "parked":
                    self._warn_of_dropped_step(step)

    def note_error(self, error: BaseException) -> None:
        """Call it if the handler has raised."""
        state = self._state
        with state.changed:
            # A mistake is reported with the frames of the handler that has made it.
            carrier = only_error_of(error)
            if isinstance(carrier, Halted) and state.halt is not None and carrier.args[0] is state.halt:
                state.halt.__traceback__ = carrier.__traceback__
            if (failure := state.failures.behind(error)) is not None:
                state.used_count_max = failure.call.place
            elif (name := state.children.call_that_gave(carrier)) is not None:
                state.used_count_max = state.records.children.place_of(name) or 0

    def raise_unawaited_failure(self) -> None:
        """Call it after `drain`, if the handler has returned."""
        with self._state.changed:
            given = list(self._state.failures.given)
        if (error := find_unawaited(given)) is not None:
            raise error

    def reopen_failures(self, error: BaseException) -> None:
        """Call it if the job is about to die of this error. A redrive then runs those failed steps again on which nothing depends.

        The server decides that from the records. But a compensation may have had its effect without a record: in an earlier delivery, if
        this one has not reached the failure, in a step that began after the failure, or in whatever a halt has interrupted.
        """
        state = self._state
        with state.changed:
            reached = [each for each in state.records.failures() if each["index"] < state.order.seen or each["name"] in state.failed_names]
            names = [record["name"] for record in reached if record["index"] >= state.seen_by_functions]
            if error is state.halt or state.lease.loss is not None:
                return
        try:
            state.log.reopen(names)
        except PicoError as failure:
            state.warnings.unopened_failures(failure)

    def has_failed(self, name: str) -> bool:
        """Whether the step has a stored failure that has not been reopened."""
        state = self._state
        with state.changed:
            return name not in state.log.reopened_names and any(record["name"] == name for record in state.records.failures())

    def end_if_only_losers_run(self) -> bool:
        """Call it when the handler has returned. If steps still run, and a wait has ended since each began, no other can start anymore."""
        state = self._state
        with state.changed:
            running = state.calls.that_are("running")
            if state.handler_state != "running" or state.left_to_worker or not running or not all(step.is_overtaken for step in running):
                return False
            # A stored result would make the job succeed in spite of that message.
            if state.unread_messages.oldest() is not None:
                return False
            state.handler_state = "draining"
            return True

    def drain(self) -> BaseException | None:
        """Call it when the handler has ended. It waits for the steps that still run, and returns the halt that overrules the handler."""
        state = self._state
        with state.changed:
            was_halted = state.handler_state == "halted"
            state.handler_state = "draining"
            offers.halt_if_open(state)
            offers.halt_if_unread(state)
            state.warnings.note_handler_end()
            state.listener.note_sleep()
            self._scheduler.advance()
            if was_halted or state.cancelled_names or state.used_count_max < math.inf:
                self._wait_for_needed_values()
            # A handler that has given up on a step, for example after a timeout of its own, must not keep its job while that hangs.
            timeout = state.lease.milliseconds / 1000
            if not state.changed.wait_for(lambda: not state.calls and not state.log.writes, timeout):
                state.halt_with(checks.handler_ended())
            self.wait_for_sends()
            # A step that has had its effect and cannot be stored must not run again, whatever else has failed.
            if was_halted or isinstance(state.halt, PermanentError):
                return state.halt
            return state.halt if state.left_to_worker and isinstance(state.halt, Snooze) else None

    def _wait_for_needed_values(self) -> None:
        """The next delivery needs the values of the steps that are running, unless they have lost a race or were cancelled."""
        state = self._state

        def has_values() -> bool:
            return not state.log.writes and all(map(Call.is_abandoned, state.calls.that_are("running")))

        state.changed.wait_for(lambda: has_values() or self._is_interrupted)
        # The worker's cancel has not reached these steps. They may be shielded on purpose, so they get time to end.
        if not state.changed.wait_for(has_values, state.lease.milliseconds / 1000):
            for call in state.calls.that_are("running"):
                call.cancel_task()
            state.changed.wait_for(has_values)

    def prepare_snooze(self) -> None:
        """Call it before any snooze. A signal or the end of a call that the handler has got must not cut that short."""
        self._state.listener.remove_wake()

    def position_of_signal(self, name: str) -> int | None:
        """Returns the index of the signal that has ended this wait, or None if the wait has timed out."""
        with self._state.changed:
            end = self._state.records.find("end", name)
            return int(end["index"]) if end is not None and end["type"] == "signal" else None

    def note_invalid_signal(self, reported_name: str, error: BaseException) -> None:
        with self._state.changed:
            self._signal_errors[reported_name] = error

    def failed_step_of(self, error: BaseException) -> str | None:
        """Returns the step that has ended the attempt with this error. The handler may have caught a step's error, and raised its own."""
        state = self._state
        with state.changed:
            if (call_name := state.children.call_that_gave(error)) is not None:
                return call_name
            for reported_name, raised in self._signal_errors.items():
                if is_or_contains(error, raised):
                    return reported_name
            if (halting_name := next((name for name, raised in state.raised.items() if raised is error), None)) is not None:
                return halting_name
            # Of several failed steps in a group, the latest counts, because a redrive can undo its failure if it can undo any.
            contained = [each for each in state.failures.given if is_or_contains(error, each.error)]
            if contained:
                return contained[-1].error._origin
            if (call_name := next(filter(None, map(state.children.call_that_gave, members_of(error))), None)) is not None:
                return call_name
            if (failure := state.failures.behind(error)) is not None:
                return failure.error._origin
            # The handler has caught a failure, and raised without starting another step.
            unhandled = (each.error._origin for each in reversed(state.failures.given) if each.call.place >= state.seen_by_functions)
            return next(iter(state.cancelled_names), None) or next(unhandled, None)

    def step_errors(self) -> list[BaseException]:
        with self._state.changed:
            return self._state.failures.own_errors()

    def take_errors(self) -> list[BaseException]:
        """Call it when the attempt is over. Returns what the handler's calls have raised, and forgets all but the halt."""
        state = self._state
        with state.changed:
            errors = [*state.raised.values(), *state.failures.take_errors(), *self._signal_errors.values()]
            self._signal_errors.clear()
            state.raised.clear()
            if isinstance(state.halt, Snooze):
                state.halt.__cause__ = None
            return errors

    # What the worker's timeout needs.

    @property
    def has_refused_call(self) -> bool:
        return self._state.has_refused_call

    def note_timeout(self, error: BaseException) -> None:
        """Blames the oldest running step that is not waiting for a step within it."""
        state = self._state
        with state.changed:
            running = state.calls.that_are("running", "calling")
            outer = {ancestor.name for call in running for ancestor in call.ancestors}
            if (slowest := next((call for call in running if call.name not in outer), None)) is not None:
                state.raised[slowest.name] = error

    def is_draining(self) -> bool:
        return self._state.handler_state == "draining"

    def interrupt(self, reason: BaseException) -> None:
        with self._event():
            self._is_interrupted = True
            self._state.halt_with(reason)

    def wait_for_sends(self) -> None:
        """Waits until the children that are on their way are listed in records. The next delivery must know of them."""
        state = self._state
        with state.changed:
            state.changed.wait_for(lambda: not state.children.busy_names)

    def seconds_since_waiting(self) -> float:
        """The time since the handler was last blocked by a wait or a held result. It is infinite if it never was."""
        state = self._state
        with state.changed:
            return 0 if state.is_waiting() else time.monotonic() - state.waited_until

    # How a call begins, and how it ends without a result.

    def _note_caller(self) -> None:
        state = self._state
        state.has_branches = state.has_branches or current_caller() is not state.deps.handler_thread
        state.warnings.note_call()

    def _check_admission(self, call: Call) -> None:
        state = self._state
        if state.halt is not None:
            raise state.halt
        if state.handler_state == "draining" and not call.ancestors:
            raise checks.handler_ended()
        # A cancelled step can be tried again only once it has ended.
        if call.name in state.cancelled_names and call.name in self._used_names:
            raise state.explain_cancel()
        if isinstance(call, NextCall):
            call.check_name(self._used_names)
        else:
            checks.check_name(call.name, self._used_names, is_wait=call.type == "wait")
        check_alone(call, state.calls, state.order.seen)
        self._forget_cancels([call.name])
        if state.cancelled_names:
            raise state.explain_cancel()

    def _end_function(self, step: Call) -> None:
        self._forget_cancels(step.inner_names)
        # Other code has cancelled only a scope within the function.
        if step.cancelled_as is not None and task_cancels.is_withdrawn(step.caller):
            step.cancelled_as = None
            self._forget_cancels([step.name])

    def _give_up(self, call: Call) -> None:
        """The handler may make the call again."""
        self._forget_cancels(call.inner_names)
        self._used_names.difference_update([call.name, *call.inner_names])
        self._state.calls.move(call, None)
        self._state.quiet.note_activity()

    def _forget_cancels(self, names: list[str]) -> None:
        self._state.cancelled_names = [name for name in self._state.cancelled_names if name not in names]

    def _warn_of_dropped_step(self, step: Call) -> None:
        has_lost_race = step.overtaking is not None and step.has_rival
        if not has_lost_race and step.cancelled_as is None and not step.options.is_stopped():
            self._state.warnings.dropped_step(step.name, self._state.failures.last_raised_by(step.name))

    # What happens between calls.

    def _end_calling(self, call: ChildCall, error: BaseException | None) -> None:
        state = self._state
        state.quiet.note_activity()
        # After a halt, a search may be incomplete.
        if call in state.calls and (reason := error or state.halt) is not None:
            state.refuse(call, reason)
        for other in state.calls.that_are("calling"):
            if other.name == call.name:
                phases.look_up(state, other)
        self._scheduler.advance()

    @contextlib.contextmanager
    def _event(self) -> Iterator[None]:
        with self._state.changed:
            yield
            self._scheduler.advance()

    def _tick(self) -> None:
        with self._event():
            self._state.quiet.tick()

    def _end_request(self, written: list[Call], error: BaseException | None) -> None:
        """The failure of a poll ends no call, and loses nothing, because a signal also ends the job's next sleep."""
        state = self._state
        if error is not None:
            for call in [*written, *state.calls.that_are("reading")]:
                state.refuse(call, offers.pause_for_upgrade(state, call, error) or checks.permanent_if_rejected(call.name, error))
        else:
            state.replay.note_response()
            signalled = [call for call in state.calls.that_are("parked") if state.has_news_for(call)]
            if signalled:
                state.note_end_of_waiting()
            for call in [*written, *signalled, *state.calls.that_are("ready", "reading")]:
                if call in state.calls:
                    state.quiet.note_activity()
                    phases.look_up(state, call, is_confirmed=True)
        self._scheduler.advance()


def is_or_contains(error: BaseException, wanted: BaseException) -> bool:
    """A task group raises the errors of all its failed tasks together."""
    return error is wanted or any(is_or_contains(member, wanted) for member in members_of(error))
