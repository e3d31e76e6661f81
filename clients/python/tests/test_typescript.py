"""Jobs and steps pass between this client and the TypeScript one."""

import contextlib

import pytest

from picomq_client import StepError
from support.typescript import run_typescript
from support.waiting import wait_until


@pytest.fixture
def typescript(node, queue):
    return lambda role: run_typescript(role, node, queue)


def test_python_runs_a_job_that_typescript_has_sent(queue, typescript, start_worker):
    def handler(job):
        job.report(2**70 + 1)
        return [job.json()["text"], job.key, job.headers["from"]]

    start_worker(queue, handler)
    assert typescript("send") == {"reports": [str(2**70 + 1)], "result": '["é\u2028😀","k","typescript"]'}


def test_typescript_runs_a_job_that_python_has_sent(queue, typescript):
    job = queue.job(queue.send({"id": 2**70 + 1}, key="k", output=True))
    assert typescript("work") == [f'{{"id":{2**70 + 1}}}']
    reports = []
    assert job.result(on_progress=reports.append) == {"key": "k", "firstRef": job.ref}
    assert reports == ["half"]


def test_typescript_goes_on_from_pythons_steps(queue, typescript, start_worker):
    job = queue.job(queue.send(None, output=True))
    worker = start_worker(queue, lambda job: (job.step("charge", dict, id=7), job.step("nothing", lambda: None), job.wait_for("approval")))
    wait_until(lambda: job.describe().waiting_for)
    worker.stop()
    job.signal("approval", True)
    typescript("finish-steps")
    assert job.result() == {"charge": {"id": 7}, "nothing": None, "approval": True, "ship": "shipped by TypeScript"}


def test_python_goes_on_from_typescripts_steps(queue, typescript):
    job = queue.job(queue.send(None, output=True))
    typescript("start-steps")
    job.signal("approval", True)
    queue.work(lambda job: [job.step("charge", str), job.step("nothing", str), job.wait_for("approval")], until_empty=True)
    assert job.result() == [{"id": 7}, None, True]


class CarrierError(Exception):
    code = "no_route"


def test_typescript_counts_on_from_pythons_attempts_and_gets_its_failures(queue, typescript, start_worker):
    def fail():
        raise CarrierError("no route")

    def handler(job):
        with contextlib.suppress(StepError):
            job.with_options(attempts_max=1).step("ship", job.with_options(attempts_max=1).step, "label", fail)
        job.with_options(backoff=3600).step("refund", fail)

    job = queue.job(queue.send(None, output=True))
    worker = start_worker(queue, handler)
    wait_until(lambda: job.describe().state == "delayed")
    worker.stop()
    job.retry()
    typescript("finish-saga")
    assert job.result() == {"failure": ["ship", 1, "CarrierError", "no route", "no_route"], "refundAttempt": 2}


def test_python_counts_on_from_typescripts_attempts_and_gets_its_failures(queue, typescript):
    refund_attempts = []

    def refund(job, error):
        refund_attempts.append((job.attempt, error.step, error.cause.name, error.cause.code))

    def handler(job):
        try:
            job.step("ship", str)
        except StepError as error:
            job.step("refund", refund, job, error)
            raise

    job = queue.job(queue.send(None))
    typescript("start-saga")
    job.retry()
    queue.work(handler, until_empty=True)
    assert refund_attempts == [(2, "ship", "RangeError", "no_route")]
    status = job.describe()
    assert status.failed_step == "label"
    message, note, frame, *_ = status.error.splitlines()
    assert message == "RangeError: no route"
    assert note.startswith('The failure of the step "label" is final')
    assert frame.startswith("    at ")
