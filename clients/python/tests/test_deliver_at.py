"""A `datetime` as the time of a job."""

import time
from datetime import date, datetime, timedelta, timezone
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest

from picomq_client import NewJob, _new_jobs

BERLIN = ZoneInfo("Europe/Berlin")


def utc(*fields):
    return datetime(*fields, tzinfo=timezone.utc)


def stored_times(pico, queue):
    return [utc(1970, 1, 1) + timedelta(milliseconds=int(record.headers["pico-deliver-at"])) for record in pico.stream(queue.name).read()]


def test_a_job_does_not_run_before_its_time(queue):
    due = datetime.now(timezone.utc) + timedelta(seconds=0.3)
    queue.send(1, deliver_at=due)
    starts = []
    queue.work(lambda job: starts.append(time.time()), until_empty=True)
    assert starts[0] >= due.timestamp()


def test_a_time_in_the_past_means_no_delay_even_if_the_queue_has_one(pico, name):
    queue = pico.queue(name)
    queue.create(delay=3600)
    queue.send_many([NewJob(1, deliver_at=utc(2020, 1, 1)), NewJob(2, deliver_at=datetime.min.replace(tzinfo=BERLIN))])
    values = []
    queue.work(lambda job: values.append(job.json()), until_empty=True)
    assert sorted(values) == [1, 2]


def test_a_time_is_rounded_up_to_a_millisecond(pico, queue):
    queue.send_many(NewJob(1, deliver_at=utc(2025, 1, 1, 0, 0, 0, microsecond)) for microsecond in (1, 100_000, 100_001))
    assert [stored.microsecond for stored in stored_times(pico, queue)] == [1000, 100_000, 101_000]


def test_the_hours_that_summer_time_repeats_and_skips_follow_pythons_rules(pico, queue):
    repeated = datetime(2025, 10, 26, 2, 30, tzinfo=BERLIN)
    skipped = datetime(2025, 3, 30, 2, 30, tzinfo=BERLIN)
    queue.send_many(NewJob(1, deliver_at=due) for due in (repeated, repeated.replace(fold=1), skipped))
    assert stored_times(pico, queue) == [utc(2025, 10, 26, 0, 30), utc(2025, 10, 26, 1, 30), utc(2025, 3, 30, 1, 30)]


def test_the_limit_counts_the_hour_that_the_end_of_summer_time_adds(pico, queue, monkeypatch):
    now = datetime(2025, 10, 1, 12, tzinfo=BERLIN)
    monkeypatch.setattr(_new_jobs, "time", SimpleNamespace(time=now.timestamp))
    with pytest.raises(ValueError, match=r"more than 30 days \(720 hours\) from now"):
        queue.send(1, deliver_at=now + timedelta(days=30))
    queue.send(1, deliver_at=now + timedelta(days=30, hours=-1))
    assert stored_times(pico, queue) == [utc(2025, 10, 31, 10)]


def test_a_jobs_own_time_or_delay_replaces_either_one_of_the_batch(pico, queue):
    due = utc(2025, 1, 1)
    no_delay = utc(1970, 1, 1)
    queue.send_many([1, NewJob(2, delay=0), NewJob(3, key="k")], deliver_at=due)
    queue.send_many([4, NewJob(5, deliver_at=due)], delay=0)
    assert stored_times(pico, queue) == [due, no_delay, due, no_delay, due]


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"deliver_at": datetime(2025, 1, 2, 3)}, ValueError, r"2025-01-02 03:00:00, which has no time zone; add \.replace"),
        ({"deliver_at": datetime.max.replace(tzinfo=BERLIN)}, ValueError, "more than 30 days"),
        ({"deliver_at": date(2025, 1, 2)}, TypeError, "pass a datetime with a time zone"),
        ({"deliver_at": 60}, TypeError, "pass a duration as delay"),
        ({"delay": utc(2025, 1, 2)}, TypeError, "pass it as deliver_at"),
        ({"delay": 0, "deliver_at": utc(2025, 1, 2)}, ValueError, "cannot be combined"),
    ],
)
def test_an_invalid_time_is_rejected_and_nothing_is_sent(pico, queue, options, error, message):
    with pytest.raises(error, match=message):
        queue.send(1, **options)
    with pytest.raises(error, match=message):
        queue.send_many([1, NewJob(2, **options)])
    assert stored_times(pico, queue) == []
