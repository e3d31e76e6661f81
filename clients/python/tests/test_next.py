"""`Job.next` in threads and tasks. The rules that both workers share are in `test/e2e/worker-rules/message-scenarios.ts`."""

import asyncio
import contextlib
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from pydantic import BaseModel

from picomq_client import JobWarning, PermanentError
from picomq_client.testing import fast_forward
from support.waiting import wait_until

HOUR = 3600
KEY = "customer"


class Order(BaseModel):
    cents: int


@pytest.fixture
def queue(pico, name):
    queue = pico.queue(name)
    queue.create(ordered=True, lease=600, backoff=0.01, attempts_max=3, finished_jobs=f"/{name}-finished")
    return queue


def send(queue, *bodies):
    return [queue.job(queue.send(body, key=KEY, output=True)) for body in bodies]


def wait_until_asleep(job, name):
    wait_until(lambda: job.describe().waiting_for == f"{name} (next)")


def collect(job, parse=None):
    """Returns the bodies of the messages that are already there."""
    bodies = []
    while (body := job.next(f"message {len(bodies)}", 0, parse=parse)) is not None:
        bodies.append(body)
    return bodies


def chat(job, reply):
    text = job.json()
    for turn in range(100):
        job.step(f"reply {turn}", reply, text)
        if (text := job.next(f"message {turn}", HOUR)) is None:
            break
    return "closed"


async def chat_async(job, reply):
    text = job.json()
    for turn in range(100):
        await job.step_async(f"reply {turn}", reply, text)
        if (text := await job.next_async(f"message {turn}", HOUR)) is None:
            break
    return "closed"


@pytest.mark.parametrize("converse", [chat, chat_async])
def test_a_conversation_answers_each_message_once_and_in_order(queue, start_worker, converse):
    replies = []
    first, second = send(queue, "hello", "are you there?")
    start_worker(queue, lambda job: converse(job, replies.append))
    wait_until_asleep(first, "message 1")
    [last] = send(queue, "bye")
    wait_until_asleep(first, "message 2")
    assert (last.describe().outcome, last.describe().taken_by) == ("taken", first.ref)
    assert [(step.value, step.took) for step in first.steps() if step.took] == [("are you there?", second.ref), ("bye", last.ref)]
    assert first.time_out("message 2")
    assert [job.result(60) for job in (first, second, last)] == ["closed"] * 3
    assert replies == ["hello", "are you there?", "bye"]
    wait_until(lambda: len(list(queue.finished_jobs())) == 3)
    assert [(job.outcome, job.taken_by) for job in queue.finished_jobs()] == [("taken", first.ref)] * 2 + [("succeeded", None)]


def test_a_message_that_comes_during_the_pause_needs_no_other_delivery(queue, start_worker):
    deliveries = []
    [first] = send(queue, "hello")
    start_worker(queue, lambda job: deliveries.append(job) or job.next("message", HOUR), sleep_after=HOUR)
    wait_until(first.steps)
    send(queue, "bye")
    assert (first.result(60), len(deliveries)) == ("bye", 1)


def test_a_debounce_acts_once_on_the_last_body(queue):
    def debounce(job):
        latest = job.json()
        for turn in range(100):
            if (body := job.next(f"edit {turn}", 0.02)) is None:
                break
            latest = body
        job.step("index", indexed.append, latest)

    indexed = []
    send(queue, 1, 2, 3)
    queue.work(debounce, until_empty=True)
    assert indexed == [3]


def test_a_campaign_restarts_on_a_message(queue, start_worker):
    def campaign(job):
        cart = job.json()
        mail = 1
        for turn in range(100):
            if (newer := job.next(f"change {turn}", HOUR)) is not None:
                cart = newer
                mail = 1
                continue
            job.step(f"mail {turn}", mails.append, f"{cart} {mail}")
            mail += 1
            if mail > 2:
                return

    mails = []
    [job] = send(queue, "first cart")
    with fast_forward(job, time_out=["change 0"]):
        start_worker(queue, campaign)
    assert job.describe().waiting_for == "change 1 (next)"
    send(queue, "second cart")
    with fast_forward(job, time_out=["change 2", "change 3"]):
        pass
    assert mails == ["first cart 1", "second cart 1", "second cart 2"]


def test_a_saga_refunds_if_it_is_told_to_cancel_while_a_step_runs(queue):
    def saga(job):
        job.step("charge", queue.send, "cancel", key=KEY)
        if job.next("after charge", 0) == "cancel":
            return job.step("refund", lambda: "refunded")
        return job.step("ship", lambda: "shipped")

    [job] = send(queue, "order")
    queue.work(saga, until_empty=True)
    assert job.result(0) == "refunded"


def test_each_body_arrives_as_json_returns_it(queue):
    bodies = ["text", 0, False, "", [], {}, {"at": 1.0, "none": None}, 2**70 + 1, "null", "é😀"]
    first, *_ = send(queue, "start", *bodies, Order(cents=7))
    queue.work(lambda job: json.dumps(collect(job)), until_empty=True)
    assert first.result(0) == json.dumps([*bodies, {"cents": 7}])


def test_parse_checks_a_body_before_its_job_is_taken(queue):
    reported = []
    first, valid, invalid = send(queue, "start", Order(cents=7), {"cents": "many"})

    def handle(job):
        return [order.cents for order in collect(job, Order.model_validate)]

    queue.work(handle, until_empty=True, on_error=lambda error, _: reported.append(error))
    assert (first.result(0), valid.describe().outcome, invalid.describe().outcome) == ([7], "taken", "succeeded")
    assert [type(error) for error in reported] == [JobWarning]
    assert f"does not take job {invalid.ref}: ValidationError" in str(reported[0])


def test_parse_may_change_the_body(queue):
    first, _ = send(queue, "start", {"text": "hello"})
    queue.work(lambda job: collect(job, lambda body: body.pop("text")), until_empty=True)
    assert first.result(0) == ["hello"]


def test_a_declined_message_does_not_wake_the_job_again(queue, start_worker):
    deliveries = []
    first, _ = send(queue, "start", "invalid")
    start_worker(queue, lambda job: deliveries.append(job.ref) or job.next("message", HOUR, parse=int), on_error=lambda *_: None)
    wait_until_asleep(first, "message")
    assert first.time_out("message")
    assert (first.result(60), deliveries.count(first.ref)) == (None, 2)


def rerun_after_taking(queue, *bodies):
    def crash(job):
        collect(job)
        raise PermanentError("crash")

    first, *_ = send(queue, "start", *bodies)
    queue.work(crash, until_empty=True, on_error=lambda *_: None)
    first.rerun()
    return first


def test_a_rerun_gets_the_kept_messages_under_other_names_and_then_new_ones(queue):
    first = rerun_after_taking(queue, 1, 2)
    send(queue, 3)
    queue.work(lambda job: [job.next(name, 0, parse=str) for name in ("a", "message 0", "b")], until_empty=True)
    assert first.result(0) == ["1", "2", "3"]


def test_a_rerun_that_ends_early_says_where_its_messages_are(queue):
    rerun_after_taking(queue, 1, 2, 3)
    reported = []
    queue.work(lambda job: job.next("a", 0), until_empty=True, on_error=lambda error, _: reported.append(error))
    assert [type(error) for error in reported] == [PermanentError]
    assert re.search(r"without reading job \S+ and 1 more.*a rerun.*send them again", str(reported[0]))


async def take(job):
    return await job.next_async("message", HOUR)


async def in_wait_for(job):
    await asyncio.wait_for(job.next_async("message", HOUR), HOUR)


async def in_gather(job):
    await asyncio.gather(job.next_async("message", HOUR), asyncio.sleep(0))


async def beside_a_step(job):
    await asyncio.gather(take(job), job.step_async("ship", lambda: None))


async def after_a_sleep_has_begun(job):
    await asyncio.gather(job.sleep_async("deadline", HOUR), take(job))


async def in_a_race_with_an_earlier_sleep(job):
    deadline = asyncio.create_task(job.sleep_async("deadline", HOUR))
    await job.step_async("greet", lambda: None)
    await asyncio.wait([deadline, asyncio.create_task(take(job))], return_when=asyncio.FIRST_COMPLETED)


async def cancelled(job):
    task = asyncio.create_task(take(job))
    await asyncio.sleep(0)
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task


def in_a_pool(job):
    with ThreadPoolExecutor() as pool:
        pool.submit(job.next, "message", HOUR)


@pytest.mark.parametrize(
    ("mistake", "problem"),
    [
        (in_wait_for, "runs in a task or a thread of its own"),
        (in_gather, "runs in a task or a thread of its own"),
        (in_a_pool, "runs in a task or a thread of its own"),
        (beside_a_step, "is still open at the start of 'ship'"),
        (after_a_sleep_has_begun, "starts while 'deadline' is open"),
        (in_a_race_with_an_earlier_sleep, "starts outside the handler's own task or thread while 'deadline' is open"),
        (cancelled, "was cancelled"),
    ],
)
def test_a_next_that_is_not_alone_makes_a_dead_letter_and_takes_nothing(queue, mistake, problem):
    first, second = send(queue, "first", "second")
    queue.work(lambda job: mistake(job) if job.json() == "first" else None, until_empty=True, on_error=lambda *_: None)
    status = first.describe()
    assert (status.state, status.attempts, second.describe().outcome) == ("dead", 1, "succeeded")
    assert f"next('message') {problem}" in status.error


@pytest.mark.parametrize(("error", "expected"), [(None, "is still open at the handler's return"), (PermanentError("no stock"), "no stock")])
def test_a_handler_that_ends_while_a_thread_waits_does_not_succeed(queue, error, expected):
    def handle(job):
        pool = ThreadPoolExecutor()
        pool.submit(lambda: job.next("message", HOUR))
        pool.shutdown(wait=False)
        wait_until(first.steps)
        if error is not None:
            raise error

    [first] = send(queue, "first")
    queue.work(handle, until_empty=True, sleep_after=HOUR, on_error=lambda *_: None)
    assert expected in first.describe().error


def test_a_next_may_follow_a_race_of_tasks_whose_loser_is_open(queue):
    async def handle(job):
        sleeps = [asyncio.create_task(job.sleep_async(name, seconds)) for name, seconds in (("loser", HOUR), ("winner", 0))]
        await asyncio.wait(sleeps, return_when=asyncio.FIRST_COMPLETED)
        return await take(job)

    first, _ = send(queue, "start", "a")
    queue.work(handle, until_empty=True)
    assert first.result(0) == "a"


def test_a_handler_may_take_messages_on_an_event_loop_or_a_thread_of_its_own(queue):
    def handle(job):
        with ThreadPoolExecutor() as pool:
            return [asyncio.run(take(job)), pool.submit(lambda: job.next("other", 0)).result()]

    first, *_ = send(queue, "start", "a", "b")
    queue.work(handle, until_empty=True)
    assert first.result(0) == ["a", "b"]


def test_a_job_in_a_batch_has_no_next(queue):
    [job] = send(queue, "start")
    queue.work_batch(lambda jobs, _: jobs[0].next("message", 0), size=1, until_empty=True, on_error=lambda *_: None)
    assert "cannot take messages with next; use work" in job.describe().error
