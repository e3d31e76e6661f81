"""A binary page gives the same records as one in JSON."""

import base64
import json

import pytest

from picomq_client import Client, PicoError, Record
from picomq_client._pages import decode_page
from support.payloads import append_payload
from support.proxy import respond

NOT_UTF8 = base64.b64encode(b"\xff\xfe").decode()
RECORDS = [
    {"body": "plain"},
    {"key": "", "body": ""},
    {"key": "\ufeffZürich", "body": None},
    {"key_b64": NOT_UTF8, "body_b64": NOT_UTF8, "event_time": 1_709_294_400_001},
    {"body": "early", "event_time": 0},
    {"body": "x" * 200_000, "headers": [{"name": "a", "value": "1"}, {"name": "a", "value": "東京"}]},
    {"key": "k", "body": None, "headers": [{"name": "ü", "value": None}, {"name": "b", "value_b64": NOT_UTF8}, {"name": "c", "value": ""}]},
]


def fill(node, name, create_headers=None):
    node.request("PUT", f"/{name}", headers=create_headers)
    node.request("POST", f"/{name}", {"records": RECORDS}, headers={"content-type": "application/vnd.picomq.batch+json"})


@pytest.mark.parametrize("create_headers", [None, {"pico-partitions": "3"}], ids=["stream", "topic"])
def test_every_attribute_is_the_same_as_from_json(node, pico, name, create_headers):
    fill(node, name, create_headers)
    documents = node.request("GET", f"/{name}?bytes=1000000").json()
    assert len(documents) == len(RECORDS)

    def attributes(records):
        return {(record.segment, record.seq): {**vars(record), "headers": record.headers} for record in records}

    assert attributes(pico.stream(name).read()) == attributes(Record(None, document) for document in documents)


def test_only_a_real_claim_check_has_a_payload(node, pico, name):
    stream = pico.stream(name)
    stream.append("before", create=True)
    append_payload(node, stream.name, b"large")
    [_, real] = stream.read()
    stream.append(real.body)
    assert [record.payload and record.payload.read() for record in stream.read()] == [None, b"large", None]
    assert [(record.payload, record.json()) for record in stream.read(2)] == [(None, json.loads(real.body))]


@pytest.mark.parametrize("create_headers", [None, {"pico-partitions": "1"}], ids=["stream", "topic"])
def test_a_page_with_payloads_is_downloaded_once(node, pico, start_proxy, name, create_headers):
    node.request("PUT", f"/{name}", headers=create_headers)
    stream = pico.stream(name)
    stream.append("small")
    stream.append_payload(b"named", file_name="Zürich.txt")
    stream.append_payload(b"unnamed", headers={"pico-file-name": b"\xff"})
    proxy = start_proxy()
    [small, *records] = Client(proxy.url).stream(name).read()
    assert len(proxy.requests) == 1
    assert small.payload is None
    assert [(record.payload.file_name, record.payload.read()) for record in records] == [("Zürich.txt", b"named"), (None, b"unnamed")]


def test_a_reader_goes_on_between_pages_with_and_without_payloads(node, pico, name):
    stream = pico.stream(name)
    stream.append("before", create=True)
    reader = stream.read(follow=True)
    assert next(reader).text == "before"
    append_payload(node, stream.name, b"large")
    assert next(reader).payload.read() == b"large"
    stream.append("after")
    assert next(reader).text == "after"


def test_a_page_that_is_cut_or_too_long_is_rejected(node, name):
    fill(node, name)
    page = node.request("GET", f"/{name}?format=binary&event_times=true&count=5").data
    assert len(decode_page(page)) == 5
    for damaged in [page + b"\0", *(page[:length] for length in range(len(page)))]:
        with pytest.raises(ValueError, match="page"):
            decode_page(damaged)


def test_the_response_of_another_server_is_an_error(start_proxy, name):
    proxy = start_proxy(lambda request: respond(200, "<html></html>", pico_next_seq="1"))
    with pytest.raises(PicoError, match="is not a page of records") as caught:
        list(Client(proxy.url).stream(name).read())
    assert caught.value.code == "malformed_answer"
