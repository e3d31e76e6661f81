"""Uploading payloads, through the node and to an object store."""

import asyncio
import gzip
import http.server
import io
import json
import os

import pytest

from picomq_client import Client, PicoError
from support.proxy import LOSE_RESPONSE, PASS, first, respond
from support.servers import serving

#: Several chunks, the last of which is short.
DATA = bytes(range(256)) * 2500


@pytest.fixture
def stream(pico, name):
    stream = pico.stream(name)
    stream.create()
    return stream


def test_each_kind_of_source_arrives_whole(stream, tmp_path):
    path = tmp_path / "scan é.png"
    path.write_bytes(DATA)
    reading, writing = os.pipe()
    os.write(writing, b"piped")
    os.close(writing)
    with open(path, "rb") as file, open(reading, "rb") as pipe:
        file.seek(10)
        assert [stream.append_payload(source) for source in (DATA, b"", path, file, pipe)] == [0, 1, 2, 3, 4]
    found = [(record.payload.read(), record.payload.file_name) for record in stream.read()]
    assert found == [(DATA, None), (b"", None), (DATA, path.name), (DATA[10:], path.name), (b"piped", None)]


def test_a_file_that_is_read_decompressed_loses_its_suffix(stream, tmp_path):
    path = tmp_path / "rows.csv.gz"
    path.write_bytes(gzip.compress(DATA))
    with gzip.open(path) as file:
        stream.append_payload(file)
    stream.append_payload(path)
    found = [(record.payload.read(), record.payload.file_name) for record in stream.read()]
    assert found == [(DATA, "rows.csv"), (path.read_bytes(), "rows.csv.gz")]


def test_a_group_gets_the_payload_of_a_topic_with_its_key_and_headers(pico, name):
    topic = pico.topic(name)
    topic.create(partitions=3)
    asyncio.run(topic.append_payload_async(DATA, key=b"\xff", headers={"from": "ada"}, content_type="image/png", file_name="a.png"))
    with pico.group(name).consume(name, follow=False) as consumer:
        [record] = consumer
    [read] = topic.read()
    assert (record.key, record.headers["from"], record.segment) == (b"\xff", "ada", read.segment)
    assert (record.payload.content_type, record.payload.file_name, record.payload.read()) == ("image/png", "a.png", DATA)


@pytest.mark.parametrize("request_start", ["POST /_sys/payloads", "PUT /_sys/payloads/", "POST /test-"])
def test_a_lost_response_stores_the_record_once(start_proxy, stream, request_start):
    def matches(request):
        return f"{request.method} {request.path}".startswith(request_start)

    proxy = start_proxy(first(1, LOSE_RESPONSE, matches))
    Client(proxy.url).stream(stream.name).append_payload(b"once")
    assert len([request for request in proxy.requests if matches(request)]) == 2
    assert [record.payload.read() for record in stream.read()] == [b"once"]


def test_the_store_gets_no_token_and_its_errors_are_told_apart(start_proxy, stream):
    responses = [(503, b"<Code>SlowDown</Code>"), (400, b"<Code>BadDigest</Code><Message>no match</Message>")]
    uploads = []

    class Store(http.server.BaseHTTPRequestHandler):
        def do_PUT(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            uploads.append((self.path, self.headers["authorization"], self.headers["x-signed"], body))
            status, text = responses.pop(0)
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(text)

    with serving(Store) as store:
        reservation = json.dumps({"ticket": "t", "upload": {"url": f"{store.url}/a%2Fb?signature=1", "headers": {"x-signed": "yes"}}})
        proxy = start_proxy(lambda request: respond(201, reservation) if request.path == "/_sys/payloads" else PASS)
        with pytest.raises(PicoError, match="BadDigest, no match; nothing was stored") as raised:
            Client(proxy.url, "secret").stream(stream.name).append_payload(DATA)
    assert raised.value.code == "payload_mismatch"
    assert uploads == [("/a%2Fb?signature=1", None, "yes", DATA)] * 2


@pytest.mark.parametrize(("second_read", "expected"), [(b"", "no longer has"), (b"b", "SHA-256|hash"), (OSError("bad disk"), "^bad disk$")])
def test_a_file_that_changes_or_fails_during_the_upload_stores_nothing(stream, second_read, expected):
    reads = [b"a", second_read]

    class ChangingFile(io.BytesIO):
        def read(self, size):
            if size > 0 and isinstance(reads[0], OSError):
                raise reads[0]
            return reads.pop(0) if size > 0 else b""

    with pytest.raises((PicoError, OSError), match=expected):
        stream.append_payload(ChangingFile(b"a"))
    assert list(stream.read()) == []


def test_text_is_rejected_because_it_could_be_a_path_or_the_content(stream):
    for source in ("scan.png", io.StringIO("text")):
        with pytest.raises(TypeError, match=r"pathlib\.Path"):
            stream.append_payload(source)


def test_the_error_for_a_large_record_mentions_payloads(start_proxy, stream):
    with pytest.raises(PicoError, match=r"too large for a proxy.*as a payload"):
        Client(start_proxy(lambda request: respond(413)).url).stream(stream.name).append("small")
    with pytest.raises(PicoError, match="as a payload") as raised:
        stream.append(bytes(33 * 1024 * 1024))
    assert raised.value.code == "payload_too_large"
