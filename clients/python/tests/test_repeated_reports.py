"""Which reports of a workflow are marked as repeats, and the URL with which a page follows them."""

import asyncio
import json
import threading
import urllib.request

import pytest

from picomq_client import Client, PermanentError, Snooze
from support.waiting import WAIT_SECONDS_MAX, wait_until


def reports_of(pico, job):
    """Returns the stored reports, and in parentheses the repeats, of which only the numbers are stored."""
    events = [json.loads(record.text) for record in pico.stream(job.output_stream()).read()]
    numbered = [event["value"] for event in events if event["type"] == "progress" and "step" not in event]
    reports = []
    for event in events:
        if event["type"] == "progress":
            reports.append(str(event["value"]))
        elif event["type"] == "repeated":
            reports.extend(f"({value})" for value in numbered[event["from"] : event["to"]])
    return " ".join(reports)


def failing_once():
    errors = [ValueError("declined")]

    def fail():
        if errors:
            raise errors.pop()

    return fail


@pytest.mark.parametrize("size", [1, 100_000], ids=["delivered steps", "steps that must be read"])
@pytest.mark.parametrize("is_async", [False, True])
def test_each_wake_marks_the_reports_before_its_last_stored_call(pico, queue, start_worker, size, is_async):
    def handler(job):
        job.report(5)
        job.step("charge", lambda: "x" * size)
        job.report(25)
        job.wait_for("approval", timeout=3600)
        job.report(60)
        job.sleep("night", 3600)
        job.report(100)

    async def async_handler(job):
        await job.report_async(5)
        await job.step_async("charge", lambda: "x" * size)
        await job.report_async(25)
        await job.wait_for_async("approval", timeout=3600)
        await job.report_async(60)
        await job.sleep_async("night", 3600)
        await job.report_async(100)

    job = queue.job(queue.send(None, output=True))
    start_worker(queue, async_handler if is_async else handler)
    wait_until(lambda: job.describe().waiting_for == "approval")
    job.signal("approval")
    wait_until(lambda: job.describe().waiting_for == "night")
    job.retry()

    every, fresh = [], []
    job.result(WAIT_SECONDS_MAX, on_progress=every.append, skip_repeats=False)
    job.result(on_progress=fresh.append)
    assert reports_of(pico, job) == "5 25 (5) (25) 60 (5) (25) (60) 100"
    assert every == fresh == [5, 25, 60, 100]


def test_a_snooze_and_a_redrive_mark_no_report_within_a_step_or_after_the_last_stored_one(pico, queue):
    errors = [PermanentError("no address"), Snooze(0)]

    def ship(job):
        job.report("shipping")
        if errors:
            raise errors.pop()

    def handler(job):
        job.report("start")
        job.step("charge", job.report, "charging")
        job.report("charged")
        job.step("ship", ship, job)

    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_empty=True)
    assert queue.redrive() == 1
    queue.work(handler, until_empty=True)
    assert reports_of(pico, job) == "start charging charged shipping (start) charged shipping (start) (charged) shipping"


def test_the_retry_of_a_job_without_steps_marks_nothing(pico, queue):
    fail = failing_once()
    job = queue.job(queue.send(None, output=True))
    queue.work(lambda job: (job.report(1), fail()), until_empty=True)
    assert reports_of(pico, job) == "1 1"


def test_the_first_report_of_a_branch_is_not_marked_although_another_still_waits(pico, queue, start_worker):
    async def branch(job, name):
        await job.wait_for_async(name, timeout=3600)
        await job.report_async(name)

    async def handler(job):
        await job.report_async("start")
        await asyncio.gather(branch(job, "a"), branch(job, "b"))

    job = queue.job(queue.send(None, output=True))
    start_worker(queue, handler)
    wait_until(lambda: job.describe().waiting_for is not None)
    job.signal("a")
    wait_until(lambda: reports_of(pico, job) == "start (start) a")


def test_a_count_that_concurrent_branches_report_as_they_end_reaches_a_reader_once(pico, queue):
    names = ["a", "b", "c"]

    async def handler(job):
        ended = []

        async def branch(name):
            await job.wait_for_async(name, timeout=3600)
            ended.append(name)
            await job.report_async(len(ended))

        await asyncio.gather(*map(branch, names))

    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_idle=True)
    for name in names:
        job.signal(name)
        queue.work(handler, until_idle=True)
    counts = []
    job.result(WAIT_SECONDS_MAX, on_progress=counts.append)
    assert counts == [1, 2, 3]


def test_a_report_before_a_stored_step_is_marked_only_if_an_earlier_delivery_has_stored_it(pico, queue):
    def handler(job):
        if job.attempt > 1:
            job.report("retrying")
        job.report(5)
        job.step("charge", lambda: 1)
        if job.attempt < 3:
            raise ValueError("declined")

    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_empty=True)
    assert reports_of(pico, job) == "5 retrying (5) (retrying) (5)"


def test_a_loop_sends_each_report_once_and_a_reader_that_starts_over_gets_them_all(queue, monkeypatch):
    attempt = queue._transport.attempt
    bodies = []
    texts = [f"round {number} é".ljust(20_000) for number in range(12)]

    def handler(job):
        for number, text in enumerate(texts):
            job.report(text)
            job.wait_for(f"go {number}", timeout=3600)

    monkeypatch.setattr(queue._transport, "attempt", lambda request: bodies.append(request.body or b"") or attempt(request))
    job = queue.job(queue.send(None, output=True))
    for number in range(len(texts)):
        queue.work(handler, until_idle=True)
        job.signal(f"go {number}")
    queue.work(handler, until_empty=True)

    collected = []
    job.result(WAIT_SECONDS_MAX, on_attempt=lambda _: collected.clear(), on_progress=collected.append)
    assert collected == texts
    assert sum(body.count(b'"round ') for body in bodies) == len(texts)


def test_the_repeats_are_written_while_the_next_step_runs(pico, queue):
    def handler(delivered):
        delivered.report("title")
        delivered.wait_for("go", timeout=3600)
        delivered.step("write", wait_until, lambda: reports_of(pico, job) == "title (title)")

    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_idle=True)
    job.signal("go")
    queue.work(handler, until_idle=True)
    assert job.describe().outcome == "succeeded"


def test_a_step_is_stored_without_waiting_for_an_earlier_report(queue, monkeypatch):
    attempt = queue._transport.attempt
    step_is_stored = threading.Event()
    waits = []

    def hold_reports(request):
        if b'"progress":' in (request.body or b""):
            waits.append(step_is_stored.wait(WAIT_SECONDS_MAX))
        return attempt(request)

    def handler(job):
        job.report(5)
        job.step("charge", lambda: 1)
        step_is_stored.set()

    monkeypatch.setattr(queue._transport, "attempt", hold_reports)
    queue.send(None, output=True)
    queue.work(handler, until_empty=True)
    assert set(waits) == {True}


def test_skip_repeats_is_rejected_with_on_attempt(queue):
    with pytest.raises(ValueError, match="pass only one of them"):
        queue.job(queue.send(None, output=True)).result(0, on_attempt=print, skip_repeats=True)


def test_a_signed_url_has_no_token_on_a_node_without_auth(node, pico, queue):
    job = queue.job(queue.send(None, output=True))
    name = job.output_stream()
    url = pico.signed_url(name)
    queue.work(lambda job: job.report("halfway"), until_empty=True)
    assert url == f"{node.url}{name}?live=sse"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=WAIT_SECONDS_MAX) as response:
        assert b"halfway" in response.read()
    assert pico.signed_url("a b", public_url="https://pico.example.com/") == "https://pico.example.com/a%20b?live=sse"
    with pytest.raises(ValueError, match="ttl is 0 seconds"):
        pico.signed_url(name, ttl=0)


def test_only_a_client_with_a_token_is_warned_once_that_its_urls_are_unrestricted(node, pico, caplog):
    pico.signed_url("/chat")
    with Client(node.url, "secret") as backend:
        backend.signed_url("/chat")
        backend.signed_url("/chat")
    assert len([message for message in caplog.messages if "--auth required" in message]) == 1
