"""Pausing one key of a queue and listing its keys, with the values that handlers really pass."""

import asyncio
import math
import threading
import time
from datetime import timedelta

import pytest

from picomq_client import Client, KeyBacklog, PausedKey, PicoError, QueueKeys, Snooze
from support.node import free_port

HOUR = 3600
ODD_KEY = '<b>&"é/?\n'
CALLS = [lambda queue: queue.pause_key("acme", 1), lambda queue: queue.resume_key("acme"), lambda queue: queue.keys()]


@pytest.fixture
def fair_queue(queue):
    queue.update_settings(fair=True)
    return queue


@pytest.fixture
def unreachable_queue():
    """A call that sends a request fails."""
    return Client(f"http://127.0.0.1:{free_port()}").queue("jobs")


def test_a_paused_key_is_listed_until_it_is_resumed(fair_queue):
    for value in [1, 2]:
        fair_queue.send(value, key=ODD_KEY)
    until = fair_queue.pause_key(ODD_KEY, timedelta(hours=1))
    assert fair_queue.pause_key(ODD_KEY.encode(), 0.0001) == until

    paused = (PausedKey(ODD_KEY, until),)
    status = fair_queue.describe()
    assert (status.blocked, status.paused_key_count, status.paused_keys) == (2, 1, paused)
    assert fair_queue.keys(limit=1) == QueueKeys((KeyBacklog(ODD_KEY, 2, 0, until),), paused, paused_count=1, is_complete=True)

    fair_queue.resume_key(ODD_KEY)
    assert fair_queue.keys().backlogs == (KeyBacklog(ODD_KEY, 2, 0, None),)
    assert fair_queue.describe().paused_keys == ()


def test_a_key_that_is_not_text_is_paused_by_its_bytes_and_resumed_by_its_listed_text(fair_queue):
    fair_queue.send(1, key=b"\xff\x00")
    until = fair_queue.pause_key(b"\xff\x00", HOUR)
    [backlog] = fair_queue.keys().backlogs
    assert backlog.paused_until == until
    fair_queue.resume_key(backlog.key)
    assert fair_queue.keys().paused == ()


def test_the_twins_can_be_awaited(fair_queue):
    async def pause_and_resume():
        until = await fair_queue.pause_key_async("acme", HOUR)
        assert (await fair_queue.keys_async()).paused == (PausedKey("acme", until),)
        await fair_queue.resume_key_async("acme")

    asyncio.run(pause_and_resume())
    assert fair_queue.keys().paused_count == 0


def test_a_pause_is_cut_to_30_days(fair_queue):
    until = fair_queue.pause_key("acme", math.inf)
    assert timedelta(days=29) < timedelta(seconds=until - time.time()) < timedelta(days=31)


@pytest.mark.parametrize(("key", "duration"), [("acme", 0), ("acme", -5), ("acme", timedelta(seconds=-1)), (None, 30)])
def test_no_request_is_sent_without_a_duration_or_a_key(unreachable_queue, key, duration):
    assert unreachable_queue.pause_key(key, duration) is None


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (lambda queue: queue.pause_key("acme", math.nan), ValueError, "the duration of a pause is NaN"),
        (lambda queue: queue.pause_key("acme", "30"), TypeError, "the duration of a pause is '30'"),
        (lambda queue: queue.pause_key(7, 30), TypeError, "the key is 7"),
        (lambda queue: queue.resume_key(None), TypeError, "the key is None"),
        (lambda queue: queue.keys(limit="5&x"), TypeError, "limit is '5&x'"),
    ],
)
def test_a_wrong_argument_is_refused_without_a_request(unreachable_queue, call, error, message):
    with pytest.raises(error, match=message):
        call(unreachable_queue)


@pytest.mark.parametrize("call", CALLS)
def test_a_missing_queue_and_one_that_tracks_no_keys_are_not_mistaken_for_an_outage(pico, queue, call):
    for name, code in [(queue.name, "conflict"), (f"{queue.name}-missing", "not_found")]:
        with pytest.raises(PicoError) as caught:
            call(pico.queue(name))
        assert (caught.value.code, caught.value.is_temporary) == (code, False)


def test_a_handler_of_many_queues_pauses_the_key_in_the_queue_of_its_job(pico, fair_queue):
    idle = pico.queue(f"{fair_queue.name}-idle")
    idle.create(fair=True)
    fair_queue.send(1, key=ODD_KEY)
    stop = threading.Event()

    def handle(job):
        stop.set()
        pico.queue(job.queue).pause_key(job.key, HOUR)
        raise Snooze(HOUR)

    pico.work({idle.name: handle, fair_queue.name: handle}, stop=stop)
    status = fair_queue.describe()
    assert (status.delayed, status.failed, [paused.key for paused in status.paused_keys]) == (1, 0, [ODD_KEY])
    assert idle.keys().paused == ()
