import actions
import pytest
from celery import chain, chord, group
from celery.exceptions import ChordError
from celery_app import double, plain, retried_at_once, total
from notes import WAIT_SECONDS_MAX, noted
from pico_app import bulk, handle, pico, urgent

from picomq_client import JobError, PermanentError

GOOD = [["record", "child", 1], ["record", "child", 2]]
ONE_BAD = [["record", "child", 1], ["reject", "child"]]


def signatures(children):
    return [plain.s(*child) for child in children]


def run_parent(parent, value):
    urgent.ensure(attempts_max=4, backoff=0)
    bulk.ensure(attempts_max=1)
    job = urgent.job(urgent.send(value, output=True))
    pico.work({"urgent": parent, "bulk": handle}, until_empty=True)
    return job.result()


def test_run_one_after_another(start_celery):
    start_celery()
    assert chain(double.s(3), double.s())().get(WAIT_SECONDS_MAX) == 12
    with pytest.raises(ConnectionError):
        chain(plain.s("record", "celery", "charged"), retried_at_once.si("fail", "celery"))().get(WAIT_SECONDS_MAX)

    def double_twice(job):
        first = job.step("first", double.run, job.json())
        return job.step("second", double.run, first)

    def charge_and_fail(job):
        job.step("charge", actions.record, "pico", "charged")
        job.step("ship", actions.fail, "pico")

    assert run_parent(double_twice, 3) == 12
    with pytest.raises(JobError):
        run_parent(charge_and_fail, {})
    assert noted("celery") == noted("pico") == ["charged", None, None, None, None]


def test_run_side_by_side(start_celery):
    start_celery()
    assert group(signatures(GOOD))().get(WAIT_SECONDS_MAX) == [1, 2]
    with pytest.raises(ValueError, match="no such user"):
        group(signatures(ONE_BAD))().get(WAIT_SECONDS_MAX)

    def parent(job):
        return ["failed" if isinstance(end, JobError) else end for end in job.call_each("all", bulk, job.json())]

    assert run_parent(parent, GOOD) == [1, 2]
    assert run_parent(parent, ONE_BAD) == [1, "failed"]


def test_go_on_if_all_succeed(start_celery):
    start_celery()
    assert chord(signatures(GOOD))(total.s()).get(WAIT_SECONDS_MAX) == 3
    # With `propagate`, the error is the child's or the chord's, whichever Celery sees first.
    assert isinstance(chord(signatures(ONE_BAD))(total.s()).get(WAIT_SECONDS_MAX, propagate=False), ChordError)
    assert len(noted("total")) == 1

    def parent(job):
        ends = job.call_each("all", bulk, job.json())
        if any(isinstance(end, JobError) for end in ends):
            raise PermanentError("a child has failed")
        return sum(ends)

    assert run_parent(parent, GOOD) == 3
    with pytest.raises(JobError, match="a child has failed"):
        run_parent(parent, ONE_BAD)
