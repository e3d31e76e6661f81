"""`Stream.erase`, on a real node and against scripted responses. A real erasure takes over a minute to be gone."""

import asyncio
import base64
import contextlib
import http.server
import json

import pytest

from picomq_client import Client, PicoError, _erasure
from support.servers import serving
from support.waiting import wait_until

STARTED = {
    "id": 40,
    "historyTag": "7-0",
    "startedAtMs": 1_760_000_000_000,
    "milestone": "started",
    "stage": "records",
    "keyCount": 1,
    "recordCount": 0,
    "note": "",
    "isFailing": False,
    "unreached": ["backups"],
}
UNREADABLE = {**STARTED, "milestone": "unreadable", "stage": "store", "recordCount": 3}
GONE = {**UNREADABLE, "milestone": "gone", "stage": "done"}
RUNNING = (409, "conflict", "erasure_running")
STOPPING = (503, "unavailable", "node_stopping")
NO_ERASURE = (404, "not_found", "no_erasure")
NO_STREAM = (404, "not_found", "no_stream")
CUT = None


class Script:
    """Gives one reply to each request, and repeats the last one."""

    def __init__(self, replies):
        self.replies = list(replies)
        self.methods = []
        self.paths = []
        self.keys = []

    def respond(self, handler):
        self.methods.append(handler.command)
        self.paths.append(handler.path)
        if handler.command == "POST":
            body = json.loads(handler.rfile.read(int(handler.headers["content-length"])))
            self.keys += [base64.b64decode(key) for key in body["keys_b64"]]
        reply = self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]
        if reply is CUT:
            return
        is_status = isinstance(reply, dict)
        handler.send_response_only(200 if is_status else reply[0])
        if not is_status:
            handler.send_header("pico-subcode", reply[2])
        handler.end_headers()
        handler.wfile.write(json.dumps(reply if is_status else {"error": reply[1], "message": reply[2]}).encode())


@pytest.fixture
def scripted(monkeypatch):
    monkeypatch.setattr(_erasure, "POLL_SECONDS", 0.001)
    with contextlib.ExitStack() as cleanups:

        def start(*replies, **options):
            script = Script(replies)

            class Handler(http.server.BaseHTTPRequestHandler):
                def do_GET(self):
                    script.respond(self)

                def do_POST(self):
                    script.respond(self)

            server = cleanups.enter_context(serving(Handler))
            return script, cleanups.enter_context(Client(server.url, **options)).stream("/signups")

        yield start


def test_a_node_erases_text_and_binary_keys(pico, name):
    stream = pico.stream(name)
    for key in ["c1", "c2", b"\xff", "c"]:
        stream.append("x", key=key, create=True)
    assert stream.erasure_status() is None
    status = asyncio.run(stream.erase_async(["c2", b"\xff"], until="unreadable"))
    assert (status.milestone, status.key_count, status.record_count) == ("unreadable", 2, 2)
    assert [record.seq for record in stream.read()] == [0, 3]
    assert stream.erasure_status().id == status.id


@pytest.mark.parametrize("options", [{}, {"until": "unreadable"}, {"until": "started"}])
def test_it_returns_at_the_milestone(scripted, options):
    _, stream = scripted(STARTED, STARTED, UNREADABLE, {**UNREADABLE, "isFailing": True}, GONE)
    assert stream.erase(["c2"], **options).milestone == options.get("until", "gone")


@pytest.mark.parametrize(("keys", "sent"), [("c2", [b"c2"]), (b"\xff\0", [b"\xff\0"]), (iter(["é", b"a"]), ["é".encode(), b"a"])])
def test_text_or_bytes_are_one_key(scripted, keys, sent):
    script, stream = scripted(GONE)
    stream.erase(keys)
    assert script.keys == sent


@pytest.mark.parametrize("keys", [[], "", ["c2", b""], [7], 7, None, {"c2": 1}, ["\ud800"], ["c2"] * 10_001])
def test_bad_keys_are_refused_before_any_request(scripted, keys):
    script, stream = scripted(GONE)
    with pytest.raises((TypeError, ValueError)):
        stream.erase(keys)
    assert script.methods == []


def test_an_unknown_milestone_is_refused_before_any_request(scripted):
    script, stream = scripted(GONE)
    with pytest.raises(ValueError, match="started, unreadable, gone"):
        stream.erase("c2", until="done")
    assert script.methods == []


def test_it_waits_for_a_running_erasure_and_then_starts_its_own(scripted):
    script, stream = scripted(RUNNING, {**UNREADABLE, "id": 30}, {**GONE, "id": 30}, RUNNING, {**GONE, "id": 35}, STARTED, GONE)
    assert stream.erase("c2").id == 40
    assert script.methods == ["POST", "GET", "GET", "POST", "GET", "POST", "GET"]


def test_a_start_is_repeated_if_it_has_had_no_effect_but_not_if_its_response_was_lost(scripted):
    script, stream = scripted(STOPPING, CUT, GONE)
    with pytest.raises(PicoError, match="erase the keys again") as raised:
        stream.erase("c2")
    assert raised.value.outcome_unknown
    assert script.methods == ["POST", "POST"]


def test_the_wait_outlasts_the_retries_of_the_client(scripted):
    _, stream = scripted(STARTED, CUT, STOPPING, CUT, GONE, retry_for=0)
    assert stream.erase("c2").milestone == "gone"


def test_it_follows_its_own_request_whatever_id_the_server_shows_meanwhile(scripted):
    own = {"requestId": 3, "reached": ["2 dead letters"]}
    script, stream = scripted({**STARTED, **own}, {**GONE, **own, "id": 41, "recordCount": 4})
    status = stream.erase("c2")
    assert (status.id, status.request_id, status.record_count, status.reached) == (40, 3, 4, ("2 dead letters",))
    assert script.paths == ["/_sys/erase/signups", "/_sys/erase/signups?request=3"]


def test_a_request_whose_counts_the_server_has_forgotten_keeps_those_that_were_last_seen(scripted):
    _, stream = scripted({**UNREADABLE, "requestId": 3}, {**GONE, "requestId": 3, "keyCount": 0, "recordCount": 0})
    status = stream.erase("c2")
    assert (status.milestone, status.record_count) == ("gone", 3)


def test_a_later_erasure_shows_that_ours_is_gone(scripted):
    _, stream = scripted(STARTED, UNREADABLE, {**STARTED, "id": 41})
    status = stream.erase("c2")
    assert (status.id, status.milestone, status.record_count) == (40, "gone", 3)


@pytest.mark.parametrize(
    "reply",
    [
        {**GONE, "id": 39},
        {**GONE, "startedAtMs": 1},
        {**GONE, "id": 41, "historyTag": "8-0"},
        {**GONE, "historyTag": "7-1f"},
        NO_ERASURE,
        NO_STREAM,
    ],
)
def test_a_deleted_or_restored_stream_does_not_show_that_ours_is_gone(scripted, reply):
    _, stream = scripted(STARTED, reply)
    with pytest.raises(PicoError, match="no longer shows erasure 40") as raised:
        stream.erase("c2")
    assert raised.value.code == "unknown_outcome"


@pytest.mark.parametrize(
    ("replies", "message"), [([STARTED], "goes on"), ([STARTED, STOPPING], "goes on"), ([RUNNING, UNREADABLE], "has not started")]
)
def test_a_timeout_says_whether_the_erasure_has_started(scripted, replies, message):
    _, stream = scripted(*replies)
    with pytest.raises(TimeoutError, match=message):
        stream.erase("c2", timeout=0.05)


def test_the_async_wait_can_be_cancelled(scripted):
    script, stream = scripted(STARTED)

    async def cancel_during_the_wait():
        erasing = asyncio.create_task(stream.erase_async("c2"))
        await asyncio.to_thread(wait_until, lambda: "GET" in script.methods)
        erasing.cancel()
        await erasing

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(cancel_during_the_wait())


def test_the_status_of_a_missing_stream_is_an_error(pico, name):
    with pytest.raises(PicoError) as raised:
        pico.stream(name).erasure_status()
    assert raised.value.code == "not_found"
