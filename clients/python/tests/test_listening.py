"""A job listens for signals and the ends of its calls during the pause before its sleep."""

import asyncio
import json
import threading

import pytest

from picomq_client import Client, Snooze
from picomq_client._worker.routes import Routes
from picomq_client._worker.steps.quiet import Quiet
from picomq_client._worker.steps.scheduler import SHORT_WAITS_MAX
from picomq_client._worker.worker import Worker
from support.proxy import PASS, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until

HOUR = 3600


@pytest.fixture(autouse=True)
def without_polls(monkeypatch):
    """A poll would also find the end of a call."""
    monkeypatch.setattr("picomq_client._worker.steps.log.POLL_SECONDS", HOUR)


@pytest.fixture
def children(pico, name):
    children = pico.queue(f"{name}-children")
    children.create(lease=600, attempts_max=1)
    return children


@pytest.fixture
def parent(queue):
    return queue.job(queue.send(None, output=True))


class Pauses:
    """A pause lasts until the test ends it."""

    def __init__(self):
        self.are_over = False
        self.tick_count = 0

    def let_ticks_pass(self):
        count = self.tick_count
        wait_until(lambda: self.tick_count >= count + 5)


@pytest.fixture
def pauses(monkeypatch, start_worker):
    """It depends on the workers so that the pauses end before those stop."""
    pauses = Pauses()
    tick = Quiet.tick

    def count_tick(quiet):
        tick(quiet)
        pauses.tick_count += 1

    monkeypatch.setattr(Quiet, "has_lasted", lambda _, seconds: seconds == 0 or pauses.are_over)
    monkeypatch.setattr(Quiet, "seconds_until", lambda _, seconds: seconds)
    monkeypatch.setattr(Quiet, "tick", count_tick)
    monkeypatch.setattr("picomq_client._worker.steps.scheduler.SLEEP_AFTER_SECONDS_DEFAULT", HOUR)
    yield pauses
    pauses.are_over = True


class Listens:
    """Records the requests that listen. `rule` may hold or replace their responses."""

    def __init__(self):
        self.waits_ms = []
        self.responses = []
        self.rule = lambda response: response


@pytest.fixture
def listens(monkeypatch):
    listens = Listens()
    listen = Routes.listen

    def intercept(routes, ref, receipt, known_count, wait_ms):
        listens.waits_ms.append(wait_ms)
        response = listen(routes, ref, receipt, known_count, wait_ms)
        listens.responses.append(response)
        return listens.rule(response)

    monkeypatch.setattr(Routes, "listen", intercept)
    return listens


@pytest.fixture
def snoozes(monkeypatch):
    """The jobs whose snoozes the queue has got."""
    refs = []
    confirm = Worker._confirm

    def record(worker, outcomes, stale, *, is_repeat):
        confirm(worker, outcomes, stale, is_repeat=is_repeat)
        refs.extend(outcome.lease.ref for outcome in outcomes if outcome.kind == "snooze")

    monkeypatch.setattr(Worker, "_confirm", record)
    return refs


def echo(job):
    return job.json()


def counted(handler, deliveries):
    return lambda job: deliveries.append(job.ref) or handler(job)


def has_record(parent, record_type, name):
    return any((step.type, step.name) == (record_type, name) for step in parent.steps(calls=True))


def end_call(parent, children, name="bill"):
    wait_until(lambda: has_record(parent, "call", name))
    children.work(echo, until_empty=True)
    # A parent that has been woken may finish at once, and then has no records.
    wait_until(lambda: has_record(parent, "ended", name) or parent.describe().state == "done")


def assert_stays_asleep(parent, snoozes):
    """If a wake cuts a snooze short, the job is never delayed."""
    wait_until(lambda: snoozes)
    assert (parent.describe().state, snoozes) == ("delayed", [parent.ref])


@pytest.mark.parametrize("is_async", [False, True])
def test_calls_are_heard_in_one_delivery_and_do_not_count_as_short_waits(queue, parent, children, start_worker, pauses, is_async):
    numbers = list(range(SHORT_WAITS_MAX + 2))

    def handler(job):
        results = [job.call(f"call {number}", children, number) for number in numbers]
        job.sleep("short", 0.01)
        return results + job.call_each("each", children, numbers)

    async def async_handler(job):
        results = [await job.call_async(f"call {number}", children, number) for number in numbers]
        await job.sleep_async("short", 0.01)
        return results + await job.call_each_async("each", children, numbers)

    deliveries = []
    start_worker(children, echo)
    start_worker(queue, counted(async_handler if is_async else handler, deliveries), **({} if is_async else {"sleep_after": HOUR}))
    assert (parent.result(WAIT_SECONDS_MAX), len(deliveries)) == (2 * numbers, 1)


def test_a_parent_stops_listening_once_its_pauses_have_been_long_in_all(queue, parent, children, start_worker, pauses, listens, snoozes):
    def handler(job):
        first = job.call("first", children, 1)
        listens.waits_ms.clear()
        return [first, job.call("second", children, 2)]

    start_worker(queue, handler, sleep_after=0.001)
    wait_until(lambda: listens.waits_ms)
    pauses.let_ticks_pass()
    stop = threading.Event()
    children.work(lambda job: stop.set() or job.json(), stop=stop)
    wait_until(lambda: has_record(parent, "call", "second"))
    pauses.let_ticks_pass()
    pauses.are_over = True
    assert_stays_asleep(parent, snoozes)
    assert listens.waits_ms == [0]
    end_call(parent, children, "second")
    assert parent.result(WAIT_SECONDS_MAX) == [1, 2]


def test_a_result_that_is_too_large_for_a_batch_is_read_alone(queue, parent, children, start_worker, pauses, listens):
    start_worker(children, lambda _: "a" * 100_000)
    start_worker(queue, lambda job: len(job.call("bill", children, 7)), sleep_after=HOUR)
    assert parent.result(WAIT_SECONDS_MAX) == 100_000
    assert (listens.responses[-1]["steps"], listens.responses[-1]["more"]) == ([], True)


def test_a_handler_without_branches_sleeps_without_listening(queue, parent, children, start_worker, pauses, listens, snoozes):
    start_worker(queue, lambda job: job.call("bill", children, 7))
    assert_stays_asleep(parent, snoozes)
    end_call(parent, children)
    assert (parent.result(WAIT_SECONDS_MAX), listens.waits_ms) == (7, [])


def test_a_job_without_calls_does_not_listen(queue, parent, start_worker, pauses, listens, snoozes):
    start_worker(queue, lambda job: job.sleep("long", HOUR), sleep_after=HOUR)
    pauses.let_ticks_pass()
    pauses.are_over = True
    assert_stays_asleep(parent, snoozes)
    assert listens.waits_ms == []


def test_a_call_that_was_heard_does_not_cut_a_later_sleep_short(queue, parent, children, start_worker, pauses, listens, snoozes):
    def handler(job):
        job.call("bill", children, 7)
        listens.responses.clear()
        has_result.set()
        job.sleep("long", HOUR)

    has_result = threading.Event()
    start_worker(children, echo)
    start_worker(queue, handler, sleep_after=HOUR)
    # A further request shows that the worker has taken the response to the first.
    wait_until(lambda: has_result.is_set() and listens.responses.count({"status": "open"}) >= 2)
    pauses.are_over = True
    assert_stays_asleep(parent, snoozes)
    assert 0 not in listens.waits_ms


def test_a_call_that_was_heard_does_not_cut_the_handlers_own_snooze_short(queue, parent, children, start_worker, pauses, snoozes):
    async def handler(job):
        await job.call_async("bill", children, 7)
        raise Snooze(HOUR)

    start_worker(children, echo)
    start_worker(queue, handler)
    assert_stays_asleep(parent, snoozes)


def test_an_end_that_comes_after_the_handlers_own_snooze_wakes_the_job(queue, parent, children, start_worker, pauses):
    has_raised = threading.Event()

    def end_call_later():
        assert has_raised.wait(WAIT_SECONDS_MAX)
        wait_until(lambda: states[0].handler_state == "draining")
        end_call(parent, children)

    states = []

    async def handler(job):
        if has_raised.is_set():
            return "woken"
        states.append(job._open_steps()._state)
        calling = asyncio.ensure_future(job.call_async("bill", children, 7))
        stepping = asyncio.ensure_future(job.step_async("beside", asyncio.to_thread, end_call_later))
        await asyncio.to_thread(wait_until, lambda: states[0].log.records.children.has_open_call())
        assert not calling.done()
        assert not stepping.done()
        has_raised.set()
        raise Snooze(HOUR)

    start_worker(queue, handler)
    assert parent.result(timeout=WAIT_SECONDS_MAX) == "woken"


@pytest.mark.parametrize("is_own_snooze", [False, True])
def test_an_end_that_came_with_a_step_does_not_cut_a_snooze_without_a_pause_short(
    queue, parent, children, start_worker, listens, snoozes, is_own_snooze
):
    async def handler(job):
        await asyncio.gather(job.step_async("beside", asyncio.to_thread, end_call, parent, children), job.call_async("bill", children, 7))
        if is_own_snooze:
            raise Snooze(HOUR)
        await job.sleep_async("long", HOUR)

    start_worker(queue, handler, sleep_after=0)
    assert_stays_asleep(parent, snoozes)
    assert listens.waits_ms == [0]


def test_an_end_that_a_poll_brings_after_the_decision_to_sleep_wakes_the_job(pico, queue, parent, children, start_worker, pauses):
    def handler(job):
        first = job.call("first", children, 1)
        log = job._open_steps()._state.log
        try:
            return [first, job.call("second", late_children, 2)]
        except Snooze:
            end_call(parent, late_children, "second")
            with job._open_steps()._state.changed:
                log.read()
            wait_until(lambda: log.records.children.has_ended("second"))
            raise

    late_children = pico.queue(f"{children.name}-late")
    late_children.create()
    start_worker(children, echo)
    start_worker(queue, handler, sleep_after=HOUR)
    wait_until(lambda: has_record(parent, "call", "second"))
    pauses.are_over = True
    assert parent.result(WAIT_SECONDS_MAX) == [1, 2]


def test_a_step_does_not_wait_for_a_listen_and_the_overtaken_response_is_dropped(
    queue, parent, children, start_worker, pauses, listens, may_end
):
    async def work_beside(job):
        await asyncio.to_thread(has_news.wait)
        return await job.step_async("beside", int, 1)

    async def handler(job):
        results = await asyncio.gather(job.call_async("bill", children, 7), work_beside(job))
        may_end.set()
        results.append(await job.call_async("again", children, 8))
        places.extend(map(job._open_steps()._state.records.children.place_of, ["bill", "again"]))
        return results

    def hold_news(response):
        if response["status"] != "open":
            has_news.set()
            may_end.wait()
        return response

    places = []
    has_news = threading.Event()
    listens.rule = hold_news
    start_worker(children, echo)
    start_worker(queue, handler)
    assert parent.result(WAIT_SECONDS_MAX) == [7, 1, 8]
    # A record that was added twice would shift the places of the later ones.
    assert places == [1, 4]


def test_a_stopping_worker_drops_its_news_and_listens_no_more(queue, parent, children, start_worker, pauses, listens, snoozes):
    jobs = []
    worker = start_worker(queue, lambda job: jobs.append(job) or job.call("bill", children, 7), sleep_after=HOUR)
    wait_until(lambda: listens.waits_ms)
    worker.stopping.set()
    wait_until(lambda: jobs[0]._open_steps()._state.deps.routes.retries.stopped_at is not None)
    end_call(parent, children)
    wait_until(lambda: len(listens.responses) == len(listens.waits_ms))
    pauses.let_ticks_pass()
    request_count = len(listens.waits_ms)
    pauses.let_ticks_pass()
    pauses.are_over = True
    worker.join()
    assert (len(listens.waits_ms), snoozes, parent.describe().state) == (request_count, [parent.ref], "ready")


def test_a_parent_that_is_cancelled_during_its_pause_gives_up_its_slot(queue, parent, children, start_worker, pauses, listens):
    start_worker(queue, lambda job: job.json() or job.call("bill", children, 7), sleep_after=HOUR, on_error=lambda *_: None)
    wait_until(lambda: listens.waits_ms)
    parent.cancel()
    assert queue.job(queue.send("next", output=True)).result(WAIT_SECONDS_MAX) == "next"


def test_the_number_of_jobs_that_listen_is_bounded(queue, children, start_worker, pauses, listens, may_end, monkeypatch):
    monkeypatch.setattr("picomq_client._worker.routes.LISTENS_MAX", 2)
    listens.rule = lambda response: may_end.wait() and response
    parents = [queue.job(queue.send(number, output=True)) for number in range(5)]
    start_worker(children, echo)
    start_worker(queue, lambda job: job.call("bill", children, job.json()), concurrency=5, sleep_after=HOUR)
    wait_until(lambda: children.describe().succeeded == 5 and len(listens.waits_ms) >= 2)
    for _ in parents:
        pauses.let_ticks_pass()
    assert len(listens.waits_ms) == 2
    may_end.set()
    assert [parent.result(WAIT_SECONDS_MAX) for parent in parents] == list(range(5))


def batch_response(item):
    return respond(200, json.dumps({"responses": [item]}), content_type="application/json")


WITHOUT_WAITING = {"status": "running", "stored": False, "steps": [], "next": 1, "more": False, "nowMs": 0}
USELESS_RESPONSES = {
    "a response that declines the item": batch_response({"status": "alone"}),
    "an early response without records": batch_response(WITHOUT_WAITING),
    "more records that the read does not find": batch_response({**WITHOUT_WAITING, "more": True}),
    "an outage": respond(503),
    "a gateway's page": respond(200, "<html>"),
}


@pytest.mark.parametrize("response", USELESS_RESPONSES.values(), ids=USELESS_RESPONSES)
def test_a_parent_sleeps_after_one_request_if_listening_is_of_no_use(queue, parent, children, start_proxy, start_worker, pauses, response):
    def is_listen(request):
        return request.path.endswith(f"/{queue.name}/steps")

    errors = []
    deliveries = []
    proxy = start_proxy(lambda request: response if is_listen(request) else PASS)
    with Client(proxy.url) as pico:
        handler = counted(lambda job: job.call("bill", pico.queue(children.name), 7), deliveries)
        worker = start_worker(pico.queue(queue.name), handler, sleep_after=HOUR, on_error=lambda error, _: errors.append(error))
        wait_until(lambda: any(map(is_listen, proxy.requests)))
        pauses.let_ticks_pass()
        pauses.are_over = True
        wait_until(lambda: parent.describe().state == "delayed")
        end_call(parent, children)
        assert parent.result(WAIT_SECONDS_MAX) == 7
        worker.stop()
    assert (len(deliveries), sum(map(is_listen, proxy.requests)), errors) == (2, 1, [])


def test_a_signal_is_heard_during_the_pause_and_does_not_cut_the_next_sleep_short(queue, parent, start_worker, pauses, snoozes):
    deliveries = []

    async def handler(job):
        await job.step_async("note", str, await job.wait_for_async("approval"))
        await job.sleep_async("night", HOUR)

    start_worker(queue, counted(handler, deliveries))
    wait_until(lambda: has_record(parent, "wait", "approval"))
    parent.signal("approval", True)
    wait_until(lambda: has_record(parent, "sleep", "night"))
    pauses.are_over = True
    assert_stays_asleep(parent, snoozes)
    assert deliveries == [parent.ref]
