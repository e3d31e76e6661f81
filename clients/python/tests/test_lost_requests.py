"""Jobs whose receive has failed, so that they never reached their worker."""

import asyncio
import json
import random
import threading
from collections import Counter

import pytest

from picomq_client import Client, PicoError
from picomq_client._worker.queues import shared_route
from picomq_client._worker.receiving.fields import ReceiveFields
from picomq_client._worker.receiving.lost_requests import LostRequests
from support.proxy import LOSE_RESPONSE, PASS, first, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until

RECEIVE = {"max": 1, "waitMs": 0}
STALL = {"kind": "stall"}


@pytest.fixture
def queue(queue):
    queue.update_settings(attempts_max=1)
    return queue


def may_lease(request):
    return '"requestId":' in request.body


def ignore(*_):
    pass


@pytest.mark.parametrize("fault", [LOSE_RESPONSE, {"kind": "cut", "bodyBytes": 20}], ids=["lost", "cut"])
def test_a_job_whose_response_is_lost_keeps_its_only_attempt(queue, start_proxy, fault):
    proxy = start_proxy(first(2, fault, may_lease))
    queue.send(1)
    attempts = []
    Client(proxy.url).queue(queue.name).work(lambda job: attempts.append(job.attempt), until_empty=True, on_error=ignore)
    assert (attempts, queue.describe().dead) == ([1], 0)
    ids = [json.loads(request.body)["requestId"] for request in proxy.requests if may_lease(request)]
    assert len(set(ids)) == len(ids)


@pytest.mark.parametrize("route", ["shared", "groups", "separate"])
def test_a_worker_of_many_queues_gets_the_job_of_a_lost_exchange_back(pico, name, start_proxy, monkeypatch, route):
    if route == "groups":
        monkeypatch.setattr(shared_route, "QUEUES_MAX", 2)
    queues = [pico.queue(f"{name}-{index}") for index in range(3)]
    for queue in queues:
        queue.create(lease=600, attempts_max=1)
    queues[2].send_many([1, 2, 3])
    runs = []
    lose_one = first(1, LOSE_RESPONSE, lambda request: runs and may_lease(request) and queues[2].name in request.path + request.body)
    proxy = start_proxy(lambda request: respond(405) if route == "separate" and request.path == "/_sys/receive" else lose_one(request))
    handlers = {queue.name: lambda job: runs.append((job.json(), job.attempt)) for queue in queues}
    Client(proxy.url).work(handlers, until_empty=True, on_error=ignore)
    assert sorted(runs) == [(1, 1), (2, 1), (3, 1)]
    assert any('"lostRequests":' in request.body for request in proxy.requests)


def test_a_worker_that_stops_names_the_request_that_it_has_lost(node, queue, start_proxy):
    stop = threading.Event()

    def rule(request):
        if not may_lease(request):
            return PASS
        stop.set()
        return LOSE_RESPONSE

    queue.send(1)
    runs = []
    Client(start_proxy(rule).url).queue(queue.name).work(runs.append, stop=stop, on_error=ignore)
    assert (runs, [message["attempt"] for message in node.receive(queue)]) == ([], [1])


def test_a_cancelled_worker_names_the_poll_that_it_has_aborted(node, queue, start_proxy):
    proxy = start_proxy(lambda request: STALL if may_lease(request) else PASS)
    queue.send("x" * 500_000)
    runs = []

    async def main():
        task = asyncio.create_task(Client(proxy.url).queue(queue.name).work_async(runs.append))
        await asyncio.to_thread(wait_until, lambda: queue.describe().leased == 1)
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(main())
    assert (runs, [message["attempt"] for message in node.receive(queue)]) == ([], [1])


def test_a_worker_ends_even_if_it_cannot_name_a_lost_request(queue, start_proxy):
    stop = threading.Event()
    proxy = start_proxy(lambda _: stop.set() or respond(502))
    Client(proxy.url).queue(queue.name).work(ignore, stop=stop, on_error=ignore)
    assert any('"lostRequests":' in request.body for request in proxy.requests)


def test_kills_of_the_node_leave_no_job_dead_and_run_none_twice(own_node, start_worker):
    queue = Client(own_node.url).queue("once")
    queue.create(lease=600, attempts_max=1)
    refs = queue.send_many(range(1500)) + queue.send_many(range(1500), output=True)
    runs = []
    progress = threading.Semaphore(0)

    def handler(job):
        runs.append(job.ref)
        progress.release()
        return job.json()

    worker = start_worker(queue, handler, concurrency=20, until_empty=True, on_error=ignore)
    for _ in range(4):
        for _ in range(600):
            assert progress.acquire(timeout=WAIT_SECONDS_MAX)
        own_node.stop()
        own_node.start()
    worker.join()
    assert Counter(runs) == Counter(refs)
    assert queue.describe().dead == 0
    assert [queue.job(ref).result() for ref in refs[1500::50]] == list(range(0, 1500, 50))


class Server:
    """Stands in for the requests of `ReceiveFields`. Each ending is a response, or an error to raise."""

    def __init__(self):
        self.fields = ReceiveFields()
        self.bodies = []

    def send(self, request, *endings, queues=("a",)):
        left = list(endings or [{}])

        def post(body):
            self.bodies.append(body)
            if isinstance(ending := left.pop(0), Exception):
                raise ending
            return ending

        self.fields.send(post, request, queues)
        return self.bodies[-1]

    def fail(self, error, queues=("a",)):
        with pytest.raises(PicoError):
            self.send(RECEIVE, error, queues=queues)
        return self.bodies[-1]["requestId"]


def test_only_a_request_with_an_unknown_outcome_is_named_until_that_has_succeeded():
    server = Server()
    lost = [server.fail(PicoError("reset", outcome_unknown=True)), server.fail(PicoError("unavailable", status=503))]
    server.fail(PicoError("connection refused", code="transport"))
    server.fail(PicoError("too many requests", status=429))
    assert server.send({"extend": []}) == {"extend": []}
    assert server.send({"ack": []}) == {"ack": [], "lostRequests": lost}
    assert server.send({"ack": []}) == {"ack": []}


def test_a_lost_request_is_named_to_each_of_its_queues():
    server = Server()
    lost = server.fail(PicoError("reset", outcome_unknown=True), queues=["a", "b"])
    assert [server.send({}, queues=[queue]).get("lostRequests") for queue in "aacbb"] == [[lost], None, None, [lost], None]


def test_polls_leave_out_a_lost_request_whose_queue_cannot_be_reached():
    server = Server()
    lost = server.fail(PicoError("reset", outcome_unknown=True))
    assert server.send(RECEIVE, {"failed": [lost]})["lostRequests"] == [lost]
    assert "lostRequests" not in server.send(RECEIVE)
    assert server.send({"queues": ["a"], "max": 0})["lostRequests"] == [lost]
    assert server.fields.lost.is_empty()


def test_a_long_outage_keeps_its_first_and_its_latest_requests():
    lost = LostRequests()
    for number in range(1000):
        lost.add(str(number), ["a"])
    assert [int(request.id) for request in lost.of(["a"])] == [*range(50), *range(950, 1000)]


def test_ids_do_not_follow_the_programs_seed():
    state = random.getstate()
    ids = set()
    for _ in range(2):
        random.seed(1)
        ids.add(Server().send(RECEIVE)["requestId"])
    random.setstate(state)
    assert len(ids) == 2


def test_the_400_of_the_server_is_raised_and_changes_nothing():
    server = Server()
    lost = server.fail(PicoError("reset", outcome_unknown=True))
    with pytest.raises(PicoError, match="refused"):
        server.send(RECEIVE, PicoError("refused", status=400))
    assert server.send(RECEIVE)["lostRequests"] == [lost]


def test_the_400_of_a_gateway_is_temporary_however_often_it_comes():
    server = Server()
    errors = [PicoError("bad request", status=400, outcome_unknown=True) for _ in range(5)]
    for error in errors:
        server.fail(error)
    assert [error.is_temporary for error in errors] == [True] * 5
