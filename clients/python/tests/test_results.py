"""A job's progress and result."""

import math
import threading

import pytest

from picomq_client import Client, JobError, PermanentError, PicoError, _job_handle
from support.proxy import DROP, HANG, LOSE_RESPONSE, PASS, first
from support.waiting import WAIT_SECONDS_MAX


def is_report(request):
    return request.method == "POST" and "/output" in request.path


def test_reports_keep_their_order_and_large_integers_their_digits(queue):
    def handler(job):
        for number in range(2500):
            job.report(number)
        return job.json() + 1

    job = queue.job(queue.send(2**80, output=True))
    queue.work(handler, until_empty=True)
    reports = []
    assert job.result(on_progress=reports.append) == 2**80 + 1
    assert reports == list(range(2500))


def test_the_start_and_a_report_arrive_while_the_handler_runs(queue, start_worker):
    has_seen_start = threading.Event()
    has_seen_report = threading.Event()

    def handler(job):
        has_seen_start.wait(WAIT_SECONDS_MAX)
        job.report("half")
        return has_seen_report.wait(WAIT_SECONDS_MAX) and has_seen_start.is_set()

    job = queue.job(queue.send(1, output=True))
    start_worker(queue, handler)
    assert job.result(on_attempt=lambda _: has_seen_start.set(), on_progress=lambda _: has_seen_report.set()) is True


def test_each_attempt_comes_before_its_reports(queue):
    def handler(job):
        job.report(f"report of {job.attempt}")
        if job.attempt == 1:
            raise ValueError

    job = queue.job(queue.send(1, output=True))
    queue.work(handler, until_empty=True)
    events = []
    assert job.result(on_attempt=events.append, on_progress=events.append) is None
    assert events == [1, "report of 1", 2, "report of 2"]


def test_a_dead_job_raises_its_error(queue):
    def handler(job):
        raise PermanentError("no such year")

    job = queue.job(queue.send(1, output=True))
    queue.work(handler, until_empty=True)
    with pytest.raises(JobError, match="no such year") as caught:
        job.result()
    assert caught.value.reason == "dead"


@pytest.mark.parametrize("value", [math.nan, {1}, "x" * 5_000_000], ids=["NaN", "a set", "5 MB"])
def test_output_that_cannot_be_stored_does_not_fail_the_job(queue, caplog, value):
    job = queue.job(queue.send(1, output=True))
    queue.work(lambda job: (job.report(value), job.report("fine"), value)[-1], until_empty=True)
    reports = []
    with pytest.raises(JobError) as caught:
        job.result(on_progress=reports.append)
    assert (caught.value.outcome, job.describe().attempts, reports) == ("succeeded", 1, ["fine"])
    assert f"the result of job {job.ref} cannot be stored" in caplog.text


def test_lost_responses_repeat_no_report(start_proxy, queue):
    proxy = start_proxy(first(3, LOSE_RESPONSE, is_report))
    job = queue.job(queue.send(1, output=True))
    Client(proxy.url).queue(queue.name).work(lambda job: (job.report(1), job.report(2), "done")[-1], until_empty=True)
    events = []
    assert job.result(on_attempt=lambda _: events.append("started"), on_progress=events.append) == "done"
    assert events == ["started", 1, 2]


def test_the_ack_waits_for_the_result(start_proxy, queue):
    proxy = start_proxy(first(4, DROP, is_report))
    job = queue.job(queue.send(1, output=True))
    Client(proxy.url).queue(queue.name).work(lambda job: "kept", until_empty=True)
    assert job.result() == "kept"


def test_a_job_whose_result_is_stored_is_not_run_again(node, queue):
    job = queue.job(queue.send(1, output=True))
    [message] = node.receive(queue)
    node.request("POST", f"/_sys/queues/{queue.name}/messages/{job.ref}/output", {"receipt": message["receipt"], "result": "first"})
    node.request("POST", f"/_sys/queues/{queue.name}/settle", {"release": [message["receipt"]]})
    runs = []
    queue.work(runs.append, until_empty=True)
    assert (runs, job.result(), job.describe().outcome) == ([], "first", "succeeded")


@pytest.mark.parametrize("timeout", [0, 0.2])
def test_result_times_out_and_can_be_called_again(queue, timeout, monkeypatch):
    # A response that is later than this counts as an outage, which has another message.
    monkeypatch.setattr(_job_handle, "LAST_RESPONSE_SECONDS", WAIT_SECONDS_MAX)
    job = queue.job(queue.send(1, output=True))
    with pytest.raises(TimeoutError, match="it goes on"):
        job.result(timeout)
    queue.work(lambda job: "late", until_empty=True)
    assert job.result() == "late"


@pytest.mark.parametrize("fault", [DROP, HANG], ids=["refused", "silent"])
def test_the_timeout_of_result_holds_in_an_outage(start_proxy, queue, fault):
    client = Client(start_proxy(lambda request: fault).url, timeout=3600)
    with pytest.raises(TimeoutError, match="could not be read in time"):
        client.queue(queue.name).job(queue.send(1, output=True)).result(timeout=0.2)


def test_result_outlasts_the_clients_retries(start_proxy, queue):
    job = queue.send(1, output=True)
    queue.work(lambda job: "kept", until_empty=True)
    faults = [DROP] * 3
    client = Client(start_proxy(lambda request: faults.pop() if faults else PASS).url, retry_for=0)
    assert client.queue(queue.name).job(job).result() == "kept"


def test_the_remedy_for_a_job_without_output_is_in_python(queue):
    with pytest.raises(PicoError, match="send it with output=True"):
        queue.job(queue.send(1)).result()
