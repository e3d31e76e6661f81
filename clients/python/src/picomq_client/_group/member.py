"""A member of a group. One loop on a thread of its own commits and sends heartbeats, so that a slow handler keeps its units.

Each round of that loop commits what has been handled, releases the units that are moving, sends a heartbeat, and applies the assignment
in its response. These happen in order, so an assignment never has a position from before the member's last commit.

Invariants, which are also those of `src/client/group/member.ts`:
- The program gets a record only while its unit is assigned, and the session is known to be alive.
- No commit goes beyond what the program has handled.
- A revoked unit is released only after the program has finished its record or batch, and that is committed.
"""

from __future__ import annotations

import contextlib
import functools
import math
import queue
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from .._concurrency.scope import Aborted, Scope, current_scope, entered
from .._concurrency.threads import start_in_thread
from .._errors import PicoError
from .._http.transport import Transport
from .._json import Document
from .._log import log
from .routes import Claim, MemberRoutes, MemberSettings, is_membership_lost
from .unit import HeldUnit

#: The time between commits that are not urgent. Each commit is a durable write.
COMMIT_INTERVAL_SECONDS = 0.2
#: A member learns of a new assignment only from a heartbeat.
HEARTBEAT_INTERVAL_SECONDS_MAX = 1.0
#: How long a member that stops tries to make its last commit.
LAST_COMMIT_SECONDS = 15
#: How long it then tries to leave. If that fails, its session expires instead.
LEAVE_SECONDS = 5
#: One unit makes the server reject a whole commit with these codes, because the unit was deleted or has moved.
REJECTED_UNIT_CODES = ("not_found", "conflict")


class Member:
    def __init__(self, transport: Transport, group: str, settings: MemberSettings, set_start: Callable[[], None]) -> None:
        """`set_start` is called before the first join."""
        self._transport = transport
        self._group = group
        self._settings = settings
        self._set_start = set_start
        self._routes = MemberRoutes(transport, group, settings)
        #: The monotonic time before which the server cannot have removed the member.
        self.lease_end = 0.0
        #: The program is to get no more records.
        self.is_stopping = False
        #: After `synchronize`, how many members hold units of the same names, and may have died before this one joined.
        self.silent_member_count = 0

        #: Guards what follows, and is notified after each round.
        self._changed = threading.Condition()
        #: By id, including the revoked units.
        self._units: dict[int, HeldUnit] = {}
        #: The unit whose records the program is working on.
        self._current: HeldUnit | None = None
        self._interruptible: set[Scope] = set()
        self._rounds_begun = 0
        self._last_finished_round = 0
        self._failure: Exception | None = None
        self._has_ended = False

        self._claim: Claim | None = None
        self._revision = 0
        self._is_leaving = False
        self._checks_members = False
        #: When the loop gives up. It is infinite unless the program waits for a commit while it stops, or the member leaves.
        self._deadline = math.inf
        #: Cancels the loop's request at the deadline.
        self._requests = Scope()
        #: Makes the next round begin now. Unlike a lock, it is safe to use in a signal's handler.
        self._wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._stops: queue.SimpleQueue[None] = queue.SimpleQueue()

    def start(self) -> None:
        """The caller must call `begin_leaving` in the end."""
        start_in_thread(self._run)
        start_in_thread(self._watch_stop)

    def wait_until_joined(self) -> None:
        self._wait_until(lambda: self.lease_end > 0 or self.is_stopping)

    def stop(self) -> None:
        self.is_stopping = True
        self._stops.put(None)
        self._wakeups.put(None)

    def begin_leaving(self) -> None:
        """The loop commits what has been handled, leaves the group, and ends."""
        with self._changed:
            self._give_up_within(LAST_COMMIT_SECONDS)
            self._is_leaving = True
        self.stop()

    def wait_until_left(self) -> None:
        """Raises the loop's error if handled records are not committed because of it."""
        self._wait_for(lambda: self._has_ended)
        if self._failure is not None and any(unit.needs_commit for unit in self._units.values()):
            raise self._failure

    def readable_units(self) -> list[HeldUnit]:
        """Waits until the session is known to be alive, or the member is stopping."""
        with self._changed:
            self._wait_until(lambda: time.monotonic() < self.lease_end or self.is_stopping)
            return [unit for unit in self._units.values() if not unit.is_revoked]

    @contextlib.contextmanager
    def until_units_change(self) -> Iterator[None]:
        """Ends the block's requests and pauses early if the member gains or loses a unit, stops or fails."""
        outer = current_scope() or Scope()
        scope = Scope(outer.loop)
        with self._changed:
            self._interruptible.add(scope)
        try:
            with outer.on_cancel(scope.cancel), entered(scope):
                yield
        except Aborted:
            outer.raise_if_cancelled()
        finally:
            with self._changed:
                self._interruptible.discard(scope)

    def begin_work(self, unit: HeldUnit) -> None:
        """Keeps the unit until `end_work`, unless it has been released already."""
        with self._changed:
            self._current = unit

    def end_work(self) -> None:
        with self._changed:
            unit, self._current = self._current, None
        # Another member waits for a revoked unit, and the children of a sealed segment wait for its last commit.
        if unit is not None and (unit.is_revoked or unit.handled == unit.end):
            self._wakeups.put(None)

    def abandon(self, unit: HeldUnit) -> None:
        """Counts nothing more of the unit as handled. If it is still assigned, it is then read again from its last commit."""
        with self._changed:
            unit.is_lost = True
            unit.is_revoked = True

    def commit(self, units: Iterable[HeldUnit]) -> None:
        """Waits until what has been handled of the units is durable. Once the member is stopping, an outage makes it fail."""
        positions = {unit: unit.handled for unit in units}

        def is_settled() -> bool:
            return all(unit.committed >= position or self._units.get(unit.id) is not unit for unit, position in positions.items())

        self._wakeups.put(None)
        self._wait_until(lambda: is_settled() or self.is_stopping)
        self._give_up_within(LAST_COMMIT_SECONDS)
        try:
            self._wait_until(is_settled)
        finally:
            with self._changed:
                if not self._is_leaving and self._failure is None:
                    self._deadline = math.inf
        for unit, position in positions.items():
            if unit.committed < position:
                raise lost_unit_error(unit)

    def synchronize(self) -> None:
        """Waits until all that has been handled is committed, and the member has the units that this has unlocked."""
        with self._changed:
            self._checks_members = True
            next_round = self._rounds_begun + 1
            self._wakeups.put(None)
            self._wait_until(lambda: self._last_finished_round >= next_round or self.is_stopping)

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Raises the loop's error if that has failed."""
        self._wait_for(lambda: self._failure is not None or condition())
        if self._failure is not None:
            raise self._failure

    def _wait_for(self, condition: Callable[[], bool]) -> None:
        scope = current_scope() or Scope()
        # A cancel holds the scope's lock, so it must not wait for ours.
        with scope.on_cancel(functools.partial(start_in_thread, self._notify)), self._changed:
            while not condition():
                scope.raise_if_cancelled()
                self._changed.wait()

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()

    def _interrupt(self) -> None:
        with self._changed:
            for scope in self._interruptible:
                scope.cancel()
            self._changed.notify_all()

    def _give_up_within(self, seconds: float) -> None:
        with self._changed:
            self._deadline = min(self._deadline, time.monotonic() + seconds)
            self._changed.notify_all()

    def _watch_stop(self) -> None:
        """Does on a thread of its own what `stop` cannot in a signal's handler, and the loop cannot while its request hangs."""
        self._stops.get()
        with self._changed:
            self._interrupt()
            while not self._has_ended:
                remaining = self._deadline - time.monotonic()
                if remaining <= 0:
                    self._requests.cancel()
                self._changed.wait(remaining if 0 < remaining < math.inf else None)

    def _run(self) -> None:
        try:
            with self.until_units_change():
                if not self.is_stopping:
                    self._set_start()
            with entered(self._requests):
                while not self._is_leaving:
                    self._transport.repeat(self._round, self._should_retry)
                    self._pause()
                self._transport.repeat(self._commit_last, self._should_retry)
        except Aborted:
            message = f"timed out waiting for the last commit to the group {self._group!r}"
            self._fail(PicoError(message, code="transport", outcome_unknown=True))
        except Exception as error:
            self._fail(error)
        finally:
            self._send_leave()
            self._has_ended = True
            self._notify()

    def _fail(self, error: Exception) -> None:
        self._failure = error
        self.lease_end = 0
        self._interrupt()

    def _should_retry(self, error: PicoError, _failing_seconds: float, next_pause: float) -> bool:
        return error.is_temporary and time.monotonic() + next_pause < self._deadline

    def _pause(self) -> None:
        heartbeat_at = time.monotonic() + min(self._settings.session_timeout / 4, HEARTBEAT_INTERVAL_SECONDS_MAX)
        # The program does not announce each record that it has handled, which would cost too much.
        while not self._is_leaving and (remaining := heartbeat_at - time.monotonic()) > 0:
            with contextlib.suppress(queue.Empty):
                self._wakeups.get(timeout=min(remaining, COMMIT_INTERVAL_SECONDS))
                break
            if any(unit.needs_commit for unit in self._units.values()):
                break
        while not self._wakeups.empty():
            self._wakeups.get()

    def _round(self) -> None:
        if self._is_leaving or (self.is_stopping and self._claim is None):
            return
        with self._changed:
            self._rounds_begun += 1
        try:
            if self._claim is None:
                sent_at = time.monotonic()
                self._claim, assignment = self._routes.join()
                self._apply(assignment, sent_at)
            else:
                self._commit_and_heartbeat(self._claim)
        except PicoError as error:
            if self._claim is None or not is_membership_lost(error):
                raise
            self._forget_membership()
            self._wakeups.put(None)
            return
        with self._changed:
            self._last_finished_round = self._rounds_begun
            self._changed.notify_all()

    def _commit_and_heartbeat(self, claim: Claim) -> None:
        try:
            self._commit_handled(claim)
        except PicoError as error:
            # The session must not expire while only the commits fail.
            if error.is_temporary and not self._is_leaving:
                self._heartbeat(claim)
            raise
        self._heartbeat(claim)

    def _commit_last(self) -> None:
        try:
            if self._claim is not None:
                self._commit_handled(self._claim)
        except PicoError as error:
            if not is_membership_lost(error):
                raise
            self._forget_membership()

    def _commit_handled(self, claim: Claim) -> None:
        if commits := [(unit, unit.handled) for unit in self._units.values() if unit.needs_commit]:
            self._commit(claim, commits)
            self._notify()

    def _commit(self, claim: Claim, commits: Sequence[tuple[HeldUnit, int]]) -> None:
        """Splits a rejected commit in halves until the unit that causes it is alone, or the request is small enough."""
        try:
            self._routes.commit(claim, {unit.name: {"id": unit.id, "position": position} for unit, position in commits})
        except PicoError as error:
            if len(commits) > 1 and error.code in (*REJECTED_UNIT_CODES, "payload_too_large"):
                half = len(commits) // 2
                self._commit(claim, commits[:half])
                self._commit(claim, commits[half:])
            elif error.code in REJECTED_UNIT_CODES:
                self._drop([unit for unit, _ in commits])
            else:
                raise
        else:
            for unit, position in commits:
                unit.committed = position

    def _heartbeat(self, claim: Claim) -> None:
        with self._changed:
            for unit in list(self._units.values()):
                if unit.is_revoked and unit is not self._current and not unit.needs_commit:
                    del self._units[unit.id]
        sent_at = time.monotonic()
        self._apply(self._routes.heartbeat(claim, self._revision, list(self._units), checks_members=self._checks_members), sent_at)

    def _apply(self, assignment: Document, sent_at: float) -> None:
        """A unit that is assigned again while it is revoked is released first, and starts afresh with a later assignment."""
        assigned = {item["id"]: item for item in assignment["units"]}
        with self._changed:
            revoked = [unit for unit in self._units.values() if unit.id not in assigned and not unit.is_revoked]
            for unit in revoked:
                unit.is_revoked = True
            # A start applies while a topic has no offsets. A new segment gets one now, because retention can remove those of its parents.
            needs_offset = not self._settings.starts_at_oldest
            gained = [
                HeldUnit(item, self._settings.names, needs_offset=needs_offset) for id, item in assigned.items() if id not in self._units
            ]
            self._units.update((unit.id, unit) for unit in gained)
            # The server ignores a release that comes with an earlier revision, so the next heartbeat repeats it.
            if assignment["revision"] != self._revision:
                self._wakeups.put(None)
            self._revision = assignment["revision"]
            self.silent_member_count = assignment.get("silentMembers", 0)
            self.lease_end = sent_at + self._settings.session_timeout
            if revoked or gained:
                self._interrupt()
            self._changed.notify_all()

    def _drop(self, units: Sequence[HeldUnit]) -> None:
        """Gives up the units without a commit."""
        with self._changed:
            for unit in units:
                self.abandon(unit)
                del self._units[unit.id]
            self._interrupt()

    def _forget_membership(self) -> None:
        with self._changed:
            self.lease_end = 0
            self._claim = None
            self._drop(list(self._units.values()))
        log.warning(
            "the consumer of %s was removed from the group %r, so uncommitted records are read again; "
            "if its process was paused or cut off, raise session_timeout above %g s",
            ", ".join(self._settings.names),
            self._group,
            self._settings.session_timeout,
        )

    def _send_leave(self) -> None:
        if self._claim is None:
            return
        with self._changed:
            self._requests = Scope()
            self._deadline = time.monotonic() + LEAVE_SECONDS
            self._changed.notify_all()
        try:
            with entered(self._requests):
                self._transport.repeat(functools.partial(self._routes.leave, self._claim), self._should_retry)
        except (Exception, Aborted) as error:
            if not (isinstance(error, PicoError) and is_membership_lost(error)):
                cause = "timed out" if isinstance(error, Aborted) else error
                log.warning("failed to leave the group %r, so its units move only after the session timeout: %s", self._group, cause)


def lost_unit_error(unit: HeldUnit) -> PicoError:
    return PicoError(
        f"failed to commit {unit.name}: the member no longer holds it; its next holder reads the records again", code="conflict"
    )
