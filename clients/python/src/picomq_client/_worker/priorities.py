"""Makes a worker's queues look like one.

A receive takes jobs from the first queue that has any. If none has, a poll waits at all of them, and the first response ends the other
waits. With a single queue, each call is one request.
"""

from __future__ import annotations

import contextlib
import queue
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial

from .._concurrency.loops import Ending
from .._concurrency.scope import Scope, current_scope, entered
from .._concurrency.threads import start_in_thread
from .._errors import PicoError
from .._json import Document
from .outcomes import Outcome, to_settlement
from .retry_rules import is_rejection
from .routes import Routes


@dataclass(frozen=True)
class Received:
    """One or more jobs of one queue."""

    queue: str
    messages: list[Document]


class Priorities:
    def __init__(self, queues: list[Routes]) -> None:
        """The most urgent queue comes first."""
        self._queues = queues

    def are_empty(self) -> bool:
        return all(routes.is_empty() for routes in self._queues)

    def exchange(self, outcomes: list[Outcome], interrupt: str | None, receive: Document | None) -> tuple[Received | None, set[str]]:
        """Reports the outcomes, ends the poll `interrupt`, and receives without waiting. Returns the jobs and the stale receipts."""
        if len(self._queues) > 1:
            if interrupt is not None:
                _interrupt(self._queues, interrupt)
            # An outcome may make an urgent job ready, such as the next one of its key.
            stale = self._settle(outcomes)
            return None if receive is None else self._receive_from_first(receive), stale

        [routes] = self._queues
        request = to_settlement(outcomes)
        if interrupt is not None:
            request["interrupt"] = interrupt
        response = routes.settle(request) if receive is None else routes.receive({**request, **receive})
        return _jobs_in(routes, response), set(response.get("stale", ()))

    def poll(self, request: Document, on_received: Callable[[Received], None]) -> None:
        """Several queues may respond together, with more jobs in all than the request asks for. It does not raise after it has had jobs."""
        has_several = len(self._queues) > 1
        received = self._receive_from_first({**request, "waitMs": 0} if has_several else request)
        if received is not None:
            on_received(received)
        elif has_several:
            self._wait_at_all(request, on_received)

    def _settle(self, outcomes: list[Outcome]) -> set[str]:
        requests: dict[Routes, Callable[[], Document]] = {}
        for routes in self._queues:
            if own := [outcome for outcome in outcomes if outcome.lease.queue == routes.queue]:
                requests[routes] = partial(routes.settle, to_settlement(own))
        # If one queue fails, the worker may end. The others must have their outcomes by then.
        endings = dict(_as_completed(requests))
        return {receipt for ending in endings.values() for receipt in ending.unwrap()["stale"]}

    def _receive_from_first(self, request: Document) -> Received | None:
        failure: PicoError | None = None
        for routes in self._queues:
            try:
                if (received := _jobs_in(routes, routes.receive(request))) is not None:
                    return received
            except PicoError as error:
                # The other queues are served while one is unavailable, but a wrong name or token must not go unnoticed.
                if is_rejection(error):
                    raise
                failure = failure or error
        if failure is not None:
            raise failure
        return None

    def _wait_at_all(self, request: Document, on_received: Callable[[Received], None]) -> None:
        failure: BaseException | None = None
        has_received = False
        responses = _as_completed({routes: partial(routes.receive, request) for routes in self._queues})
        for index, (routes, ending) in enumerate(responses):
            if index == 0:
                _interrupt((other for other in self._queues if other is not routes), request["receiverId"])
            if ending.error is not None:
                failure = failure or ending.error
            elif (received := _jobs_in(routes, ending.value)) is not None:
                has_received = True
                on_received(received)
        if failure is not None and not has_received:
            raise failure


def _jobs_in(routes: Routes, response: Document) -> Received | None:
    return Received(routes.queue, response["messages"]) if response.get("messages") else None


def _interrupt(queues: Iterable[Routes], poll_id: str) -> None:
    """It does not wait, because an unreachable queue must not hold up the others. The poll of such a queue fails by itself."""

    def send(routes: Routes) -> None:
        with contextlib.suppress(PicoError):
            routes.settle({"interrupt": poll_id})

    for routes in queues:
        start_in_thread(partial(send, routes))


def _as_completed(requests: dict[Routes, Callable[[], Document]]) -> Iterator[tuple[Routes, Ending[Document]]]:
    """Makes the requests concurrently. Cancelling the caller's scope aborts them all."""
    scopes = {routes: Scope() for routes in requests}
    endings: queue.SimpleQueue[tuple[Routes, Ending[Document]]] = queue.SimpleQueue()

    def send(routes: Routes) -> None:
        with entered(scopes[routes]):
            endings.put((routes, Ending.of(requests[routes])))

    def cancel_all() -> None:
        for scope in scopes.values():
            scope.cancel()

    with (current_scope() or Scope()).on_cancel(cancel_all):
        for routes in requests:
            start_in_thread(partial(send, routes))
        for _ in requests:
            yield endings.get()
