"""The tasks of the Python client."""

import asyncio

from harness import INPUT, bodies, count, load_events, run_task

from picomq_client import Client, Job

CONCURRENCY = 16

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


def long_workflows() -> None:
    def handle(job: Job) -> None:
        results = [job.step(event["id"], dict, event) for event in events[job.json() :: INPUT["workflowCount"]]]
        for sleep in range(INPUT["sleepCount"]):
            job.sleep(f"sleep {sleep}", 0.001)
        count(results)

    queue.send_many(range(INPUT["workflowCount"]))
    queue.work(handle, concurrency=CONCURRENCY, until_empty=True)


run_task(produce, consume, read_bodies, read_bodies_async, consume_bodies, consume_bodies_async, jobs, long_workflows)
