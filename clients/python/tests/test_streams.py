"""Appends, reads and payloads."""

import asyncio
import os
import threading
import time
from datetime import date, datetime, timedelta, timezone

import pytest
import urllib3

from picomq_client import Client, PicoError, _payload
from support.payloads import append_payload
from support.proxy import DROP, LOSE_RESPONSE, PASS, first, respond


@pytest.fixture
def stream(pico, name):
    return pico.stream(name)


def texts(reader):
    return [record.text for record in reader]


NOON = datetime(2024, 3, 1, 12, tzinfo=timezone.utc)


def test_event_times_come_back_and_survive_another_append(stream):
    noon = NOON.timestamp()
    stream.append("a", event_time=NOON.astimezone(timezone(timedelta(hours=2))), create=True)
    stream.append("b")
    stream.append_many([{"at": noon + index / 1000} for index in range(1000)], event_time=lambda value: value["at"])
    asyncio.run(stream.append_async("c", event_time=0))
    records = list(stream.read())
    assert [record.event_time for record in records] == [noon, None, *((noon * 1000 + index) / 1000 for index in range(1000)), 0]
    seq = stream.append(records[9].body, event_time=records[9].event_time)
    assert next(iter(stream.read(seq))).event_time == records[9].event_time


@pytest.mark.parametrize(
    ("event_time", "error", "message"),
    [
        (NOON.replace(tzinfo=None), ValueError, "no time zone"),
        (1_709_294_400_000, ValueError, "looks like milliseconds"),
        (20240301, ValueError, "a date or a year"),
        (2024.0, ValueError, "a date or a year"),
        (-1, ValueError, "before 1970"),
        ("2024-03-01T12:00:00Z", TypeError, "fromisoformat"),
        (date(2024, 3, 1), TypeError, "pass a datetime"),
        (float("nan"), TypeError, "pass a datetime"),
    ],
)
def test_an_ambiguous_event_time_is_refused(stream, event_time, error, message):
    with pytest.raises(error, match=message):
        stream.append("a", event_time=event_time)


def test_an_event_time_in_1970_that_was_read_can_be_appended_again(stream):
    stream.append("a", event_time=datetime(1970, 1, 2, tzinfo=timezone.utc), create=True)
    stream.append("b", event_time=next(iter(stream.read())).event_time)
    assert [record.event_time for record in stream.read()] == [86_400, 86_400]


def test_append_many_stores_nothing_if_a_later_event_time_is_in_the_future(node, stream):
    stream.create()
    times = [time.time() + (7200 if index == 1200 else 0) for index in range(1500)]
    with pytest.raises(ValueError, match="value 1200"):
        stream.append_many(times, event_time=lambda value: value)
    assert texts(stream.read()) == []
    node.request("PATCH", f"/_streams{stream.name}", {"kafkaTimestampAheadMs": 86_400_000})
    stream.append_many(times, event_time=lambda value: value, event_time_ahead_max=timedelta(days=1))
    assert len(texts(stream.read())) == 1500


def test_append_many_reads_each_value_before_a_generator_changes_it(stream):
    def rows():
        row = {}
        for number in range(3):
            row["n"] = number
            yield row

    stream.append_many(rows(), key=lambda row: str(row["n"]), event_time=lambda row: 1_700_000_000 + row["n"], create=True)
    stored = [(record.text, record.key, record.event_time) for record in stream.read()]
    assert stored == [(f'{{"n":{number}}}', str(number), 1_700_000_000 + number) for number in range(3)]


def test_erase_reads_each_key_before_a_generator_changes_it(stream):
    def keys():
        key = bytearray()
        for text in (b"a", b"b"):
            key[:] = text
            yield key

    stream.append_many(["a", "b", "c"], key=str, create=True)
    stream.erase(keys(), until="unreadable")
    assert texts(stream.read()) == ["c"]


def test_append_many_reports_that_requests_before_a_rejected_one_are_stored(start_proxy, name):
    proxy = start_proxy()
    proxy.rule = lambda request: respond(413) if "large" in request.body else PASS
    stream = Client(proxy.url).stream(name)
    with pytest.raises(PicoError) as caught:
        stream.append_many([*["small"] * 1000, "large"], create=True)
    assert caught.value.outcome_unknown
    assert texts(stream.read()) == ["small"] * 1000


def test_records_come_back_as_they_were_appended(stream):
    before = time.time()
    assert stream.append("line\u2028break\x85", create=True, key="k", headers={"lang": "é"}) == 0
    assert stream.append({"big": 2**70}) == 1
    assert stream.append(b"\xff") == 2
    text, value, binary = stream.read()
    assert (text.text, text.key, text.headers, text.seq, text.segment) == ("line\u2028break\x85", "k", {"lang": "é"}, 0, None)
    assert before - 1 < text.timestamp < time.time() + 1
    assert (value.json(), binary.body, binary.text) == ({"big": 2**70}, b"\xff", "\ufffd")


def test_ensure_keeps_what_an_operator_has_set(node, stream):
    assert stream.ensure()
    node.request("PATCH", f"/_streams{stream.name}", {"retentionMs": 60_000, "partitions": 2})
    with pytest.raises(PicoError, match="call ensure instead of create"):
        stream.create()
    assert not stream.ensure(content_type="application/json")
    stream.close()
    assert not asyncio.run(stream.ensure_async())
    headers = node.request("HEAD", stream.name).headers
    assert (headers["content-type"], headers["pico-retention-ms"], headers["pico-partitions"]) == ("application/json", "60000", "2")


def test_ensure_rejects_a_setting_that_cannot_be_changed(stream):
    assert stream.ensure(content_type="text/plain", ttl=3600)
    assert not stream.ensure(content_type="Text/Plain; charset=utf-8", ttl=3600)
    for settings, difference in [({"ttl": 60}, "a TTL of 3600 s"), ({"content_type": "application/json"}, "the content type text/plain")]:
        with pytest.raises(PicoError, match=f"{difference}, which cannot be changed") as raised:
            stream.ensure(**settings)
        assert raised.value.code == "conflict"


def test_a_stream_is_created_closed_and_deleted(node, stream):
    with pytest.raises(PicoError, match="nothing was stored"):
        stream.append("too early")
    assert stream.create(content_type="text/plain", ttl=3600)
    assert not stream.create(content_type="text/plain", ttl=3600)
    assert node.request("HEAD", stream.name).headers["pico-ttl"] == "3600"
    stream.close()
    stream.close()
    with pytest.raises(PicoError) as caught:
        stream.append("too late")
    assert (caught.value.code, caught.value.outcome_unknown) == ("closed", False)
    assert [stream.delete(), stream.delete()] == [True, False]


def test_a_name_stays_one_name_whatever_its_characters(node, pico, name):
    pico.stream(f"{name}//a b?x=1#%2F+é").append("found", create=True)
    assert [item["name"] for item in node.request("GET", f"/?prefix=/{name}").json()["items"]] == [f"/{name}//a b?x=1#%2F+é"]
    for invalid in ["/chats/../other", "/_sys/queues/emails", ""]:
        with pytest.raises(ValueError, match="invalid stream name"):
            pico.stream(invalid)


def test_a_read_starts_anywhere_and_another_goes_on_from_its_position(stream):
    stream.append_many(map(str, range(5)), create=True)
    assert [texts(stream.read(3)), texts(stream.read(last=1)), texts(stream.read("now"))] == [["3", "4"], ["4"], []]
    reader = stream.read()
    assert next(reader).text == "0"
    assert texts(stream.read(str(reader.position))) == ["1", "2", "3", "4"]


def test_a_read_has_every_page(stream):
    values = [f"{number:01000}" for number in range(2500)]
    stream.append_many(values, create=True)
    assert texts(stream.read()) == values


def test_a_read_starts_after_a_trim_but_does_not_skip_one_silently(node, stream):
    stream.append_many(["c", "d", "e"], create=True)
    node.request("POST", stream.name, headers={"pico-trim-seq": "2"})
    assert texts(stream.read()) == ["e"]
    with pytest.raises(PicoError) as caught:
        texts(stream.read(1))
    assert caught.value.code == "offset_gone"


def test_following_gets_each_record_once_through_faults_and_ends_at_the_close(start_proxy, stream):
    stream.create()
    faults = [PASS, DROP, PASS, LOSE_RESPONSE, respond(503), PASS, {"kind": "cut", "bodyBytes": 5}]
    proxy = start_proxy(lambda request: faults.pop(0) if faults else PASS)

    def write():
        for number in range(20):
            stream.append(str(number))
            time.sleep(0.03)
        stream.close()

    writer = threading.Thread(target=write)
    writer.start()
    assert texts(Client(proxy.url, retry_for=0).stream(stream.name).read(follow=True)) == [str(number) for number in range(20)]
    writer.join()


def test_a_reader_notices_that_its_stream_was_created_again(stream):
    stream.append("old", create=True)
    reader = stream.read(follow=True)
    next(reader)
    stream.delete()
    stream.append_many(["new 1", "new 2"], create=True)
    with pytest.raises(PicoError, match="deleted and created again"):
        next(reader)


def test_a_read_starts_at_the_id_of_a_server_sent_event(node, stream):
    stream.append("old 1", create=True)
    with urllib3.PoolManager() as pool:
        events = pool.request("GET", f"{node.url}{stream.name}?live=sse", preload_content=False)
        event_id = next(line for line in next(events.stream()).splitlines() if line.startswith(b"id:"))[3:].strip().decode()
        events.close()
    stream.append("old 2")
    assert texts(stream.read(event_id)) == ["old 2"]
    stream.delete()
    stream.append_many(["new 1", "new 2"], create=True)
    assert texts(stream.read(event_id)) == ["new 1", "new 2"]


def test_a_topic_is_read_by_its_positions(node, stream):
    node.request("PUT", stream.name, headers={"pico-partitions": "3"})
    for number in range(6):
        stream.append(str(number), key=f"key-{number}")
    reader = stream.read()
    assert sorted(texts(reader)) == list("012345")
    stream.append("later", key="key-1")
    stream.close()
    [later] = stream.read(reader.position, follow=True)
    assert (later.text, later.segment in range(3)) == ("later", True)


def test_an_append_whose_response_is_lost_is_stored_once(start_proxy, stream):
    appender = Client(start_proxy(first(2, LOSE_RESPONSE)).url).stream(stream.name)
    assert appender.append("once", create=True) is None
    assert appender.append("next") == 1
    assert texts(stream.read()) == ["once", "next"]


def test_a_handler_downloads_a_payload_in_parts_through_a_broken_connection(node, start_proxy, queue, tmp_path, monkeypatch):
    monkeypatch.setattr(_payload, "PART_BYTES", 100_000)
    data = os.urandom(250_000)
    append_payload(node, f"/{queue.name}", data)
    proxy = start_proxy(first(1, {"kind": "cut", "bodyBytes": 1000}, lambda request: "range" in request.headers))
    seen = []

    def handler(job):
        job.payload.save(tmp_path / "scan.png")
        seen.append((job.payload.content_type, job.payload.read()))

    Client(proxy.url).queue(queue.name).work(handler, until_empty=True)
    assert seen == [("image/png", data)]
    assert [(path.name, path.read_bytes()) for path in tmp_path.iterdir()] == [("scan.png", data)]


def test_the_store_gets_no_token_and_its_wrong_bytes_are_not_saved(node, start_proxy, stream, tmp_path):
    stream.create()
    append_payload(node, stream.name, b"right")
    store = start_proxy(lambda request: respond(206, "wrong"))
    proxy = start_proxy(lambda request: respond(307, location=f"{store.url}/object?signature=1") if "range" in request.headers else PASS)
    [record] = Client(proxy.url, token="secret").stream(stream.name).read()
    with pytest.raises(PicoError) as caught:
        record.payload.save(tmp_path / "file")
    assert caught.value.code == "payload_mismatch"
    assert list(tmp_path.iterdir()) == []
    assert [(request.path, request.headers.get("authorization")) for request in store.requests] == [("/object?signature=1", None)]
