"""A reader that starts over at each `on_attempt` ends with the right text, whichever part of the job has run again."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import JobError, StepError
from picomq_client._progress_follower import ProgressFollower
from picomq_client.testing import fast_forward

DAY = 86_400


@pytest.mark.parametrize("backoff", [0, DAY])
@pytest.mark.parametrize("is_async", [False, True])
def test_the_text_of_several_steps_is_right_after_retries_and_a_sleep(queue, backoff, is_async):
    drafts = ["Rome", "Lyon", "Paris"]

    def answer(job):
        job.report(drafts.pop(0))
        if drafts:
            raise ConnectionError

    async def answer_async(job):
        await job.report_async(drafts.pop(0))
        if drafts:
            raise ConnectionError

    def handle(job):
        job.report("Q: ")
        job.step("question", job.report, "The capital?")
        job.report(" A: ")
        job.step("answer", answer, job)
        job.sleep("review", DAY)
        job.report(".")

    async def handle_async(job):
        await job.report_async("Q: ")
        await job.step_async("question", job.report_async, "The capital?")
        await job.report_async(" A: ")
        await job.step_async("answer", answer_async, job)
        await job.sleep_async("review", DAY)
        await job.report_async(".")

    queue.update_settings(attempts_max=3, backoff=backoff, backoff_max=DAY)
    job = queue.job(queue.send(None, output=True))
    with fast_forward(job):
        queue.work(handle_async if is_async else handle, until_empty=True)
    words = []
    job.result(on_attempt=lambda _: words.clear(), on_progress=words.append)
    assert "".join(words) == "Q: The capital? A: Paris."


@pytest.mark.parametrize(("attempts_max", "expected"), [(1, "Q: Hello"), (2, "Q: ")])
def test_the_text_of_a_failed_attempt_is_dropped_before_a_fallback_or_a_silent_retry(queue, attempts_max, expected):
    def primary(job):
        if job.attempt == 1:
            job.report("Hel")
            raise ConnectionError

    def handle(job):
        job.report("Q: ")
        try:
            job.with_options(attempts_max=attempts_max).step("primary", primary, job)
        except StepError:
            job.step("fallback", job.report, "Hello")

    job = queue.job(queue.send(None, output=True))
    queue.work(handle, until_empty=True)
    words = []
    job.result(on_attempt=lambda _: words.clear(), on_progress=words.append)
    assert "".join(words) == expected


@pytest.mark.parametrize("record_type", ["step", "failed"])
def test_the_outcome_of_a_step_is_stored_only_after_its_reports(queue, monkeypatch, record_type):
    """No later delivery would make them again."""
    attempt = queue._transport.attempt
    requests = []

    def delay_reports(request):
        body = request.body or b""
        if b'"progress":' in body or b'"failedStep":{' in body:
            time.sleep(0.05)
            requests.append("report")
        elif f'"type":"{record_type}"'.encode() in body:
            requests.append(record_type)
        return attempt(request)

    def answer(job):
        job.report("Paris")
        if record_type == "failed":
            raise ConnectionError

    monkeypatch.setattr(queue._transport, "attempt", delay_reports)
    queue.send(None, output=True, attempts_max=1)
    queue.work(lambda job: job.step("answer", answer, job), until_empty=True)
    assert (requests[0], requests[-1]) == ("report", record_type)


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ("start x@a1 start", "|x|x"),
        ("start x@a1 y@b1 start z@b1", "|xy|xy|xz"),
        ("start x@a1 y@b1 z@a1 X@a2 Z@a2", "|xyz|XyZ"),
        ("start o p x@a1 start o start o p", "|opx|o|opx"),
        ("start o x@a1 start y@b1", "|ox|xy"),
        ("start o x@a1 start", "|ox|x"),
        ("start x@a1 y@b1 X@a2 z@b1", "|xy|Xyz"),
    ],
)
def test_each_report_that_still_counts_comes_again_in_its_place(events, expected):
    """A plain letter is a report outside steps, `x@a2` one in attempt 2 of step a, and `|` a call of `on_attempt`."""
    calls = []
    follower = ProgressFollower(calls.append, lambda _: calls.append("|"), skip_repeats=False)
    for event in events.split():
        value, _, run = event.partition("@")
        of_step = {"step": run[0], "attempt": int(run[1])} if run else {}
        follower.follow({"type": "started", "attempt": 1} if event == "start" else {"type": "progress", "value": value, **of_step})
    follower.release_all()
    assert "".join(calls) == expected


@pytest.mark.parametrize("is_async", [False, True])
def test_reports_from_a_thread_pool_belong_to_the_running_step(queue, is_async):
    drafts = ["Lyon", "Paris"]

    def check_draft():
        if drafts:
            raise ConnectionError

    def answer(job):
        with ThreadPoolExecutor(1) as pool:
            list(pool.map(job.report, ["It is ", drafts.pop(0)]))
        check_draft()

    async def answer_async(job):
        for words in ("It is ", drafts.pop(0)):
            await asyncio.get_running_loop().run_in_executor(None, job.report, words)
        check_draft()

    def handle(job):
        job.step("answer", answer, job)
        job.sleep("review", DAY)
        job.report(".")

    async def handle_async(job):
        await job.step_async("answer", answer_async, job)
        await job.sleep_async("review", DAY)
        await job.report_async(".")

    queue.update_settings(attempts_max=2, backoff=0)
    job = queue.job(queue.send(None, output=True))
    with fast_forward(job):
        queue.work(handle_async if is_async else handle, until_empty=True)
    words = []
    job.result(on_attempt=lambda _: words.clear(), on_progress=words.append)
    assert "".join(words) == "It is Paris."


@pytest.mark.parametrize("reporter", ["handler", "branch"])
def test_a_report_beside_a_step_in_another_thread_does_not_belong_to_that_step(queue, reporter):
    has_started = threading.Event()
    has_reported = threading.Event()

    def fail():
        has_started.set()
        has_reported.wait()
        raise ConnectionError

    def report(job):
        has_started.wait()
        job.report("waiting")
        has_reported.set()

    def handle(job):
        with ThreadPoolExecutor(2) as pool:
            pool.submit(job.step, "answer", fail)
            report(job) if reporter == "handler" else pool.submit(report, job)

    queue.update_settings(attempts_max=1)
    job = queue.job(queue.send(None, output=True))
    queue.work(handle, until_empty=True)
    words = []
    with contextlib.suppress(JobError):
        job.result(on_attempt=lambda _: words.clear(), on_progress=words.append)
    assert words == ["waiting"]
