"""The values, errors and durations of `test/client/queue/value-cases.json`, in a plain job, a step and a call.

`value-cases.ci.test.ts` beside that file describes its fields.
"""

import asyncio
import contextlib
import copy
import functools
import json
import math
import operator
import sys
import threading
import uuid
from dataclasses import make_dataclass
from datetime import datetime, timezone
from decimal import Decimal

import pytest
from pydantic import BaseModel, Field

from picomq_client import JobError, NewJob, PermanentError, RetryLater, StepError, StoredError
from picomq_client._http.messages import Request
from support.node import ROOT

CASES = json.loads((ROOT / "test/client/queue/value-cases.json").read_text(encoding="utf-8"))
needs_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="ExceptionGroup came with Python 3.11")


class Model(BaseModel):
    id: int


class Attachment(BaseModel):
    file_name: str = Field(alias="fileName")
    content: bytes


class Mail(BaseModel):
    files: list[Attachment]


def error_with(error, **attributes):
    for name, value in attributes.items():
        setattr(error, name, value)
    return error


CLASSES = (Attachment, Decimal, JobError, Mail, Model, PermanentError, RetryLater, StepError, StoredError)
NAMES = {each.__name__: each for each in (*CLASSES, datetime, error_with, make_dataclass, math, timezone)}


def evaluate(source):
    return eval(source, dict(NAMES))


def throw(source):
    raise evaluate(source)


def each_case(kind, member):
    rows = [row for row in CASES[kind] if "python" in row and member in row]
    params = [pytest.param(row, id=row["name"], marks=[needs_groups] if "ExceptionGroup" in row["python"] else []) for row in rows]
    return pytest.mark.parametrize("row", params)


each_duration = pytest.mark.parametrize("row", CASES["durations"], ids=lambda row: row["ms"])


@pytest.fixture
def create_queue(pico):
    def create():
        queue = pico.queue(f"test-{uuid.uuid4().hex}")
        queue.create(attempts_max=2, backoff=0, lease=600)
        return queue

    return create


@pytest.fixture
def run(create_queue):
    """Runs a new job until it has ended."""

    def run(handler, **options):
        queue = create_queue()
        job = queue.job(queue.send(None, output=True))
        queue.work(handler, **(options or {"until_empty": True}))
        return job

    return run


@pytest.fixture
def run_once(run):
    """Runs a new job for one delivery."""

    def run_once(handler):
        stop = threading.Event()
        return run(lambda job: stop.set() or handler(job), stop=stop)

    return run_once


@pytest.fixture
def run_parent(run, create_queue, start_worker):
    """Runs a parent, which gets the queue of its children."""

    def run_parent(handler, child_handler):
        children = create_queue()
        start_worker(children, child_handler)
        return run(lambda job: handler(job, children))

    return run_parent


def call_child(job, children):
    return job.call("child", children, None)


def part_of(value, path):
    return functools.reduce(operator.getitem, path, value)


def with_part(row, replace):
    """Returns a copy of the stored value, with the part that is restored replaced."""
    root = [copy.deepcopy(row["stored"])]
    *path, last = [0, *row.get("at", [])]
    holder = part_of(root, path)
    holder[last] = replace(holder[last])
    return root[0]


def mark_in_result(error):
    return error if error["name"] == "JobError" else {**error, "picoError": True}


def mark_in_step(error):
    return {**error, "picoError": True, **({"permanent": True} if error["name"] == "PermanentError" else {})}


def assert_is_read(value, row):
    replace = {"bytes": lambda part: bytes(part["data"]), "error": mark_in_result}.get(row.get("restores"))
    expected = row["stored"] if replace is None else with_part(row, replace)
    assert value == expected
    # An int equals a float.
    assert not isinstance(value, list) or list(map(type, value)) == list(map(type, expected))


def assert_is_restored_error(value, row):
    error = part_of(value, row.get("at", []))
    members = dict(part_of(row["stored"], row.get("at", [])))
    assert isinstance(error, NAMES.get(members.pop("name"), StoredError))
    assert str(error) == members.pop("message")
    assert getattr(error.__cause__, "message", None) == members.pop("cause", {}).get("message")
    assert {name: getattr(error, name) for name in members} == members


@each_case("values", "stored")
def test_a_value_is_a_report_and_a_result(run, row):
    job = run(lambda job: job.report(evaluate(row["python"])) or evaluate(row["python"]))
    reports = []
    assert_is_read(job.result(on_progress=reports.append), row)
    [report] = reports
    assert_is_read(report, row)


@each_case("values", "stored")
def test_a_value_comes_from_a_step_in_the_first_delivery_and_in_a_replay(run, row):
    values = []

    def handler(job):
        values.append(job.step("make", evaluate, row["python"]))
        raise RuntimeError("replay it")

    [record] = run(handler).steps()
    is_error = row.get("restores") == "error"
    assert len(values) == 2
    for value in values:
        (assert_is_restored_error if is_error else assert_is_read)(value, row)
    assert record.value == (with_part(row, mark_in_step) if is_error else row["stored"])


@each_case("values", "stored")
def test_a_value_comes_from_a_call_after_a_step_of_the_child(run_parent, row):
    results = []
    run_parent(lambda *given: results.append(call_child(*given)), lambda child: child.step("make", evaluate, row["python"]))
    [result] = results
    assert_is_read(result, row)


@each_case("values", "problem")
def test_a_value_is_refused_by_a_job_a_step_and_a_call(run, run_parent, row):
    def make(_):
        return evaluate(row["python"])

    with pytest.raises(JobError, match=row["problem"]):
        run(make).result()
    for job in (run(lambda job: job.step("make", make, job)), run_parent(call_child, make)):
        status = job.describe()
        assert (status.state, status.attempts) == ("dead", 1)
        assert row["problem"] in status.error


@pytest.mark.parametrize("place", ["job", "step", "child"])
@each_case("errors", "attempts")
def test_an_error_uses_its_attempts(run, run_parent, row, place):
    attempts = []

    def fail(job):
        attempts.append(job.attempt)
        throw(row["python"])

    job = run_parent(call_child, fail) if place == "child" else run(fail if place == "job" else lambda job: job.step("fail", fail, job))
    status = job.describe()
    assert (status.state, len(attempts)) == ("dead", row["attempts"])
    assert row["text"] in status.error


def seconds_of(row):
    return float(row["ms"]) / 1000


def records_of(job):
    """`steps` leaves out the length of a wait."""
    return job._call(Request("GET", f"{job._path}/steps"), "steps")["steps"]


@each_duration
def test_a_duration_is_the_delay_of_a_send_and_a_call_and_a_backoff_or_none_of_them(create_queue, run_once, row):
    queue = create_queue()
    with pytest.raises(ValueError, match="delay") if row["delay"] is None else contextlib.nullcontext():
        queue.send(None, delay=seconds_of(row))
    parent = run_once(lambda job: job.call("child", queue, None, delay=seconds_of(row)))
    stepping = run_once(lambda job: job.with_options(backoff=seconds_of(row)).step("fail", throw, "OSError()"))
    assert [job.describe().state == "dead" for job in (parent, stepping)] == [row["delay"] is None] * 2
    assert next((step.value["backoffMs"] for step in stepping.steps()), None) == row["delay"]


@pytest.mark.parametrize("method", ["sleep", "wait_for"])
@each_duration
def test_a_duration_is_the_length_of_a_wait(run_once, row, method):
    job = run_once(lambda job: getattr(job, method)("pause", seconds_of(row)) or throw("OSError()"))
    assert next((record["ms"] for record in records_of(job)), None) == row["wait"]


@pytest.mark.parametrize("row", [row for row in CASES["durations"] if row["retry"] is not None], ids=lambda row: row["ms"])
def test_a_duration_is_the_delay_of_a_retry_of_a_step(run_once, row):
    job = run_once(lambda job: job.step("fail", throw, f"RetryLater('busy', float('{seconds_of(row)}'))"))
    assert records_of(job)[0]["ms"] == row["retry"]


def fail_step(job, name):
    return job.step_async(name, throw, f"PermanentError('{name} has failed')")


def test_a_parent_gets_the_result_of_a_child_that_returns_the_exceptions_of_its_steps(run_parent):
    async def child(job):
        return await asyncio.gather(job.step_async("pay", int, 7), fail_step(job, "ship"), return_exceptions=True)

    cause = {"name": "PermanentError", "message": "ship has failed"}
    error = {"name": "StepError", "message": "ship has failed", "step": "ship", "attempts": 1, "cause": cause, "picoError": True}
    assert run_parent(call_child, child).result() == [7, error]


@needs_groups
@pytest.mark.parametrize("is_in_step", [False, True])
def test_a_group_of_failed_steps_is_not_retried(run, is_in_step):
    attempts = []

    async def any_of(job):
        attempts.append(job.attempt)
        errors = [(await asyncio.gather(fail_step(job, name), return_exceptions=True))[0] for name in ("air", "sea")]
        raise evaluate("ExceptionGroup")("no carrier", errors)

    status = run(lambda job: job.step_async("ship", any_of, job) if is_in_step else any_of(job)).describe()
    assert (status.state, status.failed_step, attempts) == ("dead", "sea", [1])
    assert "air has failed; sea has failed" in status.error


@needs_groups
def test_a_group_of_dead_children_is_not_retried_and_its_dead_letter_names_the_call(run_parent):
    def parent(job, children):
        raise evaluate("ExceptionGroup")("no carrier", job.call_each("quotes", children, ["air", "sea"]))

    status = run_parent(parent, lambda _: throw("PermanentError('no route')")).describe()
    assert (status.state, status.attempts, status.failed_step) == ("dead", 1, "quotes")


@needs_groups
def test_a_group_of_permanent_errors_for_a_whole_batch_is_an_ordinary_failure(create_queue):
    def handler(jobs, _):
        if jobs[0].attempt == 1:
            throw("ExceptionGroup('all', [PermanentError('a'), PermanentError('b')])")

    queue = create_queue()
    queue.send_many([1, 2])
    queue.work_batch(handler, size=2, until_empty=True)
    assert queue.describe().dead == 0


@needs_groups
def test_a_step_passes_on_a_group_of_failures_so_a_redrive_runs_the_inner_steps_again(create_queue):
    async def any_of(job, step):
        ends = await asyncio.gather(step(job, "air"), step(job, "sea"), return_exceptions=True)
        if "shipped" not in ends:
            raise evaluate("ExceptionGroup")("no carrier", ends)
        return "shipped"

    def work(step):
        queue.work(lambda job: job.step_async("ship", any_of, job, step), until_empty=True)

    queue = create_queue()
    handle = queue.job(queue.send(None, output=True))
    work(fail_step)
    handle.redrive()
    work(lambda job, name: job.step_async(name, str, "shipped"))
    assert handle.result() == "shipped"


def test_a_permanent_error_from_the_value_of_a_step_is_still_permanent(run):
    def handler(job):
        raise job.step("try", evaluate, "PermanentError('no route')")

    status = run(handler).describe()
    assert (status.state, status.attempts) == ("dead", 1)


def test_the_bytes_within_the_value_of_a_step_can_be_passed_on_to_a_child(run_parent):
    def parent(job, children):
        return job.call("child", children, job.step("load", lambda: {"file": b"\xff"}))

    assert run_parent(parent, lambda child: child.json()["file"]["data"]).result() == [255]


def test_a_call_takes_the_options_of_a_send_with_output(run_parent):
    past = datetime.fromtimestamp(0.0005, timezone.utc)
    child = NewJob(None, key="ada", id="a", unique="u", attempts_max=3, priority=0, deliver_at=past, headers={}, output=True)
    assert run_parent(lambda job, children: job.call("child", children, child), lambda job: job.id).result() == "a"
