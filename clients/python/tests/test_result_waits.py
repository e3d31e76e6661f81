"""Calls of `result` that wait at the same time share requests."""

import asyncio
import json
import threading

import pytest

from picomq_client import Client, JobError, PermanentError, PicoError, _result_waits
from support.proxy import HANG, PASS, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until


def is_batch(request):
    return request.path.endswith("/results")


def batches_of(proxy):
    return [[item["ref"] for item in json.loads(request.body)["requests"]] for request in proxy.requests if is_batch(request)]


def wait_for_cancel(job):
    with pytest.raises(JobError):
        job.result()


@pytest.fixture
def crowded(start_proxy, queue, monkeypatch):
    """Returns a function that starts a proxy and its client, with one call already waiting. Batches are sent once they have three jobs."""
    gather_and_send = _result_waits.ResultWaits._gather_and_send

    def send_when_gathered(self, name, waits, batch):
        wait_until(lambda: len(batch) == 3)
        gather_and_send(self, name, waits, batch)

    monkeypatch.setattr(_result_waits.ResultWaits, "_gather_and_send", send_when_gathered)
    waiting = []

    def start(rule=lambda request: PASS):
        proxy = start_proxy(rule)
        client = Client(proxy.url)
        ref = queue.send(None, output=True, delay=3600)
        thread = threading.Thread(target=wait_for_cancel, args=[client.queue(queue.name).job(ref)])
        thread.start()
        waiting.append((ref, thread))
        wait_until(lambda: proxy.requests)
        return proxy, client

    yield start
    for ref, thread in waiting:
        queue.job(ref).cancel()
        thread.join(WAIT_SECONDS_MAX)


def finished_jobs(queue, *values):
    def handler(job):
        if job.json() == "fail":
            raise PermanentError("declined")
        return job.json()

    refs = [queue.send(value, output=True) for value in values]
    queue.work(handler, until_empty=True)
    return refs


def gather_results(client, queue, refs, **options):
    async def gather():
        return await asyncio.gather(*(client.queue(queue.name).job(ref).result_async(**options) for ref in refs), return_exceptions=True)

    return asyncio.run(gather())


def test_a_lone_call_makes_only_the_single_request(queue, start_proxy):
    [ref] = finished_jobs(queue, 7)
    proxy = start_proxy()
    assert Client(proxy.url).queue(queue.name).job(ref).result() == 7
    assert [request.method for request in proxy.requests] == ["GET"]


def test_calls_share_a_request_and_each_gets_its_own_end_or_error(queue, crowded):
    refs = [*finished_jobs(queue, 2**80, "fail"), queue.send("without output")]
    proxy, client = crowded()
    value, death, error = gather_results(client, queue, refs)
    assert value == 2**80
    assert isinstance(death, JobError)
    assert death.reason == "dead"
    assert isinstance(error, PicoError)
    assert "output=True" in str(error)
    assert [sorted(batch) for batch in batches_of(proxy)] == [sorted(refs)]
    assert len(proxy.requests) == 3


def test_slow_jobs_are_in_four_batches_at_most(queue, crowded):
    refs = finished_jobs(queue, 1, 2, 3)
    all_open = respond(200, json.dumps({"responses": [{"status": "open"}] * 3}))
    proxy, client = crowded(lambda request: all_open if is_batch(request) else PASS)
    assert gather_results(client, queue, refs) == [1, 2, 3]
    assert len(batches_of(proxy)) == 4


@pytest.mark.parametrize(
    ("fault", "batch_count"), [(respond(404), 1), (respond(503), 2)], ids=["a proxy that refuses batches", "a stopping node"]
)
def test_calls_go_on_alone_after_a_failure_and_a_refusal_pauses_batches(queue, crowded, fault, batch_count):
    refs = finished_jobs(queue, 1, 2, 3)
    proxy, client = crowded(lambda request: fault if is_batch(request) else PASS)
    assert gather_results(client, queue, refs) == [1, 2, 3]
    assert gather_results(client, queue, refs) == [1, 2, 3]
    assert len(batches_of(proxy)) == batch_count


def test_a_batch_that_hangs_holds_no_call_beyond_its_timeout_or_its_cancel(queue, crowded, monkeypatch):
    monkeypatch.setattr(_result_waits, "BATCH_WAIT_SECONDS", 3600)
    refs = [queue.send(value, output=True) for value in range(3)]
    proxy, client = crowded(lambda request: HANG if is_batch(request) else PASS)
    waits = client._result_waits.get()._queues[queue.name]

    async def cancel_all():
        tasks = [asyncio.create_task(client.queue(queue.name).job(ref).result_async()) for ref in refs]
        await asyncio.to_thread(wait_until, lambda: batches_of(proxy))
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    asyncio.run(cancel_all())
    wait_until(lambda: waits.call_count == 1)
    assert [type(outcome) for outcome in gather_results(client, queue, refs, timeout=0.5)] == [TimeoutError] * 3
