"""Reaching a job by the id that it was sent with."""

import asyncio

import pytest

from picomq_client import Client, PermanentError, PicoError
from support.proxy import LOSE_RESPONSE, first

ID = "order 7&id=é+/#"


def test_each_method_reaches_the_job_that_has_the_id(queue):
    ref = queue.send(7, id=ID, output=True, delay=3600)
    job = queue.job(id=ID)
    assert (job.ref, job.describe().state, job.describe(latest=True).state) == (ref, "delayed", "delayed")
    assert job.output_stream() == queue.job(ref).output_stream()
    assert job.signal("approval", "yes")
    assert [step.name for step in job.steps()] == ["approval"]
    assert job.retry()
    queue.work(lambda each: each.wait_for("approval", 3600), until_empty=True)
    assert (job.result(), asyncio.run(job.result_async())) == ("yes", "yes")


def test_an_id_leads_to_a_dead_job_and_follows_its_rerun(queue):
    def decline(job):
        raise PermanentError("declined")

    queue.send(7, id=ID)
    queue.work(decline, until_empty=True, on_error=lambda *_: None)
    job = queue.job(id=ID)
    replacement = job.rerun()
    assert job.ref == replacement
    assert job.cancel()


def test_without_a_job_cancel_is_false_and_the_others_raise(queue):
    job = queue.job(id="order-8")
    assert not job.cancel()
    for call in [job.describe, job.retry, job.redrive, job.rerun, job.result, job.steps, job.output_stream, lambda: job.signal("a")]:
        with pytest.raises(PicoError, match="no job has the id 'order-8'") as raised:
            call()
        assert raised.value.code == "not_found"
    with pytest.raises(PicoError, match="SQS MessageId, search with jobs"):
        queue.job(id="0b1f6c1e-7a52-4c3e-9d41-5f2a8c7e6b10").describe()


def test_a_repeated_cancel_does_not_look_the_id_up_again(queue, start_proxy):
    queue.send(7, id=ID)
    proxy = start_proxy(first(1, LOSE_RESPONSE, lambda request: request.method == "DELETE"))
    Client(proxy.url).queue(queue.name).job(id=ID).cancel()
    # The last request reads the job's outcome by its reference.
    assert [request.method for request in proxy.requests] == ["GET", "DELETE", "DELETE", "GET"]
    assert ["/ref?" in request.path for request in proxy.requests] == [True, False, False, False]


def test_mistakes_name_their_remedy(queue):
    with pytest.raises(ValueError, match=r"job\(id=\.\.\.\)"):
        queue.job("order-7")
    for value, error in [(None, TypeError), (7, TypeError), ("", ValueError)]:
        with pytest.raises(error, match="pass the str that the job was sent with"):
            queue.job(id=value)
    with pytest.raises(TypeError, match="either a reference or an id"):
        queue.job()
