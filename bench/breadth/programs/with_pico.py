"""The tasks of the Python client."""

import asyncio
import json
from collections.abc import Callable

from harness import INPUT, Event, bodies, count, load_events, run_task

from picomq_client import Client, Job, NewJob

CONCURRENCY = 16
STEPS_PER_WORKFLOW = 5
PAYLOAD_BYTES = 256 * 1024

events = load_events()
pico = Client(INPUT["url"])
stream = pico.stream(f"/{INPUT['name']}")
queue = pico.queue(INPUT["name"])


def produce() -> None:
    stream.append_many(events, key=lambda event: event["customer"])
    count(events)


def consume() -> None:
    for record in stream.read():
        count([record.json()])


def read_bodies() -> None:
    for record in stream.read():
        bodies.append(record.body)


def read_bodies_async() -> None:
    async def read() -> None:
        async for record in stream.read():
            bodies.append(record.body)

    asyncio.run(read())


def consume_bodies() -> None:
    with pico.group(INPUT["name"]).consume(stream.name, follow=False) as consumer:
        for record in consumer:
            bodies.append(record.body)


def consume_bodies_async() -> None:
    async def consume() -> None:
        async with pico.group(INPUT["name"]).consume(stream.name, follow=False) as consumer:
            async for record in consumer:
                bodies.append(record.body)

    asyncio.run(consume())


def jobs() -> None:
    queue.send_many(events)
    queue.work(lambda job: count([job.json()]), concurrency=CONCURRENCY, until_empty=True)


def jobs_with_ids() -> None:
    queue.send_many(NewJob(event, id=event["id"]) for event in events)
    queue.work(lambda job: count([job.json()]), concurrency=CONCURRENCY, until_empty=True)


def look_up_finished() -> None:
    for event in events:
        job = queue.job(id=event["id"])
        assert job.describe().state == "done"
        assert len(job.steps()) == 1
        count([job.result()])


def search_finished() -> None:
    count([job.message.json() for job in queue.finished_jobs(where=INPUT["where"])])


def erase() -> None:
    stream.erase(INPUT["keys"], until="unreadable")


def delete_offsets() -> None:
    pico.group(INPUT["name"]).delete_offsets(stream.name)


def single_appends() -> None:
    for event in events:
        stream.append(event["type"], key=event["customer"])
    count(events)


def tombstones() -> None:
    for event in events:
        stream.append_tombstone(event["customer"])
    count(events)


def payloads() -> None:
    for event in events:
        pattern = event["id"].encode()
        stream.append_payload(pattern * (PAYLOAD_BYTES // len(pattern)), key=event["customer"])
    count(events)


def topics() -> None:
    for event in events:
        topic = pico.topic(f"/{INPUT['name']}/{event['id']}")
        topic.create(partitions=2)
        assert topic.update_settings(partitions=4).partitions == 4
    count(events)


def messages() -> None:
    def handle(job: Job) -> None:
        taken = [job.json()]
        while (event := job.next(f"message {len(taken)}", timeout=0)) is not None:
            taken.append(event)
        count(taken)

    queue.send_many(NewJob(event, key=event["city"]) for event in events)
    queue.work(handle, concurrency=CONCURRENCY, until_empty=True)


def workflow_of(run_step: Callable[[Job, Event], Event]) -> Callable[[Job], list[Event]]:
    """Returns a handler that runs each of its five events as a step, and returns their values."""

    def handle(job: Job) -> list[Event]:
        first = job.json()
        return [run_step(job, event) for event in events[first : first + STEPS_PER_WORKFLOW]]

    return handle


def run_workflows(handle: Callable[[Job], list[Event]]) -> None:
    queue.send_many(range(0, len(events), STEPS_PER_WORKFLOW))
    queue.work(lambda job: count(handle(job)), concurrency=CONCURRENCY, until_empty=True)


def copy_in_step(job: Job, event: Event) -> Event:
    return job.step(event["id"], dict, event)


def steps() -> None:
    run_workflows(workflow_of(copy_in_step))


def steps_with_bytes() -> None:
    def run_step(job: Job, event: Event) -> Event:
        value = job.step(event["id"], lambda: {"bytes": json.dumps(event).encode(), "error": ValueError(event["type"])})
        return json.loads(value["bytes"])

    run_workflows(workflow_of(run_step))


def tested_steps() -> None:
    # Earlier releases lack it, and the other tasks run with those too.
    from picomq_client.testing import fail_each_step_once

    run_workflows(fail_each_step_once(workflow_of(copy_in_step)))


def long_workflows() -> None:
    def handle(job: Job) -> None:
        results = [job.step(event["id"], dict, event) for event in events[job.json() :: INPUT["workflowCount"]]]
        for sleep in range(INPUT["sleepCount"]):
            job.sleep(f"sleep {sleep}", 0.001)
        count(results)

    queue.send_many(range(INPUT["workflowCount"]))
    queue.work(handle, concurrency=CONCURRENCY, until_empty=True)


run_task(
    produce,
    consume,
    read_bodies,
    read_bodies_async,
    consume_bodies,
    consume_bodies_async,
    jobs,
    jobs_with_ids,
    look_up_finished,
    search_finished,
    erase,
    delete_offsets,
    single_appends,
    tombstones,
    payloads,
    topics,
    messages,
    steps,
    steps_with_bytes,
    tested_steps,
    long_workflows,
)
