"""The tasks of the Python client."""

from harness import INPUT, count, load_events, run_task

from picomq_client import Client, Job

CONCURRENCY = 16
SLEEP_COUNT = 10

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


def jobs() -> None:
    queue.send_many(events)
    queue.work(lambda job: count([job.json()]), concurrency=CONCURRENCY, until_empty=True)


def long_workflow() -> None:
    def handle(job: Job) -> None:
        results = [job.step(event["id"], dict, event) for event in events]
        for sleep in range(SLEEP_COUNT):
            job.sleep(f"sleep {sleep}", INPUT["sleepMs"] / 1000)
        count(results)

    queue.send({})
    queue.work(handle, until_empty=True)


run_task(produce, consume, jobs, long_workflow)
