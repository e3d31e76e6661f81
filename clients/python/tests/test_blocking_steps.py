"""A plain function in `step_async`."""

import asyncio
import time

from picomq_client import JobWarning
from picomq_client._worker.steps import warnings


def test_a_function_that_blocks_stays_on_the_loop_and_gets_one_warning_for_all_jobs(queue, monkeypatch):
    monkeypatch.setattr(warnings, "BLOCKING_SECONDS", 0.02)

    async def handle(job):
        loop = asyncio.get_running_loop()

        def block():
            time.sleep(0.03)
            return asyncio.get_running_loop() is loop

        await job.step_async("awaited", asyncio.sleep, 0.03)
        return await job.step_async(f"resize {job.json()}", block)

    refs = queue.send_many([1, 2], output=True)
    errors = []
    queue.work(handle, until_empty=True, on_error=lambda error, job: errors.append(error))
    assert [queue.job(ref).result(0) for ref in refs] == [True, True]
    [warning] = errors
    assert isinstance(warning, JobWarning)
    assert "blocked the event loop" in str(warning)
    assert "'resize 1'" in str(warning)
