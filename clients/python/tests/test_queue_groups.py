"""A worker of more than 1,000 queues. The rules that it shares with the TypeScript worker are in `test/e2e/worker-rules/many-queues`."""

from types import SimpleNamespace

import pytest

from picomq_client._worker.outcomes import Outcome
from picomq_client._worker.queues.deleted import DeletedQueues
from picomq_client._worker.queues.groups import Groups
from picomq_client._worker.queues.replies import ReceivedJob, Reply
from picomq_client._worker.queues.shared_route import SharedRoute

QUEUES = [f"q{index}" for index in range(5000)]
RECEIVE = {"max": 1, "waitMs": 0}


class ScriptedRoute(SharedRoute):
    def __init__(self, respond):
        super().__init__(None, None, QUEUES, None, DeletedQueues(len(QUEUES), pytest.fail, pytest.fail))
        self.respond = respond
        self.requests = []

    def send(self, request, results=()):
        self.requests.append(request)
        return self.respond(request)


def test_the_extensions_of_more_than_1000_queues_are_divided_among_requests():
    route = ScriptedRoute(lambda request: Reply(stale=request["queues"][:1], failed=request["queues"][1:2]))
    leases = [SimpleNamespace(queue=queue, receipt=queue) for queue in QUEUES[1000:2500]]
    reply = route.settle({"extend": [{"receipt": lease.receipt, "leaseMs": 1000} for lease in leases]}, leases)
    assert [len(request["queues"]) for request in route.requests] == [750, 750]
    assert all([item["receipt"] for item in request["extend"]] == request["queues"] for request in route.requests)
    assert (reply.stale, reply.failed) == ({"q1000", "q1750"}, {"q1001", "q1751"})


def test_after_the_release_of_a_job_that_must_run_alone_its_group_is_asked_first_once():
    alone = ReceivedJob("q4999", {"receipt": "alone", "alone": True})
    route = ScriptedRoute(lambda request: Reply([alone] if "max" in request and "q4999" in request["queues"] else []))
    groups = Groups(route, QUEUES, None)
    groups.exchange([], RECEIVE)
    groups.exchange([Outcome("release", SimpleNamespace(queue="q4999", receipt="alone"))], None)
    route.requests.clear()
    groups.exchange([], RECEIVE)
    groups.exchange([], RECEIVE)
    assert [request["queues"][0] for request in route.requests] == ["q4000", "q0", "q1000", "q2000", "q3000", "q4000"]


def test_a_queue_stays_unreachable_until_its_own_group_says_otherwise():
    route = ScriptedRoute(lambda request: Reply(unreachable=["q4999"] if "q4999" in request["queues"] else []))
    groups = Groups(route, QUEUES, None)
    groups.exchange([], RECEIVE)
    route.respond = lambda request: Reply([ReceivedJob("q0", {"receipt": "first"})])
    assert groups.exchange([], RECEIVE).unreachable == ["q4999"]
    route.respond = lambda request: Reply()
    assert groups.exchange([], RECEIVE).unreachable == []


def test_if_every_wait_reports_a_job_only_one_group_is_asked_for_it():
    def respond(request):
        if request.get("waitOnly"):
            return Reply(has_jobs=True)
        has_waited = any(earlier.get("waitOnly") for earlier in route.requests)
        return Reply([ReceivedJob(request["queues"][0], {})] if has_waited and "max" in request else [])

    route = ScriptedRoute(respond)
    received = []
    Groups(route, QUEUES, None).poll({"max": 1, "waitMs": 1000, "receiverId": "poll"}, received.extend)
    assert len(received) == 1
