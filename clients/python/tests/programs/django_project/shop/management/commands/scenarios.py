"""A worker with `DjangoJob`. The value of each job says what its handler does."""

import asyncio
import contextlib
import functools
import gc
import os
import time

from asgiref.sync import async_to_sync, sync_to_async
from django import db
from django.core.management.base import BaseCommand
from shop.models import Order
from shop.queues import pico

from picomq_client.django import DjangoJob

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
        case "step in a transaction":
            with db.transaction.atomic():
                return job.step("count", query, "SELECT 1")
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
        case "close a cursor slowly":
            await close_cursor_slowly()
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
        case "fail beside a step":
            await fail_beside_step(job)
        case "fail beside a task":
            await asyncio.gather(query_until_refused(), sync_to_async(query)("SELECT 1 / 0"))
        case {"iterators": count}:
            return await count_orders_together(count)
    return description


@functools.wraps(handle_async)
def handle_decorated(job):
    return handle_async(job)


@functools.wraps(handle_async)
def handle_made_plain(job):
    return async_to_sync(handle_async)(job)


async def close_cursor_slowly():
    """Django closes the cursor of an abandoned aiterator on the event loop's thread, once the handler has ended. A slow query takes the
    place of that statement, and the job's own thread becomes free in the middle of it."""
    connection = await sync_to_async(lambda: db.connection.connection)()
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(asyncio.shield(sync_to_async(time.sleep)(0.3)), 0.01)
    asyncio.get_running_loop().call_later(0.1, connection.execute, "SELECT pg_sleep(0.5)")


async def query_until_refused():
    while True:
        await Order.objects.acount()


async def fail_beside_step(job):
    started = asyncio.Event()

    async def count_later():
        started.set()
        await asyncio.sleep(0.2)
        return await Order.objects.acount()

    async def fail():
        await started.wait()
        raise ValueError("declined")

    await asyncio.gather(job.step_async("count", count_later), job.with_options(attempts_max=1).step_async("fail", fail))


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


def count_orders(error, job):
    with DjangoJob(job):
        print(Order.objects.filter(email="seed@example.com").count())


PLAIN_HANDLERS = {"plain": handle_plain, "decorated": handle_decorated, "made plain": handle_made_plain}
KINDS = [*PLAIN_HANDLERS, "async", "mixed", "async_to_sync", "on_error", "shared connection"]


class Command(BaseCommand):
    def add_arguments(self, parser):
        parser.add_argument("kind", choices=KINDS)
        parser.add_argument("concurrency", type=int)

    def handle(self, kind, concurrency, **options):
        # The collector would close a leaked connection, and so hide the leak.
        gc.disable()
        hook = close_shared_connection if kind == "shared connection" else DjangoJob
        name = os.environ["QUEUE"]
        handlers = {name: PLAIN_HANDLERS.get(kind, handle_async)}
        if kind == "mixed":
            handlers[f"{name}-plain"] = handle_plain
        work = async_to_sync(pico.work_async) if kind == "async_to_sync" else pico.work
        on_error = count_orders if kind == "on_error" else None
        work(handlers, concurrency=concurrency, around=hook, on_error=on_error, cancel_coroutines=True)
