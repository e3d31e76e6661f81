"""mypy checks this file, and nothing runs it. It reports an ignored error that does not occur."""

from typing_extensions import assert_type

from picomq_client import CallStep, Job, JobError, JobHandle, NewJob, Queue, Step


async def a_call_needs_a_queue(job: Job, photos: Queue[str]) -> None:
    job.call("a", photos, "cat.png")
    job.call_each("a", photos, ["cat.png", NewJob("dog.png", delay=1)])
    await job.call_async("a", "photos", "cat.png")  # type: ignore[arg-type]


def an_end_may_be_an_error(job: Job, photos: Queue[str]) -> None:
    for end in job.call_each("a", photos, ["cat.png"]):
        print(end.reason if isinstance(end, JobError) else end["width"])
        print(end["width"])  # type: ignore[index]


async def steps_have_calls_only_on_request(handle: JobHandle) -> None:
    assert_type(handle.steps(), list[Step])
    assert_type(await handle.steps_async(), list[Step])
    assert_type(handle.steps(calls=True), list[Step | CallStep])
