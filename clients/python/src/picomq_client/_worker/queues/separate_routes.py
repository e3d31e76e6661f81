"""Polls and exchanges through each queue's own routes: for a worker of one queue, and as the fallback of the shared route.

A receive takes jobs from the first queue that has any. If none has, a poll waits at all of them, and the first response ends the other
waits. With a single queue, each call is one request.

Only a receive can carry results. Those of a queue that is not asked for jobs stay unstored.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from ..._concurrency.threads import start_in_thread
from ..._errors import PicoError
from ..._json import Document
from ..outcomes import Outcome, group_by_queue, to_settlement
from ..receiving.small_results import SmallResult
from ..retry_rules import is_rejection
from ..routes import Routes
from .concurrent import as_completed
from .replies import ReceivedJob, Reply


def exchange_with_one(
    routes: Routes, outcomes: list[Outcome], poll_id: str | None, receive: Document | None, results: Sequence[SmallResult]
) -> Reply:
    request = to_settlement(outcomes)
    if poll_id is not None:
        request["interrupt"] = poll_id
    if not request and receive is None:
        return Reply()
    response = routes.settle(request) if receive is None else routes.receive({**request, **receive}, results)
    return Reply(_jobs_in(routes, response), stale=set(response.get("stale", ())))


def exchange(
    queues: Sequence[Routes], outcomes: list[Outcome], receive: Document | None, results: Sequence[SmallResult], *, is_fair: bool
) -> Reply:
    """It settles first, because an outcome may make an urgent job ready, such as the next one of its key."""
    stale = _settle(queues, outcomes)
    reply = Reply() if receive is None else _receive_from_first(queues, receive, is_fair, results)
    return dataclasses.replace(reply, stale=stale)


def poll(
    queues: Sequence[Routes], request: Document, on_received: Callable[[Sequence[ReceivedJob]], None], *, is_fair: bool
) -> Sequence[str]:
    """Returns the queues that it has passed over because they could not be reached."""
    has_several = len(queues) > 1
    reply = _receive_from_first(queues, {**request, "waitMs": 0} if has_several else request, is_fair)
    if reply.jobs:
        on_received(reply.jobs)
    elif has_several:
        _wait_at_all([routes for routes in queues if not routes.is_deleted()], request, on_received)
    return reply.unreachable


def interrupt(queues: Iterable[Routes], poll_id: str) -> None:
    """It does not wait, because an unreachable queue must not hold up the others. The poll of such a queue fails by itself."""

    def send(routes: Routes) -> None:
        with contextlib.suppress(PicoError):
            routes.settle({"interrupt": poll_id})

    for routes in queues:
        start_in_thread(partial(send, routes))


def _settle(queues: Sequence[Routes], outcomes: list[Outcome]) -> set[str]:
    by_queue = group_by_queue(outcomes)
    requests: dict[Routes, Callable[[], Document]] = {
        routes: partial(routes.settle, to_settlement(by_queue[routes.queue])) for routes in queues if routes.queue in by_queue
    }
    # If one queue fails, the worker may end. The others must have their outcomes by then.
    endings = dict(as_completed(requests))
    return {receipt for ending in endings.values() for receipt in ending.unwrap()["stale"]}


def _receive_from_first(queues: Sequence[Routes], request: Document, is_fair: bool, results: Sequence[SmallResult] = ()) -> Reply:
    unreachable: list[str] = []
    failure: PicoError | None = None
    for index, routes in enumerate(queues):
        # A fair worker leaves slots for the queues that it has not asked yet.
        share = math.ceil(request["max"] / (len(queues) - index)) if is_fair else request["max"]
        own_results = [result for result in results if result.lease.queue == routes.queue and result.state != "finished"]
        try:
            if jobs := _jobs_in(routes, routes.receive({**request, "max": share}, own_results)):
                return Reply(jobs, unreachable=unreachable)
        except PicoError as error:
            # The other queues are served while one is unavailable, but a wrong name or token must not go unnoticed.
            if is_rejection(error):
                raise
            failure = failure or error
            unreachable.append(routes.queue)
    if failure is not None:
        raise failure
    return Reply()


def _wait_at_all(queues: Sequence[Routes], request: Document, on_received: Callable[[Sequence[ReceivedJob]], None]) -> None:
    failure: BaseException | None = None
    has_received = False
    responses = as_completed({routes: partial(routes.receive, request) for routes in queues})
    for index, (routes, ending) in enumerate(responses):
        if index == 0:
            interrupt((other for other in queues if other is not routes), request["receiverId"])
        if ending.error is not None:
            failure = failure or ending.error
        elif jobs := _jobs_in(routes, ending.value):
            has_received = True
            on_received(jobs)
    if failure is not None and not has_received:
        raise failure


def _jobs_in(routes: Routes, response: Document) -> list[ReceivedJob]:
    return [ReceivedJob(routes.queue, message) for message in response.get("messages", ())]
