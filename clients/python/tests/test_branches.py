"""Handlers with concurrent steps and waits. `test/e2e/handlers` generates many more."""

import asyncio
import contextlib
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import Client, Snooze
from picomq_client._worker.steps import calls, order, quiet, scheduler
from support.waiting import WAIT_SECONDS_MAX, wait_until

HOUR = 3600


@pytest.fixture
def job(queue):
    return queue.job(queue.send(None, output=True))


@pytest.fixture
def never_skips(monkeypatch):
    monkeypatch.setattr(order, "FIRST_SKIP_QUIET_SECONDS", HOUR)


@pytest.fixture
def store(node, queue, job):
    """Stores records as an earlier delivery would."""

    def store(*records):
        receipt = node.receive(queue)[0]["receipt"]
        for count, record in enumerate(records):
            if record["type"] == "signal":
                job.signal(record["name"], "stop")
            else:
                node.request(
                    "POST", f"/_sys/queues/{queue.name}/messages/{job.ref}/steps", {"receipt": receipt, "from": count, "step": record}
                )
        node.request("POST", f"/_sys/queues/{queue.name}/settle", {"release": [receipt]})

    return store


def step(name, **marks):
    return {"type": "step", "name": name, "value": name, **marks}


def wait(name, ms=HOUR * 1000):
    return {"type": "wait", "name": name, "ms": ms, "seen": 0}


def signal(name):
    return {"type": "signal", "name": name}


async def race(*branches):
    done, pending = await asyncio.wait(map(asyncio.create_task, branches), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    [winner] = done
    return winner.result()


def result_of(queue, job, handler, **options):
    queue.work(handler, until_empty=True, **options)
    return job.result()


@pytest.mark.usefixtures("never_skips")
def test_a_branch_with_a_pause_wins_its_race_again(queue, job, store):
    async def prepare(job):
        await asyncio.sleep(0.1)
        return await job.step_async("pack", int)

    store(wait("cancel"), step("pack", seen=0), signal("cancel"))
    assert result_of(queue, job, lambda job: race(job.wait_for_async("cancel"), prepare(job))) == "pack"


@pytest.mark.usefixtures("never_skips")
def test_a_race_that_is_awaited_after_a_pause_keeps_its_winner(queue, job, store):
    async def handler(job):
        tasks = [asyncio.create_task(job.wait_for_async("cancel")), asyncio.create_task(job.step_async("pack", int))]
        await asyncio.sleep(0.3)
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return await job.step_async("refund" if tasks[0] in done else "ship", int)

    store(wait("cancel"), step("pack", seen=0), signal("cancel"), step("ship", seen=2))
    assert result_of(queue, job, handler) == "ship"


@pytest.mark.parametrize("marks", [{}, {"seen": 0}], ids=["begun by 0.6.0", "marked"])
def test_a_step_that_is_added_to_the_winning_branch_keeps_the_winner(queue, job, store, monkeypatch, marks):
    monkeypatch.setattr(order, "DEFERRALS_MAX", 10_000)

    async def prepare(job):
        await job.step_async("added", int)
        return await job.step_async("pack", int)

    store({"type": "wait", "name": "cancel", "ms": HOUR * 1000, **marks}, step("pack", **marks), signal("cancel"))
    assert result_of(queue, job, lambda job: race(job.wait_for_async("cancel"), prepare(job))) == "pack"


@pytest.mark.parametrize(("marks", "winner"), [({}, "stop"), ({"seen": 0}, "pack")], ids=["begun by 0.6.0", "marked"])
def test_a_signal_without_a_start_keeps_its_place_only_before_unmarked_records(queue, job, store, marks, winner):
    store(signal("cancel"), step("pack", **marks))
    assert result_of(queue, job, lambda job: race(job.step_async("pack", int), job.wait_for_async("cancel"))) == winner


def test_the_earliest_of_the_signals_that_have_come_wins(queue, job):
    job.signal("reject", "rejected")
    job.signal("approve", "approved")
    assert result_of(queue, job, lambda job: race(job.wait_for_async("approve"), job.wait_for_async("reject"))) == "rejected"


def test_the_earliest_of_the_deadlines_that_have_passed_wins(queue, job, store):
    store(wait("early", ms=0), wait("late", ms=1))
    assert result_of(queue, job, lambda job: race(*(job.wait_for_async(name, 0, default=name) for name in ["late", "early"]))) == "early"


def test_a_signal_stops_a_step_that_hangs_which_then_neither_fails_the_job_nor_runs_again(queue, job):
    runs = []
    attempts = []

    async def generate():
        runs.append(1)
        await asyncio.to_thread(wait_until, job.steps)
        await job.signal_async("stop", "stopped")
        await asyncio.sleep(WAIT_SECONDS_MAX)
        runs.append("not stopped")

    async def handler(job):
        attempts.append(job.attempt)
        first = await race(job.step_async("generate", generate), job.wait_for_async("stop"))
        saved = await job.step_async("save", str, first)
        if len(attempts) == 1:
            raise Snooze(0)
        return saved

    assert result_of(queue, job, handler) == "stopped"
    assert (runs, attempts) == ([1], [1, 1])


def test_no_step_starts_after_one_has_timed_out(queue, job):
    refunds = []

    async def handler(job):
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(job.step_async("ship", asyncio.sleep, HOUR), 0.05)
        await job.step_async("refund", refunds.append, 1)

    queue.work(handler, until_empty=True)
    assert "put a timeout inside the step's function" in job.describe().error
    assert refunds == []


def test_a_result_that_the_code_no_longer_asks_for_is_skipped(queue, job, store):
    store(step("removed", seen=0), step("kept", seen=1))
    assert result_of(queue, job, lambda job: job.step("kept", int)) == "kept"


@pytest.mark.usefixtures("never_skips")
def test_a_replay_does_not_wait_for_the_steps_within_a_stored_step(start_proxy, queue, job):
    def handler(job):
        value = job.step("outer", job.step, "inner", int)
        if job.attempt == 1:
            raise ValueError
        return value

    proxy = start_proxy()
    assert result_of(Client(proxy.url).queue(queue.name), job, handler) == 0
    records = [json.loads(request.body)["step"] for request in proxy.requests if '"step":' in request.body]
    assert [(record["seen"], record.get("outer")) for record in records] == [(0, "outer"), (0, None)]


def test_a_job_stays_awake_for_its_handlers_own_work(queue, job):
    async def ask():
        await asyncio.sleep(0.4)
        return await job.signal_async("approval", "yes")

    async def handler(job):
        deliveries.append(1)
        return await asyncio.gather(job.wait_for_async("approval"), ask())

    deliveries = []
    assert result_of(queue, job, handler, sleep_after=HOUR) == ["yes", True]
    assert deliveries == [1]


def test_a_handler_whose_only_thread_waits_needs_no_pause(queue, job, start_worker, monkeypatch):
    monkeypatch.setattr(scheduler, "SLEEP_AFTER_SECONDS_DEFAULT", HOUR)
    start_worker(queue, lambda job: [job.report("asking"), job.step("ask", int), job.wait_for("approval")])
    wait_until(lambda: job.describe().state == "delayed")


def test_reports_keep_a_job_awake_but_not_forever(queue, job, start_worker, monkeypatch):
    monkeypatch.setattr(quiet, "REPORTS_SECONDS_MAX", 1)
    durations = []

    async def handler(job):
        started_at = asyncio.get_running_loop().time()
        waiting = asyncio.create_task(job.wait_for_async("approval"))
        while not waiting.done():
            await job.report_async("alive")
            await asyncio.sleep(0.02)
        durations.append(asyncio.get_running_loop().time() - started_at)

    start_worker(queue, handler)
    wait_until(lambda: job.describe().state == "delayed")
    assert durations[0] >= 1


def test_a_sleep_that_interrupts_a_task_is_logged_with_its_wait(queue, job, start_worker, caplog):
    async def handler(job):
        waiting = asyncio.create_task(job.wait_for_async("approval"))
        await job.cancelled.wait_async()
        await asyncio.sleep(0.2)
        await job.step_async("ask", int)
        await waiting

    start_worker(queue, handler)
    wait_until(lambda: job.describe().state == "delayed")
    assert caplog.text.count("went to sleep for 'approval' while its handler was still working") == 1


def test_a_sleep_that_interrupts_a_thread_is_logged_with_its_wait(queue, job, start_worker, caplog):
    def handler(job):
        with ThreadPoolExecutor() as pool:
            pool.submit(lambda: job.cancelled.wait(WAIT_SECONDS_MAX) and job.step("ask", int))
            job.wait_for("approval")

    start_worker(queue, handler)
    wait_until(lambda: job.describe().state == "delayed")
    assert "went to sleep for 'approval'" in caplog.text


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs task groups")
def test_the_waits_of_a_task_group_put_the_job_to_sleep(queue, job, start_worker):
    async def handler(job):
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(job.wait_for_async(name)) for name in "ab"]
        return [job.attempt, *(task.result() for task in tasks)]

    start_worker(queue, handler)
    wait_until(lambda: job.describe().waiting_for)
    for name in "ab":
        job.signal(name, name)
    assert job.result() == [1, "a", "b"]


def test_hundreds_of_tasks_need_no_thread_each(queue, job, start_worker):
    thread_counts = []

    async def branch(job, number):
        await job.step_async(f"send {number}", lambda: thread_counts.append(threading.active_count()))
        return await job.wait_for_async(f"reply {number}", HOUR, default=number)

    async def handler(job):
        return await asyncio.gather(*(branch(job, number) for number in range(100)))

    count_before = threading.active_count()
    start_worker(queue, handler)
    wait_until(lambda: job.describe().state == "delayed")
    for number in range(100):
        wait_until(lambda name=f"reply {number}": job.time_out(name))
    assert job.result() == list(range(100))
    assert len(thread_counts) == 100
    assert max(thread_counts) < count_before + 50


def test_blocking_steps_work_while_they_block_the_event_loop(queue, job):
    async def handler(job):
        values = [await job.step_async("a", str, 1), job.step("b", str, 2), await job.step_async("c", str, 3)]
        with ThreadPoolExecutor() as pool:
            return [*values, pool.submit(job.step, "d", str, 4).result()]

    assert result_of(queue, job, handler) == ["1", "2", "3", "4"]


def test_a_handler_can_run_event_loops_of_its_own(queue, job):
    assert result_of(queue, job, lambda job: [asyncio.run(job.step_async(name, str, name)) for name in "ab"]) == ["a", "b"]


def test_the_result_does_not_wait_for_a_step_that_has_lost_against_a_signal(queue, job):
    results = []

    async def write():
        await job.signal_async("stop", "stopped")
        results.append(await asyncio.to_thread(job.result))

    async def handler(job):
        tasks = [asyncio.create_task(job.step_async("write", write)), asyncio.create_task(job.wait_for_async("stop"))]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return tasks[1].result()

    queue.work(handler, until_empty=True, lease=HOUR)
    assert results == ["stopped"]


def test_a_replay_can_cancel_the_loser_of_a_signal_after_a_report(queue, job, store):
    async def handler(job):
        writing = asyncio.create_task(job.step_async("write", asyncio.sleep, HOUR))
        await job.wait_for_async("stop")
        await job.report_async("stopped")
        writing.cancel()
        await asyncio.wait([writing])
        return await job.step_async("save", int, job.attempt)

    store(wait("stop"), signal("stop"))
    assert result_of(queue, job, handler) == 1


def test_a_worker_warns_if_it_skips_a_call_beside_a_race(queue, job, store, caplog):
    store(wait("cancel"), step("inner"), step("pick", seen=0), step("pack", seen=3))
    assert result_of(queue, job, lambda job: race(job.wait_for_async("cancel"), job.step_async("pack", int))) == "pack"
    assert "goes on without 'pick'" in caplog.text


def test_the_time_that_a_thread_takes_to_wake_is_not_quiet(queue, job, monkeypatch):
    next_reply = calls.Call.next_reply

    def wake_late(call):
        reply = next_reply(call)
        if call.name == "draft" and isinstance(reply, calls.Result):
            time.sleep(2.5)
        return reply

    def handler(job):
        pool = ThreadPoolExecutor()
        pool.submit(job.wait_for, "cancel", 10)
        pool.shutdown(wait=False)
        job.step("draft", int)
        time.sleep(0.2)
        job.step("ask", int)
        return len(deliveries)

    deliveries = []
    monkeypatch.setattr(calls.Call, "next_reply", wake_late)
    assert result_of(queue, job, lambda job: deliveries.append(job) or handler(job), sleep_after=2) == 1


def test_a_parent_with_many_early_signals_needs_no_records_for_their_waits(queue, job):
    names = [f"child {index}" for index in range(51)]
    for name in names:
        job.signal(name)

    def handler(parent):
        for name in names:
            parent.wait_for(name)
        return len(job.steps())

    assert result_of(queue, job, handler) == len(names)


@pytest.mark.usefixtures("never_skips")
@pytest.mark.parametrize("winner", ["wait", "step"])
def test_a_replay_can_cancel_a_stored_loser_after_a_pause(queue, job, store, winner):
    async def handler(job):
        losing = asyncio.create_task(job.step_async("pack", int))
        await (job.wait_for_async("cancel") if winner == "wait" else job.step_async("cancel", int))
        await asyncio.sleep(0.1)
        losing.cancel()
        released = await job.step_async("release", int)
        return await job.step_async("end", str, released)

    won = [wait("cancel"), signal("cancel")] if winner == "wait" else [step("cancel", seen=0)]
    store(*won, step("pack", seen=0), step("release", seen=len(won)))
    assert result_of(queue, job, handler) == "release"


def test_a_loop_of_short_sleeps_gives_its_slot_back_after_a_few(queue, job):
    deliveries = []

    async def handler(job):
        deliveries.append(job)
        for index in range(8):
            await job.sleep_async(f"round {index}", 0.02)
        return len(deliveries)

    assert result_of(queue, job, handler) > 1


def test_a_task_gets_the_early_signal_of_a_job_from_0_6_0_before_a_later_step(queue, job, store):
    async def handler(job):
        await job.step_async("charge", int)
        cancel = asyncio.create_task(job.wait_for_async("cancel"))
        await job.step_async("pack", int)
        return await job.step_async("refund" if cancel.done() else "ship", int)

    store(signal("cancel"), step("charge"), step("pack"), step("refund"))
    assert result_of(queue, job, handler) == "refund"
