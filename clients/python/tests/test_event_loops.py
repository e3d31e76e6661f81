"""What a worker does if a task exits, or if its event loop stops or closes."""

import asyncio
import sys

import pytest

from picomq_client import Client
from support.waiting import wait_until


async def in_task_group(coroutine):
    async with asyncio.TaskGroup() as group:
        group.create_task(coroutine)


SPAWNERS = {"create_task": asyncio.create_task, "gather": asyncio.gather, "wait_for": lambda coroutine: asyncio.wait_for(coroutine, 600)}
if sys.version_info >= (3, 11):
    SPAWNERS["TaskGroup"] = in_task_group
each_spawner = pytest.mark.parametrize("spawn", SPAWNERS.values(), ids=SPAWNERS)


def raising_in_task(spawn, error):
    async def child(job):
        if job.json() == "exit":
            raise error

    async def handler(job):
        await spawn(child(job))

    return handler


@each_spawner
def test_sys_exit_in_a_task_fails_only_its_attempt(queue, spawn):
    first, *later = (queue.job(ref) for ref in queue.send_many(["exit", 1, 2, 3], attempts_max=1))
    queue.work(raising_in_task(spawn, SystemExit(3)), concurrency=2, until_empty=True)
    assert first.describe().error.startswith("SystemExit: 3")
    assert [job.describe().outcome for job in later] == ["succeeded"] * 3


@each_spawner
def test_a_keyboard_interrupt_in_a_task_stops_the_worker(queue, spawn):
    queue.send_many(["exit", 1, 2], attempts_max=1)
    with pytest.raises(KeyboardInterrupt):
        queue.work(raising_in_task(spawn, KeyboardInterrupt()), until_empty=True)
    assert (queue.describe().dead, queue.describe().ready) == (1, 2)


def test_a_handler_cannot_end_the_loop_of_work(queue):
    async def handler(job):
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        asyncio.get_running_loop().stop()
        await asyncio.sleep(0.01)

    queue.send_many([1, 2])
    queue.work(handler, until_empty=True)
    assert queue.describe().dead == 0


@pytest.mark.parametrize("error", [SystemExit, KeyboardInterrupt])
@pytest.mark.parametrize("spawner", [name for name in SPAWNERS if name != "wait_for"])
def test_an_exit_in_a_task_ends_the_program_and_its_worker_and_spares_the_later_jobs(queue, spawner, error):
    queue.send("exit", attempts_max=1)
    queue.send_many(range(5))
    with pytest.raises(error):
        asyncio.run(queue.work_async(raising_in_task(SPAWNERS[spawner], error()), handle_signals=False))
    wait_until(lambda: queue.describe().leased == 0)
    assert queue.describe().dead == 1


def stop_loop_during_a_step(queue, **options):
    async def stop_loop():
        loop.stop()
        await asyncio.sleep(3600)

    loop = asyncio.new_event_loop()
    working = loop.create_task(queue.work_async(lambda job: job.step_async("stop", stop_loop), handle_signals=False, **options))
    loop.run_forever()
    return working


def test_a_worker_whose_loop_is_closed_fails_the_running_job_and_ends(queue, caplog):
    running, waiting = (queue.job(ref) for ref in queue.send_many([1, 2]))
    stop_loop_during_a_step(queue).get_loop().close()
    wait_until(lambda: f"queue {queue.name}: the worker has stopped: the event loop was closed" in caplog.text)
    assert "the event loop was closed" in running.describe().error
    assert (running.describe().attempts, waiting.describe().attempts) == (1, 0)


def test_a_stopped_loop_does_not_keep_its_job(queue):
    job = queue.job(queue.send(1, attempts_max=100))
    working = stop_loop_during_a_step(queue, lease=2)
    wait_until(lambda: job.describe().state == "ready")
    working.get_loop().close()


def test_a_worker_takes_no_job_until_its_stopped_loop_runs_again(start_proxy, queue):
    async def handler(job):
        stop.set()
        return job.attempt

    proxy = start_proxy()
    stop = asyncio.Event()
    loop = asyncio.new_event_loop()
    working = loop.create_task(Client(proxy.url).queue(queue.name).work_async(handler, stop=stop))
    loop.run_until_complete(asyncio.to_thread(wait_until, lambda: proxy.requests))
    job = queue.job(queue.send(1, output=True))
    wait_until(lambda: any('"release"' in request.body for request in proxy.requests))
    loop.run_until_complete(working)
    loop.close()
    assert job.result() == 1
