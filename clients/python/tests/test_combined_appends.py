"""Awaitable appends that wait behind another, and then share a request."""

import asyncio
import json
import struct
import threading
import time
from types import SimpleNamespace

import pytest

from picomq_client import Client, PicoError, _combined_appends, _waiting_appends
from picomq_client._http.connections import Connections
from support.proxy import LOSE_RESPONSE, PASS, first, respond
from support.waiting import wait_until

STOPPING = respond(503, json.dumps({"error": "unavailable", "message": "later"}), pico_subcode="node_stopping")
TEXTS = ["one", "two", "three"]


def is_batch(request):
    return "two" in request.body


async def until(condition):
    await asyncio.to_thread(wait_until, condition)


class Backlog:
    """Holds the append of "held" until the given appends wait behind it."""

    def __init__(self, proxy, name):
        self.proxy = proxy
        self.stream = Client(proxy.url, retry_for=600).stream(name)
        self.release = threading.Event()
        self.record_counts = []
        self.parts = []

    async def start(self, values):
        held = asyncio.create_task(self.stream.append_async("held"))
        await until(lambda: self.record_counts)
        tasks = []
        for value in values:
            append = self.stream.append_many_async if isinstance(value, list) else self.stream.append_async
            tasks.append(asyncio.create_task(append(value)))
            await asyncio.sleep(0.001)
        calls = self.stream._waiting.get()._backlog()
        await until(lambda: all(call.part is not None or not call.may_combine for call in calls))
        self.parts = [call.part for call in calls]
        self.release.set()
        await held
        return tasks

    def run(self, values):
        async def main():
            return await asyncio.gather(*await self.start(values), return_exceptions=True)

        return asyncio.run(main())

    def stored(self):
        return [record.text for record in self.stream.read() if record.text != "held"]


@pytest.fixture
def backlog(start_proxy, name, monkeypatch):
    backlog = Backlog(start_proxy(), name)
    backlog.stream.create()
    real_send = Connections.send

    def send(self, method, url, headers, body, timeout, attempt):
        if body and name in url:
            backlog.record_counts.append(struct.unpack_from(">I", body, 1)[0])
            backlog.release.wait(60)
        return real_send(self, method, url, headers, body, timeout, attempt)

    monkeypatch.setattr(Connections, "send", send)
    monkeypatch.setattr(_waiting_appends, "SILENCE_SECONDS_MAX", 3600)
    monkeypatch.setattr(_waiting_appends, "CHECK_SECONDS", 3600)
    yield backlog
    backlog.release.set()


@pytest.mark.parametrize("rejections", [0, 2])
def test_a_long_backlog_is_stored_in_order_by_one_request(backlog, monkeypatch, rejections):
    monkeypatch.setattr(_waiting_appends, "BACKLOG_TURNS_MAX", 4)
    backlog.proxy.rule = first(rejections, STOPPING)
    texts = [str(number) for number in range(30)]
    assert backlog.run(texts) == list(range(1, 31))
    assert backlog.stored() == texts
    assert backlog.record_counts[rejections:] == [1, 30]


@pytest.mark.parametrize(("fault", "seqs"), [(STOPPING, [1, 2, 3]), (LOSE_RESPONSE, [None] * 3)])
def test_a_retried_batch_is_stored_once(backlog, fault, seqs):
    backlog.proxy.rule = first(2, fault, is_batch)
    assert backlog.run(TEXTS) == seqs
    assert backlog.stream.append("later") == 4
    assert backlog.stored() == [*TEXTS, "later"]
    assert backlog.record_counts == [1, 3, 3, 3, 1]


@pytest.mark.parametrize(
    ("values", "seqs", "record_counts"),
    [
        (["x" * 100_000] * 3 + ["x" * 300_000], [1, 2, 3, 4], [2, 1, 1]),
        (["a", ["b"] * 998, "c", "d"], [1, None, 1000, 1001], [1000, 1]),
        (["a", ["b"] * 1001, "c", "d"], [1, None, 1003, 1004], [1, 1000, 1, 2]),
    ],
)
def test_a_batch_stays_within_the_limits(backlog, values, seqs, record_counts):
    assert backlog.run(values) == seqs
    assert backlog.record_counts[1:] == record_counts


def test_a_rejected_record_fails_only_its_own_call(backlog):
    backlog.proxy.rule = lambda request: respond(413) if "two" in request.body else PASS
    one, two, three = backlog.run(TEXTS)
    assert (one, two.code, two.outcome_unknown, three) == (1, "payload_too_large", False, 2)
    assert backlog.record_counts == [1, 3, 1, 2, 1, 1]


def test_a_rejected_record_leaves_a_long_backlog_in_order(backlog, monkeypatch):
    monkeypatch.setattr(_waiting_appends, "BACKLOG_TURNS_MAX", 4)
    backlog.proxy.rule = lambda request: respond(413) if "two" in request.body else PASS
    texts = [str(number) for number in range(31)]
    rejected, *seqs = backlog.run(["two", *texts])
    assert rejected.code == "payload_too_large"
    assert seqs == list(range(1, 32))
    assert backlog.stored() == texts
    assert backlog.record_counts == [1, 32, 16, 8, 4, 2, 1, 1, 2, 4, 8, 16]


def test_a_batch_that_may_be_stored_is_not_split(backlog):
    faults = [PASS, LOSE_RESPONSE, respond(413)]
    backlog.proxy.rule = lambda request: faults.pop(0) if faults else PASS
    errors = backlog.run(TEXTS)
    assert [(error.code, error.outcome_unknown) for error in set(errors)] == [("payload_too_large", True)] * 3
    assert backlog.stored() == TEXTS


def test_a_batch_outlives_the_call_that_started_it(backlog):
    backlog.proxy.rule = lambda request: STOPPING if is_batch(request) else PASS

    async def main():
        oldest, *others = await backlog.start(TEXTS)
        await until(lambda: 3 in backlog.record_counts)
        oldest.cancel()
        await asyncio.wait([oldest])
        backlog.proxy.rule = lambda request: PASS
        await backlog.stream.close_async()
        return await asyncio.gather(*others)

    assert asyncio.run(main()) == [2, 3]
    assert backlog.stored() == TEXTS


def test_a_batch_ends_with_its_last_caller(backlog, monkeypatch):
    backlog.proxy.rule = lambda request: STOPPING if is_batch(request) else PASS
    has_ended = threading.Event()
    monkeypatch.setattr(_combined_appends, "start_in_thread", lambda task: (task(), has_ended.set()))

    async def main():
        tasks = await backlog.start(TEXTS)
        await until(lambda: 3 in backlog.record_counts)
        for task in tasks:
            task.cancel()
        await until(has_ended.is_set)
        return await backlog.stream.append_async("later")

    assert asyncio.run(main()) == 1


def test_each_call_of_a_batch_has_its_own_deadline(backlog, monkeypatch):
    backlog.proxy.rule = lambda request: STOPPING if is_batch(request) else PASS

    async def main():
        oldest, *others = await backlog.start(TEXTS)
        backlog.parts[0].deadline = time.monotonic()
        with pytest.raises(PicoError, match="may or may not"):
            await oldest
        assert not any(task.done() for task in others)
        monkeypatch.setattr(_combined_appends, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 600))
        return await asyncio.gather(*others, return_exceptions=True)

    assert [(error.code, error.outcome_unknown) for error in asyncio.run(main())] == [("unavailable", False)] * 2
    assert backlog.stored() == []


def test_appends_keep_their_order_if_no_thread_can_start(backlog, monkeypatch):
    def refuse(task):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(_combined_appends, "start_in_thread", refuse)
    monkeypatch.setattr(_waiting_appends, "BACKLOG_TURNS_MAX", 4)
    assert backlog.run([str(number) for number in range(30)]) == list(range(1, 31))
    assert backlog.record_counts == [1, 30]


def test_callers_that_may_have_different_tokens_share_no_request(backlog, name):
    backlog.stream = Client(backlog.proxy.url, token=lambda: "", retry_for=600).stream(name)
    assert backlog.run(TEXTS) == [1, 2, 3]
    assert backlog.record_counts == [1, 1, 1, 1]
