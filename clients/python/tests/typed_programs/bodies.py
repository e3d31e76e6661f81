"""The types of jobs' bodies. mypy checks this program, and reports each `type: ignore` whose line it accepts."""

from datetime import datetime
from typing import Any, TypedDict

from pydantic import BaseModel
from typing_extensions import assert_type

from picomq_client import Client, Job, JobHandle, NewJob, Queue, Record


class Email(TypedDict):
    to: str


class Event(TypedDict):
    details: dict[str, Any]


class Order(BaseModel):
    cents: int


client = Client()
emails: Queue[Email] = client.queue("emails")


def send_email(job: Job[Email]) -> None:
    assert_type(job.json(), Email)


async def add_numbers(job: Job[list[int]]) -> None:
    assert_type(job.json(), list[int])


def handle_anything(job: Job) -> None:
    assert_type(job.json(), Any)


async def right_values_are_accepted(email: Email, new_jobs: list[NewJob]) -> None:
    emails.send({"to": "ada"})
    emails.send_many([email, {"to": "ada"}, NewJob({"to": "ada"}, id="1")])
    emails.send_many(NewJob({"to": name}, id=name) for name in ["ada"])
    emails.send_many(new_jobs)
    emails.schedule("digest", {"to": "ada"}, every=60)
    emails.outbox_statement({"to": "ada"})
    emails.outbox_batch_statement([{"to": "ada"}, NewJob(email)])
    assert_type(await emails.send_async({"to": "ada"}), str)
    await emails.send_many_async([email, NewJob({"to": "ada"})])
    await emails.schedule_async("digest", {"to": "ada"}, every=60)


async def wrong_values_are_rejected() -> None:
    emails.send({"to": 1})  # type: ignore[arg-type]
    emails.send_many([1])  # type: ignore[list-item]
    emails.schedule("digest", 1, every=60)  # type: ignore[arg-type]
    emails.outbox_statement(1)  # type: ignore[arg-type]
    emails.outbox_batch_statement([1])  # type: ignore[list-item]
    await emails.send_async(1)  # type: ignore[arg-type]
    await emails.send_many_async([1])  # type: ignore[list-item]
    await emails.schedule_async("digest", 1, every=60)  # type: ignore[arg-type]


async def handlers_are_checked() -> None:
    emails.work(send_email)
    emails.work(handle_anything)
    emails.work(lambda job: assert_type(job.json(), Email))
    emails.work(add_numbers)  # type: ignore[arg-type]
    await emails.work_async(send_email)
    await emails.work_async(add_numbers)  # type: ignore[arg-type]
    client.work({"emails": send_email, "sums": add_numbers})
    await client.work_async({"emails": send_email, "sums": add_numbers})


async def listings_carry_the_type() -> None:
    for job in emails.jobs():
        if job.message is not None:
            assert_type(job.message.json(), Email)
    async for letter in emails.dead_letters():
        assert_type(letter.json(), Email)
    for schedule in emails.schedules():
        assert_type(schedule.json(), Email)


def types_that_json_preserves_are_kept(document: Job[dict[str, Any]], optional: Job[Email | None], event: Job[Event]) -> None:
    assert_type(event.json(), Event)
    assert_type(document.json(), dict[str, Any])
    assert_type(optional.json(), Email | None)


def other_types_are_checked_but_not_returned(orders: Queue[Order], order: Job[Order], times: Job[list[datetime]]) -> None:
    orders.send(Order(cents=1))
    orders.send(1)  # type: ignore[arg-type]
    assert_type(order.json(), Any)
    assert_type(times.json(), Any)


async def type_arguments_are_optional(bare: Queue, new_job: NewJob, record: Record) -> JobHandle:
    queue = client.queue("anything")
    assert_type(queue, Queue[Any])
    assert_type(record.json(), Any)
    queue.send_many([1, b"bytes", new_job, NewJob(Order(cents=1)), NewJob([])])
    new_jobs = [NewJob(1)]
    new_jobs.append(NewJob({}))
    queue.work(send_email)
    client.queue("anything").send({})
    await queue.send_async(datetime.now())
    return bare.job(bare.send(None))


async def messages_have_the_type_of_the_body(email: Job[Email], order: Job[Order]) -> None:
    assert_type(email.next("reply", 60), Email | None)
    assert_type(await email.next_async("reply"), Email | None)
    assert_type(order.next("change", 60), Any | None)
    assert_type(order.next("change", 60, parse=Order.model_validate), Order | None)
    assert_type(await order.next_async("change", 60, parse=Order.model_validate), Order | None)
