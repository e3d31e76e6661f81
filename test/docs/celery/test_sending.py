import os
import re
import time
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from uuid import uuid4

import celery_app
import django
import pytest
from celery import Celery
from celery.exceptions import TaskRevokedError
from celery.schedules import crontab
from celery_app import app, plain
from django.conf import settings
from django.db import transaction
from kombu.exceptions import OperationalError
from notes import WAIT_SECONDS_MAX, note, noted, wait_for_notes, wait_until
from pico_app import handle
from redis import Redis

from picomq_client import Client, JobError, PicoError
from picomq_client.testing import raise_error, start_pico

PAGE = Path(__file__).parents[3] / "docs/guides/celery.md"


def test_send_a_task(start_celery, picomq):
    start_celery()
    assert celery_app.double.delay(number=7).get(WAIT_SECONDS_MAX) == 14

    [example] = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    names = {}
    exec(example.replace("http://127.0.0.1:4437", picomq.url), names)
    [(queue, handler)] = names["handlers"].items()
    ref = queue.send({"order": 7, "price": Decimal("9.90")}, output=True)
    queue.work(handler, until_empty=True, on_error=raise_error)
    assert queue.job(ref).result() == "order 7 costs 9.90"


def test_pass_a_decimal_or_a_date(start_celery, queue):
    values = [Decimal("9.90"), datetime.now(timezone.utc), date.today(), uuid4()]
    start_celery()
    assert celery_app.type_names.delay(values).get(WAIT_SECONDS_MAX) == ["Decimal", "datetime", "date", "UUID"]
    assert celery_app.double.delay(values[0]).get(WAIT_SECONDS_MAX) == Decimal("19.80")

    def double_the_price(job):
        assert [type(value) for value in job.json()] == [str] * 4
        assert datetime.fromisoformat(job.json()[1]) == values[1]
        return Decimal(job.json()[0]) * 2

    ref = queue.send(values, output=True)
    queue.work(double_the_price, until_empty=True, on_error=raise_error)
    assert queue.job(ref).result() == "19.80"


def test_delay_a_task(start_celery, queue):
    start_celery()
    when = datetime.now(timezone.utc) + timedelta(seconds=2)
    plain.apply_async(["record_time", "starts"], countdown=2)
    plain.apply_async(["record_time", "starts"], eta=when)
    queue.send(["record_time", "starts"], delay=2)
    queue.send(["record_time", "starts"], deliver_at=when)
    queue.work(handle, until_empty=True)
    assert min(wait_for_notes("starts", 4)) > when.timestamp() - 0.1
    with pytest.raises(ValueError, match="time zone"):
        queue.send({}, deliver_at=datetime.now())


def test_put_a_task_last(start_celery, queue):
    queue.ensure(fair=True)
    for priority in [9, None, 3]:
        plain.apply_async(["record", "celery", priority], priority=priority)
        queue.send(["record", "pico", priority], priority=None if priority is None else -priority)
    start_celery()
    queue.work(handle, until_empty=True)
    assert wait_for_notes("celery", 3) == noted("pico") == [None, 3, 9]


def test_send_after_a_commit(start_celery, queue):
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
    django.setup()

    def send_and(ending):
        with transaction.atomic():
            celery_app.in_django.delay_on_commit("record", "celery", ending)
            transaction.on_commit(lambda: queue.send(["record", "pico", ending]))
            transaction.set_rollback(ending == "roll back")

    send_and("roll back")
    send_and("commit")
    start_celery()
    queue.work(handle, until_empty=True)
    assert wait_for_notes("celery") == noted("pico") == ["commit"]


def seconds_until(error_type, function, *arguments):
    started = time.monotonic()
    with pytest.raises(error_type):
        function(*arguments)
    return time.monotonic() - started


def test_fail_soon_in_an_outage():
    """A slow machine takes longer, so only the least times are checked."""
    Redis.from_url(os.environ["REDIS_URL"]).shutdown(nosave=True)
    without_results = Celery(broker=os.environ["REDIS_URL"], set_as_current=False)
    assert seconds_until(OperationalError, without_results.send_task, "plain") > 0.5
    assert seconds_until(RuntimeError, app.send_task, "plain") > 15

    with start_pico() as node:
        node.client.queue("jobs").create()
    with pytest.raises(PicoError):
        Client(node.url, timeout=1, retry_for=1).queue("jobs").send({})
    assert seconds_until(PicoError, Client(node.url).queue("jobs").send, {}) > 45


def test_repeat_a_task(start_celery, start_module, queue):
    start_celery()
    start_module("celery", "-A", "celery_app", "beat")
    queue.schedule("tick", ["record_time", "pico"], every=1)
    start_module("picomq_client", "pico_app:handlers")
    wait_for_notes("celery", 2)
    wait_for_notes("pico", 2)

    queue.schedule("digest", {}, cron="30 7 * * *")
    [ours] = [datetime.fromtimestamp(schedule.next_times[0], timezone.utc) for schedule in queue.schedules() if schedule.name == "digest"]
    last_run, until_next, _ = crontab(minute=30, hour=7, app=app).remaining_delta(ours - timedelta(days=1))
    assert last_run + until_next == ours


def test_wait_for_the_result(start_celery, queue):
    start_celery()
    assert plain.delay("record", "celery", 7).get(timeout=WAIT_SECONDS_MAX) == 7
    with pytest.raises(ValueError, match="no such user"):
        plain.delay("reject", "celery").get(timeout=WAIT_SECONDS_MAX)

    good, bad = queue.send_many([["record", "pico", 7], ["reject", "pico"]], output=True, attempts_max=1)
    queue.work(handle, until_empty=True)
    assert queue.job(good).result(timeout=WAIT_SECONDS_MAX) == 7
    with pytest.raises(JobError, match="no such user"):
        queue.job(bad).result(timeout=WAIT_SECONDS_MAX)


def test_follow_the_progress(start_celery, queue):
    start_celery()
    result = celery_app.report_twice.delay()
    wait_for_notes("reported")
    assert result.info == {"percent": 50}
    note("seen")

    def report_twice(job):
        job.report(25)
        job.report(50)

    ref = queue.send({}, output=True)
    queue.work(report_twice, until_empty=True)
    reports = []
    queue.job(ref).result(on_progress=reports.append)
    assert reports == [25, 50]


def test_cancel_a_task(start_celery, queue):
    start_celery()
    running = plain.delay("meet", "running", 2)
    waiting = plain.apply_async(["record_time", "waiting"], queue="later")
    wait_for_notes("running")
    app.control.revoke([running.id, waiting.id], reply=True, limit=1, timeout=WAIT_SECONDS_MAX)
    app.control.add_consumer("later")
    note("running")
    wait_until(lambda: app.backend.get_task_meta(running.id, cache=False)["status"] == "SUCCESS")
    with pytest.raises(TaskRevokedError):
        waiting.get(WAIT_SECONDS_MAX)
    plain.apply_async(["record_time", "next"], queue="later").get(WAIT_SECONDS_MAX)
    assert noted("waiting") == []

    def cancel_both(job):
        for ref in refs:
            queue.job(ref).cancel()
        wait_until(lambda: job.cancelled)
        note("pico", job.json())

    refs = queue.send_many(["running", "waiting"], output=True)
    queue.work(cancel_both, until_empty=True, lease=3)
    assert noted("pico") == ["running"]
    with pytest.raises(JobError):
        queue.job(refs[0]).result()
