"""Makes a worker's queues look like one. It sends each request to the shared route if it can, and otherwise to the queues' own routes."""

from __future__ import annotations

import contextlib
import dataclasses
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Literal

from ..._concurrency.threads import start_in_thread
from ..._errors import PicoError
from ..._json import Document
from ..outcomes import Outcome, to_settlement
from ..receiving.small_results import SmallResult
from ..routes import Routes
from . import separate_routes
from .fairness import Fairness
from .groups import Groups
from .replies import ReceivedJob, Reply
from .shared_route import Refused, SharedRoute
from .unreachable import UnreachableQueues

Place = Literal["shared", "separate"]


class QueueSet:
    def __init__(self, queues: Mapping[str, Routes], shared: SharedRoute, on_outage: Callable[[PicoError], None], *, is_fair: bool) -> None:
        """Unless the worker is fair, the most urgent queue comes first."""
        self._queues = queues
        self._shared = shared
        self._unreachable = UnreachableQueues(on_outage)
        self._fairness = Fairness(queues) if is_fair else None
        self._groups = Groups(shared, list(queues), self._fairness) if shared.needs_groups() else None
        self._last_busy_queue = next(iter(queues.values()))
        self._poll_lock = threading.Lock()
        #: The id of the latest poll, and the routes at which it waits.
        self._poll_place: tuple[str, Place] | None = None
        self._interrupted_poll_id: str | None = None

    def are_without(self, has_jobs: Callable[[Document], bool]) -> bool:
        """Returns whether no queue has such jobs. One that had them last time probably still has, which saves the other requests."""
        for routes in sorted(self._queues.values(), key=lambda routes: routes is not self._last_busy_queue):
            if routes.has(has_jobs):
                self._last_busy_queue = routes
                return False
        return True

    def note_received(self, jobs: Sequence[ReceivedJob]) -> None:
        if self._fairness is not None and jobs:
            self._fairness.note_received(job.queue for job in jobs)

    def note_finished(self, queue: str) -> None:
        """Call it once for each received job, when its outcome is known."""
        if self._fairness is not None:
            self._fairness.note_finished(queue)

    def exchange(self, outcomes: list[Outcome], interrupt: str | None, receive: Document | None, results: Sequence[SmallResult]) -> Reply:
        """Reports the outcomes, ends the poll `interrupt`, and receives without waiting. It sets the `state` of the results."""
        if len(self._queues) == 1:
            [routes] = self._queues.values()
            return separate_routes.exchange_with_one(routes, outcomes, interrupt, receive, results)
        reply = self._exchange_with_many(outcomes, interrupt, receive, results)
        if receive is not None:
            self._unreachable.note(reply.unreachable)
        return reply

    def _exchange_with_many(
        self, outcomes: list[Outcome], interrupt: str | None, receive: Document | None, results: Sequence[SmallResult]
    ) -> Reply:
        place = None if interrupt is None else self._note_interrupt(interrupt)
        if interrupt is not None and place == "separate":
            separate_routes.interrupt(self._queues.values(), interrupt)
        if interrupt is not None and self._groups is not None:
            self._groups.interrupt(interrupt)
        shared_interrupt = {"interrupt": interrupt} if place == "shared" else {}
        if not outcomes and not results and not shared_interrupt and receive is None:
            return Reply()

        is_repeat = False
        if self._shared.is_usable():
            try:
                if self._groups is not None:
                    return self._groups.exchange(outcomes, receive, results)
                receiving = {} if receive is None else {**receive, **self._preference()}
                return self._shared.send({**to_settlement(outcomes), **shared_interrupt, **receiving}, results)
            except Refused as refusal:
                is_repeat = refusal.may_have_taken_effect
        if shared_interrupt:
            start_in_thread(lambda: self._send_interrupt(shared_interrupt))
        reply = separate_routes.exchange(self._in_order(), outcomes, receive, results, is_fair=self._fairness is not None)
        return dataclasses.replace(reply, is_repeat=is_repeat)

    def poll(self, request: Document, on_received: Callable[[Sequence[ReceivedJob]], None]) -> None:
        """In the fallback, several queues may respond, with more jobs in all than it asks for. It does not raise after it has had jobs."""
        poll_id = request["receiverId"]
        if self._shared.is_usable() and self._groups is not None:
            with contextlib.suppress(Refused):
                self._unreachable.note(self._groups.poll(request, on_received))
                return
        elif self._shared.is_usable() and self._begin_wait(poll_id, "shared"):
            with contextlib.suppress(Refused):
                reply = self._shared.send({**request, **self._preference()})
                self._unreachable.note(reply.unreachable)
                if reply.jobs:
                    on_received(reply.jobs)
                return
        if self._begin_wait(poll_id, "separate"):
            unreachable = separate_routes.poll(self._in_order(), request, on_received, is_fair=self._fairness is not None)
            self._unreachable.note(unreachable)

    def _preference(self) -> Document:
        """Returns the members by which the server divides a fair worker's slots."""
        if self._fairness is None:
            return {}
        running = self._fairness.running()
        return {"queues": list(running), "running": list(running.values())}

    def _in_order(self) -> list[Routes]:
        names = self._queues if self._fairness is None else self._fairness.order()
        return [self._queues[name] for name in names]

    def _begin_wait(self, poll_id: str, place: Place) -> bool:
        """Returns False if the poll has been interrupted. The routes at which it would wait may not have got that interrupt."""
        with self._poll_lock:
            if poll_id == self._interrupted_poll_id:
                return False
            self._poll_place = (poll_id, place)
            return True

    def _note_interrupt(self, poll_id: str) -> Place | None:
        """Returns where the poll waits, or None if it has not begun."""
        with self._poll_lock:
            self._interrupted_poll_id = poll_id
            if self._poll_place is None:
                return None
            latest_id, place = self._poll_place
            return place if latest_id == poll_id else None

    def _send_interrupt(self, request: Document) -> None:
        """A poll may still wait at the shared route after another request was refused. If this fails, the poll ends by its timeout."""
        with contextlib.suppress(PicoError, Refused):
            self._shared.send(request)
