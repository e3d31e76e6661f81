"""The jobs that a queue keeps after their ends."""

import pytest

from picomq_client import PermanentError, PicoError


@pytest.fixture
def ref(queue):
    """A job that has succeeded, and whose id only the kept jobs still know."""
    queue.update_settings(deduplication=0)
    sent = queue.send({"order": 7}, id="order-7", key="anna", output=True)
    queue.work(lambda job: f"paid {job.step('charge', lambda: 12)}", until_empty=True)
    return sent


def test_a_read_finds_a_kept_job_by_its_reference_and_by_its_id(queue, ref):
    for job in [queue.job(ref), queue.job(id="order-7")]:
        status = job.describe()
        assert (job.ref, status.state, status.outcome, status.body_omitted) == (ref, "done", "succeeded", False)
        assert (status.message.json(), status.message.key) == ({"order": 7}, "anna")
        assert status.started_at <= status.ended_at
        assert [(step.name, step.value, step.value_omitted) for step in job.steps()] == [("charge", 12, False)]
        assert job.result() == "paid 12"
    assert queue.describe().kept_since == pytest.approx(status.ended_at, abs=60)


def test_a_change_by_id_says_that_the_job_has_ended(queue, ref):
    job = queue.job(id="order-7")
    assert not job.cancel()
    for change in [job.retry, job.redrive, job.rerun, lambda: job.signal("a"), lambda: job.time_out("a")]:
        with pytest.raises(PicoError, match=r"'order-7' has ended \(succeeded\)") as raised:
            change()
        assert raised.value.code == "not_found"


def test_an_id_leads_to_the_death_of_the_latest_job_once_its_letter_has_gone(queue, ref):
    def decline(job):
        raise PermanentError("card declined")

    later = queue.send({"order": 7}, id="order-7")
    queue.work(decline, until_empty=True)
    queue.purge(dead=True)
    job = queue.job(id="order-7")
    status = job.describe()
    assert (job.ref, status.state, status.outcome, status.error, status.message.body) == (later, "done", "dead", None, None)
    assert job.steps() == []


def test_an_unknown_id_may_be_that_of_an_erased_job(queue):
    with pytest.raises(PicoError, match="or it has been erased"):
        queue.job(id="order-7").describe()


def test_a_result_by_id_waits_for_the_new_job(queue, ref):
    queue.send({"order": 7}, id="order-7", output=True)
    with pytest.raises(TimeoutError):
        queue.job(id="order-7").result(0)
    queue.work(lambda job: "paid again", until_empty=True)
    assert queue.job(id="order-7").result() == "paid again"


def test_a_search_finds_the_kept_jobs_without_a_stream(queue, ref):
    [job] = queue.finished_jobs(where=".order = 7")
    assert (job.ref, job.id, job.outcome, job.result, job.message.json()) == (ref, "order-7", "succeeded", "paid 12", {"order": 7})
    assert list(queue.finished_jobs(key="bert")) == []
