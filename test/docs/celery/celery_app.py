"""A Celery application with default settings, and with a task for each option that the guide names."""

import os

from actions import perform
from celery import Celery, signals
from celery.contrib.django.task import DjangoTask
from notes import note, wait_for_notes

app = Celery("guide", broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
app.conf.beat_schedule = {"tick": {"task": "plain", "schedule": 1, "args": ["record_time", "celery"]}}


def task_with(name, **options):
    return app.task(perform, name=name, **options)


plain = task_with("plain")
in_django = task_with("in_django", base=DjangoTask)
retried = task_with("retried", autoretry_for=(Exception,))
retried_at_once = task_with("retried_at_once", autoretry_for=(ConnectionError,), default_retry_delay=0)
backing_off = task_with("backing_off", autoretry_for=(Exception,), retry_backoff=True)
backing_off_exactly = task_with("backing_off_exactly", autoretry_for=(Exception,), retry_backoff=True, retry_jitter=False)
rate_limited = task_with("rate_limited", rate_limit="100/m")
soft_limited = task_with("soft_limited", soft_time_limit=2)
hard_limited = task_with("hard_limited", time_limit=2)
acked_late = task_with("acked_late", acks_late=True)
requeued = task_with("requeued", acks_late=True, reject_on_worker_lost=True)


@app.task
def type_names(values):
    return [type(value).__name__ for value in values]


@app.task
def double(number):
    return number * 2


@app.task
def total(numbers):
    note("total")
    return sum(numbers)


@app.task(bind=True)
def report_twice(self):
    self.update_state(state="PROGRESS", meta={"percent": 25})
    self.update_state(state="PROGRESS", meta={"percent": 50})
    note("reported")
    wait_for_notes("seen")


@app.task(bind=True)
def retry_in_a_minute(self):
    note("retries", self.request.retries)
    raise self.retry(countdown=60)


@signals.worker_ready.connect
def on_ready(**_):
    note("worker_ready")


@signals.task_prerun.connect
def on_prerun(**_):
    note("hooks", "before")


@signals.task_postrun.connect
def on_postrun(**_):
    note("hooks", "after")


@signals.task_retry.connect
def on_retry(reason, **_):
    note("task_retry", reason.when)


@signals.task_failure.connect
def on_failure(exception, **_):
    note("task_failure", str(exception))
