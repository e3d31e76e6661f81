"""Batches whose records have different keys, and so go to several partitions or segments."""

import asyncio
import json
import threading
import time

import pytest

from picomq_client import Client, PicoError, _appends, _combined_appends, _waiting_appends
from picomq_client._http.connections import Connections
from support.proxy import LOSE_RESPONSE, PASS, first, respond

KINDS = ["pico-partitions", "pico-segments"]


def events(count):
    return [{"user": f"user-{number % 37}", "number": number} for number in range(count)]


def user_of(event):
    return event["user"]


def by_user(values):
    """The sort is stable, so two results are equal only if each user's events are in the same order."""
    return sorted(values, key=user_of)


def stored(stream):
    return by_user(json.loads(record.text) for record in stream.read())


def appends_through(proxy):
    return [request for request in proxy.requests if request.method == "POST"]


def append_together(stream, values):
    async def main():
        return await asyncio.gather(*(stream.append_async(value, key=user_of(value)) for value in values), return_exceptions=True)

    return asyncio.run(main())


@pytest.fixture(autouse=True)
def whole_bursts(monkeypatch):
    monkeypatch.setattr(_waiting_appends, "BURST_SECONDS_MAX", 3600)
    monkeypatch.setattr(_waiting_appends, "SILENCE_SECONDS_MAX", 3600)


@pytest.fixture
def proxy(start_proxy):
    return start_proxy()


@pytest.fixture(params=KINDS)
def topic(request, node, proxy, name):
    node.request("PUT", f"/{name}", headers={request.param: "4"})
    return Client(proxy.url, retry_for=600).stream(name)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_function_gives_each_value_its_key(topic, proxy, is_async):
    values = events(2000)
    if is_async:
        asyncio.run(topic.append_many_async(values, key=user_of))
    else:
        topic.append_many(values, key=user_of)
    assert len(appends_through(proxy)) == 2
    records = list(topic.read())
    assert by_user(json.loads(record.text) for record in records) == by_user(values)
    assert all(record.key == user_of(json.loads(record.text)) for record in records)
    assert len({record.segment for record in records}) == 4


def test_an_invalid_key_appends_nothing(pico, name):
    stream = pico.stream(name)
    stream.create()
    with pytest.raises(TypeError, match="the key is 7; pass a str or bytes"):
        stream.append_many([*["a"] * 1000, 7], key=lambda value: value)
    stream.append_many(["keyed", "keyless"], key=lambda value: b"k" if value == "keyed" else None)
    assert [record.key for record in stream.read()] == ["k", None]


def test_appends_that_begin_together_share_a_request_and_get_their_own_positions(topic, proxy):
    values = events(200)
    seqs = append_together(topic, values)
    assert len(appends_through(proxy)) == 1
    assert stored(topic) == by_user(values)
    assert dict(enumerate(seqs)) == {json.loads(record.text)["number"]: record.seq for record in topic.read()}


@pytest.mark.parametrize("rejected", [{0}, {1}, {5, 6, 59}], ids=["first", "second", "several"])
def test_rejected_appends_leave_the_others_of_a_burst_in_order(topic, rejected):
    async def main():
        times = [time.time() + (7200 if number in rejected else 0) for number in range(60)]
        calls = (topic.append_async(number, key="k", event_time=at) for number, at in enumerate(times))
        return await asyncio.gather(*calls, return_exceptions=True)

    outcomes = dict(enumerate(asyncio.run(main())))
    assert [outcomes.pop(number).outcome_unknown for number in rejected] == [False] * len(rejected)
    assert [(int(record.text), record.seq) for record in topic.read()] == list(outcomes.items())


def test_a_shared_request_whose_response_is_lost_is_stored_once(topic, proxy):
    topic.append_many(events(1), key=user_of)
    proxy.rule = first(2, LOSE_RESPONSE)
    assert append_together(topic, events(50)[1:]) == [None] * 49
    assert stored(topic) == by_user(events(50))


@pytest.mark.parametrize("is_new_client", [False, True])
@pytest.mark.parametrize("partitions", [1, 2])
def test_a_retry_is_stored_once_if_partitions_are_added_before_it(node, proxy, name, partitions, is_new_client):
    node.request("PUT", f"/{name}", headers={"pico-partitions": str(partitions)})
    topic = Client(proxy.url).stream(name)
    topic.append_many(events(1), key=user_of)
    if is_new_client:
        topic = Client(proxy.url).stream(name)

    def grow(request):
        node.request("PATCH", f"/_streams/{name}", {"partitions": 8})
        return PASS

    rules = [grow, lambda request: LOSE_RESPONSE]
    proxy.rule = lambda request: rules.pop()(request) if rules else PASS
    topic.append_many(events(100)[1:], key=user_of)
    assert stored(topic) == by_user(events(100))


def test_a_new_client_uses_all_partitions_of_a_topic_that_has_just_grown(node, pico, name):
    node.request("PUT", f"/{name}", headers={"pico-partitions": "2"})
    node.request("PATCH", f"/_streams/{name}", {"partitions": 4})
    topic = pico.stream(name)
    topic.append_many(events(100), key=user_of)
    assert len({record.segment for record in topic.read()}) == 4


@pytest.mark.parametrize(("sizes", "request_count"), [({}, 25), ({0: 2000}, 26), ({48: 2000}, 26)], ids=["even", "large first", "large"])
def test_a_large_burst_is_sent_in_order_batch_by_batch(topic, proxy, monkeypatch, sizes, request_count):
    monkeypatch.setattr(_combined_appends, "COMBINED_BYTES_MAX", 1000)
    monkeypatch.setattr(_waiting_appends, "BACKLOG_TURNS_MAX", 4)
    values = [{**event, "text": "x" * sizes.get(event["number"], 170)} for event in events(100)]
    append_together(topic, values)
    assert len(appends_through(proxy)) == request_count
    assert stored(topic) == by_user(values)


def test_requests_in_flight_have_different_producer_ids(topic, proxy, monkeypatch):
    monkeypatch.setattr(_appends, "PRODUCER_IDS", 4)
    real_send = Connections.send
    all_in_flight = threading.Barrier(10, timeout=20)

    def send(*args):
        all_in_flight.wait()
        return real_send(*args)

    async def main():
        await asyncio.gather(*(topic.append_async("a", key="k", create=True) for _ in range(10)))

    with monkeypatch.context() as patch:
        patch.setattr(Connections, "send", send)
        asyncio.run(main())
    assert len({request.headers["pico-producer-id"] for request in appends_through(proxy)}) == 10


def make_one_segment_refuse(node, topic, proxy):
    """Gives the segment of one key a higher sequence than the handle's. Returns that segment."""
    topic.append_many(events(1), key=user_of)
    stamp = {name: value for name, value in appends_through(proxy)[-1].headers.items() if name.startswith("pico-producer-")}
    node.request("POST", topic.name, events(2)[1], headers={**stamp, "pico-producer-seq": "9", "pico-key": "user-1"})
    return next(record.segment for record in topic.read() if record.key == "user-1")


def test_a_segment_that_refuses_fails_only_its_own_calls(node, topic, proxy):
    refusing = make_one_segment_refuse(node, topic, proxy)
    values = events(100)[2:]
    outcomes = append_together(topic, values)
    records = {json.loads(record.text)["number"]: record for record in topic.read()}
    seqs = {value["number"]: outcome for value, outcome in zip(values, outcomes, strict=True) if not isinstance(outcome, PicoError)}
    assert seqs == {number: record.seq for number, record in records.items() if number >= 2}
    assert {records[number].segment for number in seqs} == {0, 1, 2, 3} - {refusing}


def test_calls_do_not_wait_for_the_retries_of_another_segment(node, topic, proxy, monkeypatch):
    make_one_segment_refuse(node, topic, proxy)
    real_attempt = topic._transport.attempt

    def attempt(request):
        try:
            return real_attempt(request)
        except PicoError as error:
            error.code = "unknown_outcome"
            error.is_temporary = True
            raise

    monkeypatch.setattr(topic._transport, "attempt", attempt)

    async def main():
        calls = [asyncio.create_task(topic.append_async(value, key=user_of(value))) for value in events(39)[2:]]
        done, _ = await asyncio.wait(calls, timeout=20, return_when=asyncio.FIRST_COMPLETED)
        # The last call has the key of the segment that fails.
        return [type(call.result()) for call in done], calls[-1].done()

    result_types, has_last_ended = asyncio.run(main())
    assert (set(result_types), has_last_ended) == ({int}, False)


def fence_one_segment(node, topic, proxy):
    """Another client takes the producer id of the handle, but only in the segment of one key."""
    topic.append_many(events(1), key=user_of)
    stamp = appends_through(proxy)[-1].headers
    epoch = int(stamp["pico-producer-epoch"]) + _appends.EPOCH_SPREAD
    headers = {"pico-producer-id": stamp["pico-producer-id"], "pico-producer-epoch": str(epoch), "pico-producer-seq": "0"}
    node.request("POST", topic.name, events(2)[1], headers={**headers, "pico-key": "user-1"})


def test_only_the_records_of_a_segment_that_fences_the_batch_are_sent_again(node, topic, proxy):
    fence_one_segment(node, topic, proxy)
    seqs = append_together(topic, events(100)[2:])
    assert stored(topic) == by_user(events(100))
    seqs_by_number = {json.loads(record.text)["number"]: record.seq for record in topic.read()}
    assert seqs == [seqs_by_number[number] for number in range(2, 100)]


@pytest.mark.parametrize("faults", [[LOSE_RESPONSE], [PASS, respond(413)]], ids=["lost response", "rest rejected"])
def test_a_batch_that_is_partly_stored_fails_with_an_unknown_outcome(node, topic, proxy, faults):
    fence_one_segment(node, topic, proxy)
    left = list(faults)
    proxy.rule = lambda request: left.pop(0) if left else PASS
    with pytest.raises(PicoError) as caught:
        topic.append_many(events(100)[2:], key=user_of)
    assert caught.value.outcome_unknown
    numbers = [value["number"] for value in stored(topic)]
    assert 2 < len(numbers) == len(set(numbers)) < 100
