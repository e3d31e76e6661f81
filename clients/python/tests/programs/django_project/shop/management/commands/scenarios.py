"""A worker with the guide's hooks. The value of each job says what its handler does."""

import asyncio
import contextlib
import gc
import os

from asgiref.sync import sync_to_async
from django import db
from django.core.management.base import BaseCommand
from shop.async_hooks import django_job_async
from shop.hooks import django_job
from shop.models import Order
from shop.queues import pico

#: A test holds this lock to keep a query running.
WAIT_FOR_LOCK = "SELECT pg_advisory_xact_lock_shared(1)"


def query(sql):
    with db.connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()[0]


def describe_connection():
    return {"pid": query("SELECT pg_backend_pid()"), "logged_queries": len(db.connection.queries)}


def handle_plain(job):
    description = describe_connection()
    match job.json():
        case "fail":
            query("SELECT 1 / 0")
        case "sleep":
            job.sleep("nap", 3600)
        case "wait for the lock":
            query(WAIT_FOR_LOCK)
        case "wait for a cancel":
            while not job.cancelled.wait(0.05):
                job.report("running")
    return description


async def handle_async(job):
    description = await sync_to_async(describe_connection)()
    match job.json():
        case "fail":
            async for _ in Order.objects.aiterator(chunk_size=1):
                await sync_to_async(query)("SELECT 1 / 0")
        case "sleep":
            await job.sleep_async("nap", 3600)
        case "wait for the lock":
            await sync_to_async(query)(WAIT_FOR_LOCK)
        case "wait for a cancel":
            await report_forever(job)
        case "wait for a cancel in a query":
            try:
                await asyncio.gather(sync_to_async(query)(WAIT_FOR_LOCK), report_forever(job))
            except asyncio.CancelledError:
                print("cancelled")
                raise
        case {"iterators": count}:
            return await count_orders_together(count)
    return description


async def report_forever(job):
    """The response to a report tells the worker of a cancel."""
    while True:
        await job.report_async("running")
        await asyncio.sleep(0.05)


open_iterators = []
all_are_open = asyncio.Event()


async def count_orders_together(iterator_count):
    """Pauses after the first row, until that many jobs are in the middle of theirs."""
    orders = Order.objects.filter(email="seed@example.com").aiterator(chunk_size=2)
    await anext(orders)
    open_iterators.append(orders)
    print("iterating")
    if len(open_iterators) == iterator_count:
        all_are_open.set()
    await all_are_open.wait()
    return 1 + len([order async for order in orders])


@contextlib.asynccontextmanager
async def close_shared_connection(job):
    await sync_to_async(db.close_old_connections)()
    yield


WORKERS = {
    "plain": (handle_plain, django_job),
    "async": (handle_async, django_job_async),
    "shared connection": (handle_async, close_shared_connection),
}


class Command(BaseCommand):
    def add_arguments(self, parser):
        parser.add_argument("kind", choices=WORKERS)
        parser.add_argument("concurrency", type=int)

    def handle(self, kind, concurrency, **options):
        # The collector would close a leaked connection, and so hide the leak.
        gc.disable()
        handler, hook = WORKERS[kind]
        pico.queue(os.environ["QUEUE"]).work(handler, concurrency=concurrency, around=hook, cancel_coroutines=True)
