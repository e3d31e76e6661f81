"""Requests to a node that is stopping or frozen."""

import asyncio
import json
import threading
from types import SimpleNamespace

import pytest

from picomq_client import Client, PicoError, _waiting_appends
from picomq_client._http import retries
from picomq_client._http.connections import ConnectionFailure, Connections
from support.proxy import PASS, first, respond
from support.waiting import wait_until


def unavailable(message, **headers):
    return respond(503, json.dumps({"error": "unavailable", "message": message}), retry_after="1", **headers)


STOPPING = unavailable("later", pico_subcode="node_stopping")


@pytest.fixture
def pauses(monkeypatch):
    """Records the pauses between attempts, and skips them."""
    seen = []
    monkeypatch.setattr(retries, "pause", seen.append)
    return seen


@pytest.fixture
def freeze(monkeypatch, pauses):
    """Makes three requests with this method and this in their URL time out at once, and returns a list for their timeouts."""
    real_send = Connections.send

    def start(frozen_method, text=""):
        timeouts = []

        def send(self, method, url, headers, body, timeout, attempt):
            if method != frozen_method or text not in url or len(timeouts) == 3:
                return real_send(self, method, url, headers, body, timeout, attempt)
            timeouts.append(round(timeout))
            raise ConnectionFailure(TimeoutError(), was_sent=True)

        monkeypatch.setattr(Connections, "send", send)
        return timeouts

    return start


@pytest.mark.parametrize(
    ("method", "call", "expected"),
    [
        ("GET", lambda queue: queue.describe(), [12, 24, 30]),
        ("POST", lambda queue: queue.send(1), [12, 24, 30]),
        ("POST", lambda queue: asyncio.run(queue.send_async(1)), [12, 24, 30]),
        ("POST", lambda queue: queue.send("x" * 512 * 1024), [14, 28, 30]),
        ("POST", lambda queue: queue.redrive(), [30, 30, 30]),
        ("PATCH", lambda queue: queue.update_settings(attempts_max=2), [30, 30, 30]),
        ("DELETE", lambda queue: queue.delete(), [30, 30, 30]),
    ],
)
def test_only_reads_and_sends_leave_a_frozen_node_early(queue, freeze, method, call, expected):
    timeouts = freeze(method)
    call(queue)
    assert timeouts == expected


def test_a_poll_gets_its_wait_on_top(queue, freeze):
    job = queue.job(queue.send(1, output=True))
    queue.work(lambda _: 2, until_empty=True)
    timeouts = freeze("GET", "waitMs=20000")
    assert job.result() == 2
    assert timeouts == [32, 44, 50]


def test_a_chosen_timeout_is_kept(node, queue, freeze):
    timeouts = freeze("POST")
    Client(node.url, timeout=30).queue(queue.name).send(1)
    assert timeouts == [30, 30, 30]


def test_the_second_attempt_waits_in_full_if_it_may_be_the_last(node, queue, freeze):
    timeouts = freeze("POST")
    Client(node.url, retry_for=20).queue(queue.name).send(1)
    assert timeouts == [12, 30, 30]


def test_a_client_without_retries_waits_in_full(node, queue, freeze):
    timeouts = freeze("POST")
    with pytest.raises(PicoError):
        Client(node.url, retry_for=0).queue(queue.name).send(1)
    assert timeouts == [30]


@pytest.mark.parametrize(("fault", "seconds"), [(STOPPING, 0), (unavailable("the disk is full"), 1)])
def test_only_a_stopping_node_is_asked_again_before_retry_after(start_proxy, name, pauses, fault, seconds):
    assert Client(start_proxy(first(1, fault)).url).stream(name).append("a", create=True) == 0
    assert [round(pause) for pause in pauses] == [seconds]


@pytest.mark.parametrize("fault", [respond(503, '{"error": "upstream_reset"}'), respond(503, cache_control="no-store")])
def test_a_503_from_a_gateway_does_not_prove_that_nothing_happened(start_proxy, queue, fault):
    with pytest.raises(PicoError) as caught:
        Client(start_proxy(first(1, fault)).url).queue(queue.name).purge()
    assert caught.value.outcome_unknown


def test_waiting_appends_keep_their_order_and_can_be_cancelled(start_proxy, pico, name):
    pico.stream(name).create()
    has_moved = threading.Event()
    proxy = start_proxy(lambda request: STOPPING if "first" in request.body and not has_moved.is_set() else PASS)
    stream = Client(proxy.url).stream(name)
    tasks = []

    async def start(call):
        tasks.append(asyncio.create_task(call))
        await asyncio.to_thread(wait_until, lambda: len(proxy.requests) > 1)

    async def main():
        for text in ("first", "cancelled", "second", "third"):
            await start(stream.append_async(text))
        await start(stream.close_async())
        cancelled = tasks.pop(1)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        has_moved.set()
        return await asyncio.gather(*tasks)

    assert asyncio.run(main()) == [0, 1, 2, None]


@pytest.fixture
def held(monkeypatch):
    """Holds the append of "held", as a node does during a move, until the returned event is set."""
    real_send = Connections.send
    release = threading.Event()

    def send(self, method, url, headers, body, timeout, attempt):
        if b"held" in (body or b""):
            release.wait(30)
        return real_send(self, method, url, headers, body, timeout, attempt)

    monkeypatch.setattr(Connections, "send", send)
    yield release
    release.set()


def test_appends_and_a_close_stay_behind_a_held_append(pico, name, held):
    stream = pico.stream(name)
    stream.create()

    async def main():
        tasks = []
        for text in ("held", "second", "third"):
            await asyncio.sleep(0.05)
            tasks.append(asyncio.create_task(stream.append_async(text)))
        asyncio.get_running_loop().call_later(0.05, held.set)
        await stream.close_async()
        return await asyncio.gather(*tasks)

    assert asyncio.run(main()) == [0, 1, 2]


def test_retry_for_bounds_the_wait_behind_a_held_append(node, name, held):
    stream = Client(node.url, retry_for=0.1).stream(name)
    stream.create()

    async def main():
        first_append = asyncio.create_task(stream.append_async("held"))
        await asyncio.sleep(0.05)
        second_seq = await stream.append_async("second")
        held.set()
        return [await first_append, second_seq]

    assert asyncio.run(main()) == [1, 0]


def test_a_rejected_burst_of_uncombined_appends_is_retried_together(start_proxy, pico, name, monkeypatch):
    count = 20
    pico.stream(name).create()
    stream = Client(start_proxy(first(count, STOPPING)).url).stream(name)
    real_send = Connections.send
    all_in_flight = threading.Barrier(count, timeout=20)

    def send(*args):
        all_in_flight.wait()
        return real_send(*args)

    async def main():
        return await asyncio.gather(*(stream.append_async("a", create=True) for _ in range(count)))

    with monkeypatch.context() as patch:
        patch.setattr(Connections, "send", send)
        assert sorted(asyncio.run(main())) == list(range(count))


def test_a_blocking_call_on_the_event_loop_does_not_wait_for_that_loop(node, name, held, monkeypatch):
    monkeypatch.setattr(_waiting_appends, "SILENCE_SECONDS_MAX", 3600)
    stream = Client(node.url, retry_for=3600).stream(name)
    stream.create()

    async def main():
        append = asyncio.create_task(stream.append_async("held"))
        await asyncio.sleep(0)
        held.set()
        closing = threading.Thread(target=stream.close, daemon=True)
        closing.start()
        closing.join(20)
        return closing.is_alive(), await append

    assert asyncio.run(main()) == (False, 0)


def test_a_spike_of_uncombined_appends_to_a_slow_store_soon_overlaps(pico, name, monkeypatch):
    count = 20
    stream = pico.stream(name)
    stream.create()
    real_send = Connections.send
    all_called = threading.Event()
    rest_in_flight = threading.Barrier(count - 7, timeout=20)
    single_requests = []

    def send(*args):
        all_called.wait(30)
        if len(single_requests) < 7:
            single_requests.append(args)
        else:
            rest_in_flight.wait()
        return real_send(*args)

    async def main():
        tasks = []
        for _ in range(count):
            tasks.append(asyncio.create_task(stream.append_async("a", create=True)))
            await asyncio.sleep(0.001)
        all_called.set()
        return await asyncio.gather(*tasks)

    with monkeypatch.context() as patch:
        patch.setattr(Connections, "send", send)
        patch.setattr(_waiting_appends, "time", SimpleNamespace(monotonic=lambda: 0.1 * len(single_requests)))
        assert sorted(asyncio.run(main())) == list(range(count))
