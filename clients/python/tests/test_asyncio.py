"""`async def` handlers, and the awaitable twins of the calls."""

import asyncio
import inspect
import sys
import threading

import pytest

import picomq_client
from picomq_client import Client, PermanentError
from picomq_client._concurrency.stacks import current_frames
from support.proxy import DROP, HANG
from support.waiting import wait_until

#: These send no request. `read` returns an iterator that `async for` takes too.
NEVER_WAITING = {
    "Client.queue",
    "Client.stream",
    "Client.topic",
    "Client.group",
    "Client.close",
    "Queue.job",
    "Queue.outbox_statement",
    "Queue.outbox_batch_statement",
    "Stream.read",
    "Cancellation.is_set",
    "Job.json",
    "Job.with_options",
}
#: These return a `Listing`, which `async for` takes too.
LISTINGS = {
    "Client.list_queues",
    "Client.list_streams",
    "Client.list_groups",
    "Queue.dead_letters",
    "Queue.finished_jobs",
    "Queue.jobs",
    "Queue.schedules",
}


def test_every_method_that_waits_has_an_awaitable_twin():
    without_twin = set()
    for class_name in ["Cancellation", "Client", "Job", "JobHandle", "Payload", "Queue", "Stream"]:
        methods = dict(inspect.getmembers(getattr(picomq_client, class_name), inspect.isfunction))
        for name, method in methods.items():
            if not name.startswith("_") and not name.endswith("_async"):
                assert method.__doc__
                if not inspect.iscoroutinefunction(methods.get(f"{name}_async")):
                    without_twin.add(f"{class_name}.{name}")
    assert without_twin == NEVER_WAITING | LISTINGS


def test_async_handlers_share_one_loop_and_run_concurrently(queue):
    loops = []

    async def handle(job, factor):
        loops.append(asyncio.get_running_loop())
        while len(loops) < 3:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await job.report_async("running")
        return job.json() * factor

    refs = queue.send_many([1, 2, 3], output=True)
    queue.work(lambda job: handle(job, 10), concurrency=3, until_empty=True)
    assert [queue.job(ref).result() for ref in refs] == [10, 20, 30]
    assert len(set(loops)) == 1


@pytest.mark.parametrize("error", [ValueError(), asyncio.CancelledError()])
def test_a_coroutine_that_raises_fails_its_attempt(queue, error):
    async def handler(job):
        await asyncio.sleep(0)
        raise error

    job = queue.job(queue.send(1, attempts_max=1))
    queue.work(handler, until_empty=True)
    assert job.describe().error.startswith(type(error).__name__)


def test_work_async_runs_coroutines_on_its_own_loop_and_a_cancel_lets_them_finish(queue):
    async def main():
        has_started = asyncio.Event()
        may_end = asyncio.Event()

        async def handler(job):
            has_started.set()
            await may_end.wait()
            return "finished"

        job = queue.job(await queue.send_async(1, output=True))
        working = asyncio.create_task(queue.work_async(handler))
        await has_started.wait()
        working.cancel()
        await asyncio.sleep(0.3)
        assert not working.done()
        may_end.set()
        with pytest.raises(asyncio.CancelledError):
            await working
        assert (await job.describe_async()).outcome == "succeeded"

    asyncio.run(main())


def test_a_background_worker_of_many_queues_that_fails_names_only_the_first_five(pico, name, caplog):
    queues = [f"{name}-{index}" for index in range(8)]
    with pytest.raises(picomq_client.PicoError):
        asyncio.run(pico.work_async(dict.fromkeys(queues, print)))
    assert f"queue {', '.join(queues[:5])} and 3 more: the worker has stopped" in caplog.text


def test_a_background_worker_that_fails_says_so_before_it_is_awaited(pico, name, caplog):
    async def main():
        working = asyncio.create_task(pico.queue(name).work_async(print))
        await asyncio.wait([working])
        assert f"queue {name}: the worker has stopped" in caplog.text
        assert working.exception().code == "not_found"

    asyncio.run(main())


def test_a_hundred_waits_for_results_hold_up_no_other_call(queue):
    async def main():
        refs = await queue.send_many_async(range(100), output=True)
        reports = []

        async def note(report):
            reports.append((report, threading.get_ident()))

        results = asyncio.gather(*(queue.job(ref).result_async(on_progress=note) for ref in refs))
        await queue.work_async(lambda job: (job.report(job.json()), job.json())[-1], concurrency=10, until_empty=True)
        assert await results == list(range(100))
        assert sorted(reports) == [(number, threading.get_ident()) for number in range(100)]

    asyncio.run(main())


def test_result_rejects_a_callback_that_nothing_would_await(queue):
    job = queue.job(queue.send(1, output=True))
    queue.work(lambda job: job.report(1), until_empty=True)
    with pytest.raises(TypeError, match="use result_async"):
        job.result(on_progress=asyncio.sleep)


@pytest.mark.parametrize("fault", [HANG, DROP], ids=["in a request", "between retries"])
def test_a_cancel_ends_the_call_on_its_thread_too(start_proxy, queue, fault):
    proxy = start_proxy(lambda request: fault)
    job = Client(proxy.url, timeout=3600).queue(queue.name).job(queue.send(1, output=True))

    def is_waiting():
        for frame in current_frames().values():
            while frame is not None and frame.f_locals.get("self") is not job:
                frame = frame.f_back
            if frame is not None:
                return True
        return False

    async def main():
        waiting = asyncio.create_task(job.result_async())
        await asyncio.to_thread(wait_until, lambda: proxy.requests)
        assert is_waiting()
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

    asyncio.run(main())
    wait_until(lambda: not is_waiting())


def test_a_reader_that_has_timed_out_goes_on_where_it_was(pico, name):
    async def main():
        chat = pico.stream(name)
        await chat.append_async("one", create=True)
        reader = chat.read(follow=True)
        assert (await anext(reader)).text == "one"
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(reader), 0.1)
        await chat.append_async("two")
        await chat.close_async()
        assert [record.text async for record in reader] == ["two"]

    asyncio.run(main())


def test_all_branches_reach_their_waits_before_the_job_sleeps(queue, start_worker):
    calls = []

    async def send(name, seconds):
        await asyncio.sleep(seconds)
        calls.append(name)

    async def branch(job, name, seconds):
        await job.step_async(f"send {name}", send, name, seconds)
        return await job.wait_for_async(f"done {name}")

    async def handler(job):
        return await asyncio.gather(branch(job, "quick", 0), branch(job, "slow", 0.5))

    job = queue.job(queue.send(None, output=True))
    start_worker(queue, handler)
    wait_until(lambda: job.describe().waiting_for)
    assert sorted(calls) == ["quick", "slow"]
    job.signal("done slow", 2)
    job.signal("done quick", 1)
    assert job.result() == [1, 2]
    assert len(calls) == 2


def test_a_branch_that_fails_is_retried_although_another_waits(queue, start_worker):
    async def notify(job):
        if job.attempt == 1:
            await asyncio.sleep(0.1)
            raise ValueError
        await queue.job(job.ref).signal_async("answer", "yes")

    async def handler(job):
        return await asyncio.gather(job.wait_for_async("answer"), job.step_async("ask", notify, job), return_exceptions=True)

    job = queue.job(queue.send(None, output=True))
    start_worker(queue, handler)
    assert job.result() == ["yes", None]


def test_a_step_that_times_out_is_cancelled_and_not_stored(queue):
    async def generate(attempt):
        await asyncio.sleep(3600 if attempt == 1 else 0)
        return attempt

    async def handler(job):
        return await asyncio.wait_for(job.step_async("generate", generate, job.attempt), 0.2 if job.attempt == 1 else None)

    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_empty=True)
    assert job.result() == 2


def test_the_only_error_of_a_group_chooses_the_outcome(queue):
    if sys.version_info >= (3, 11):
        group = ExceptionGroup  # noqa: F821
    else:
        from exceptiongroup import ExceptionGroup as group

    def handler(job):
        raise group("in a task group", [PermanentError("no such user")])

    job = queue.job(queue.send(1))
    queue.work(handler, until_empty=True)
    assert (job.describe().attempts, job.describe().error) == (1, "no such user")


def test_a_worker_task_that_cannot_start_is_logged_before_it_is_awaited(pico, queue, caplog):
    async def check(working):
        caplog.clear()
        task = asyncio.create_task(working)
        await asyncio.wait([task])
        assert f"the worker cannot start: {task.exception()}" in caplog.text

    asyncio.run(check(queue.work_async(print, timeout="30")))
    asyncio.run(check(pico.work_async([queue.name])))
