"""The option `priority`, and the setting `fair` that it needs. `test/e2e/worker-rules` has the rules for children."""

import asyncio
import enum
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import Client, NewJob, PermanentError, PicoError
from picomq_client._priority import priority_of
from support.waiting import wait_until


class Urgency(enum.IntEnum):
    HIGH = 7


@pytest.fixture
def fair_queue(queue):
    queue.ensure(fair=True)
    return queue


def received(queue):
    jobs = []
    queue.work(jobs.append, until_empty=True)
    return jobs


def test_the_highest_priority_runs_first(fair_queue):
    fair_queue.send("low", priority=-100)
    fair_queue.send("plain")
    fair_queue.send_many(["high", NewJob("highest", priority=100), NewJob("zero", priority=0)], priority=Urgency.HIGH)
    asyncio.run(fair_queue.send_async("raised", priority=1))
    assert fair_queue.describe().out_of_view == 0
    jobs = [(job.json(), job.priority, job.headers.get("pico-priority")) for job in received(fair_queue)]
    assert jobs == [
        ("highest", 100, "100"),
        ("high", 7, "7"),
        ("raised", 1, "1"),
        ("plain", 0, None),
        ("zero", 0, None),
        ("low", -100, "-100"),
    ]


def test_a_lookup_a_listing_and_a_dead_letter_have_the_priority_and_a_redrive_keeps_it(fair_queue):
    def fail(job):
        raise PermanentError("declined")

    job = fair_queue.job(fair_queue.send(1, priority=-3))
    assert job.describe().priority == -3
    assert [listed.priority for listed in fair_queue.jobs()] == [-3]
    fair_queue.work(fail, until_empty=True)
    assert [letter.priority for letter in fair_queue.dead_letters()] == [-3]
    fair_queue.redrive()
    assert [job.priority for job in received(fair_queue)] == [-3]


def test_the_jobs_of_a_schedule_have_its_priority(fair_queue):
    fair_queue.schedule("often", 1, every=0.1, priority=9)
    priorities = set()

    def handler(job):
        fair_queue.unschedule("often")
        priorities.add(job.priority)

    wait_until(lambda: fair_queue.describe().ready > 0)
    fair_queue.work(handler, until_empty=True)
    assert priorities == {9}


def test_the_async_calls_pass_a_priority_on(fair_queue):
    async def handler(job):
        if job.json() == "child":
            return job.priority
        one = await job.call_async("one", fair_queue, "child", priority=2)
        return [one, *await job.call_each_async("each", fair_queue, ["child", NewJob("child", priority=0)], priority=3)]

    job = fair_queue.job(fair_queue.send("parent", priority=1, output=True))
    fair_queue.work(handler, until_empty=True)
    assert job.result() == [2, 3, 0]


@pytest.mark.parametrize(
    "make_job",
    [
        lambda queue: queue.send(1, priority=1),
        lambda queue: queue.send(NewJob(1, priority=-1)),
        lambda queue: queue.send_many([*range(1500), NewJob(1, priority=1)]),
        lambda queue: queue.schedule("nightly", 1, cron="@daily", priority=1),
    ],
)
def test_a_queue_without_fair_refuses_a_priority_and_stores_nothing(queue, make_job):
    with pytest.raises(PicoError, match=r"ensure\(fair=True\).*nothing was stored") as caught:
        make_job(queue)
    assert (caught.value.code, caught.value.outcome_unknown, caught.value.refs) == ("bad_request", False, [])
    assert (queue.describe().ready, list(queue.schedules())) == (0, [])


def test_a_queue_without_fair_takes_the_priority_0_and_has_nothing_out_of_view(queue):
    queue.send(1, priority=0)
    queue.schedule("nightly", 1, cron="@daily", priority=0)
    status = queue.describe()
    assert (status.ready, status.out_of_view, status.settings.fair) == (1, None, False)


def test_a_refusal_fails_no_concurrent_send(queue):
    with ThreadPoolExecutor(8) as pool:
        sends = [pool.submit(queue.send, number, priority=number % 2) for number in range(40)]
    assert [send.exception() is None for send in sends] == [True, False] * 20
    assert queue.describe().ready == 20


def test_a_sender_notices_that_fair_was_turned_on_and_then_remembers_it(queue, start_proxy):
    proxy = start_proxy()
    sender = Client(proxy.url).queue(queue.name)
    sender.send(1)
    queue.update_settings(fair=True)
    sender.send(2, priority=1)
    sender.send(3, priority=1)
    assert [request.method for request in proxy.requests] == ["GET", "POST", "GET", "POST", "POST"]


def test_a_client_that_has_turned_fair_off_refuses_a_priority(fair_queue):
    fair_queue.send(1, priority=1)
    assert not fair_queue.update_settings(fair=False).settings.fair
    with pytest.raises(PicoError, match="has no priorities"):
        fair_queue.send(2, priority=1)


def test_a_queue_that_was_created_again_without_fair_refuses_a_priority(node, pico, name):
    queue = pico.queue(name)
    queue.create(fair=True, source=f"/{name}-first")
    queue.send(1, priority=1)
    replaced = Client(node.url).queue(name)
    replaced.delete()
    replaced.create(source=f"/{name}-second")
    with pytest.raises(PicoError, match="has no priorities"):
        queue.send(2, priority=1)


@pytest.mark.parametrize("priority", [101, -101, 1.0, 0.0, "5", True, False])
def test_an_invalid_priority_is_refused(fair_queue, priority):
    for make_job in (fair_queue.send, fair_queue.outbox_statement):
        with pytest.raises(ValueError, match="pass an int from -100 to 100"):
            make_job(1, priority=priority)


@pytest.mark.parametrize("text", [None, b"\xff", "", "high", "101", "-101", "1.5", "1e1", " 5", "5\n", "1_0", "\u0665", "9" * 5000])
def test_an_invalid_header_is_the_priority_0(text):
    assert priority_of({"pico-priority": text}) == 0


def test_a_header_may_have_a_plus_sign_or_leading_zeros():
    assert [priority_of({"pico-priority": text}) for text in ("+5", "-007", "-0")] == [5, -7, 0]
