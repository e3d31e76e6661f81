"""A worker that runs generated handlers (`program.ts`) with threads or with asyncio, and prints what they see (`events.ts`).

Usage: interpreter.py threads|asyncio URL QUEUE
"""

import asyncio
import collections
import concurrent.futures
import contextlib
import inspect
import json
import logging
import os
import re
import sys
import threading
import time
import traceback
import zlib

import picomq_client
from picomq_client import Client, Job, JobError, NewJob, PermanentError, Snooze

SLOW_REPORT = "a slow report"
REPORT_INTERVAL_SECONDS = 0.1
STALL_SECONDS = 0.1
CLEANUP_SECONDS = 0.05

# By job and step.
run_counts = collections.Counter()


def print_event(event_type, **members):
    """A line is a single write, because threads that queue for a lock would lose the time that they have for their own work."""
    started_at = time.time()
    os.write(1, json.dumps({"type": event_type, "atMs": round(started_at * 1000), **members}).encode() + b"\n")
    if event_type != "stall" and time.time() - started_at > STALL_SECONDS:
        print_event("stall", job=members.get("job"))


class Delivery:
    """What both kinds of handler share."""

    def __init__(self, job, child_queue):
        self.job = job
        self.child_queue = child_queue
        self.receipt = job.receipt

    def print(self, event_type, **members):
        print_event(event_type, job=self.job.ref, delivery=self.receipt, **members)

    @contextlib.contextmanager
    def handling(self, ordering=None):
        self.print("begin", ordering=ordering)
        try:
            yield
        finally:
            self.print("end")

    @contextlib.contextmanager
    def calling(self, name):
        self.print("call", name=name)
        try:
            yield
        except asyncio.CancelledError:
            raise
        except BaseException as error:
            if is_step_error(error):
                self.print("failure", name=name, value=describe_failure(error))
            else:
                sleep_ms = error.delay * 1000 if isinstance(error, Snooze) else None
                self.print("error", name=name, isSleep=sleep_ms is not None, sleepMs=sleep_ms, text=str(error))
            raise

    def print_caught(self, name, error):
        # A task group wraps the error of its task.
        error = getattr(error, "exceptions", [error])[0]
        if is_step_error(error):
            self.print("caught", name=name, value=describe_failure(error), step=error.step, text=str(error))
        else:
            self.print("caught", name=name, value=None, text=str(error))

    def steps_with(self, step):
        """Returns what has the methods `step` and `step_async`, with this step's options."""
        if "options" not in step:
            return self.job
        options = step["options"]
        limit = {"attempts_max": options["attemptsMax"]} if "attemptsMax" in options else {}
        return self.job.with_options(backoff=options["backoffMs"] / 1000, **limit)

    def job_of(self, child):
        family = self.job.headers["family"]
        job_id = f"{family} {child['name']}" if child["kind"] == "duplicate" else None
        return NewJob({"family": family, "name": child["name"]}, id=job_id)

    def end_function(self, step):
        key = (self.job.ref, step["name"])
        run_counts[key] += 1
        if run_counts[key] <= step.get("failureCount", 0):
            error_class = PermanentError if step.get("isPermanent") else ValueError
            raise error_class(f"{step['name']} fails in run {run_counts[key]} of {self.receipt}")
        self.print("effect", name=step["name"])
        return f"{step['name']} of {self.receipt}"


class ThreadDelivery(Delivery):
    forgotten = None

    def handle(self):
        with self.handling(ordering="head start"):
            self.run_block(self.job.json() or [])
            # A future hides its error until it is read, and no worker can tell whether it has been. So a thread is awaited at the end.
            if self.forgotten is not None:
                self.forgotten.result()
        return self.receipt

    def run_block(self, block):
        for instruction in block:
            self.run_instruction(instruction)

    def run_instruction(self, instruction):
        match instruction["op"]:
            case "all":
                with concurrent.futures.ThreadPoolExecutor() as pool:
                    # At a failure, `map` cancels the branches that have not begun, so deliveries would differ in what they wait for.
                    for future in [pool.submit(self.run_block, branch) for branch in instruction["branches"]]:
                        future.result()
            case "race":
                self.run_race(instruction)
            case "start":
                with concurrent.futures.ThreadPoolExecutor() as pool:
                    started = pool.submit(self.run_block, instruction["started"])
                    self.run_block(instruction["meanwhile"])
                    started.result()
            case "try":
                try:
                    self.run_block(instruction["body"])
                except BaseException:
                    if not instruction["swallows"]:
                        raise
                finally:
                    self.run_block(instruction["cleanup"])
            case "catch":
                self.run_catch(instruction)
            case "step" if instruction.get("isForgotten"):
                pool = concurrent.futures.ThreadPoolExecutor()
                self.forgotten = pool.submit(self.call_leaf, instruction)
                pool.shutdown(wait=False)
            case _:
                with self.calling(instruction["name"]):
                    self.print("result", name=instruction["name"], value=self.call_leaf(instruction))

    def run_catch(self, catch):
        try:
            self.run_block(catch["body"])
            self.print("passed", name=catch["name"])
        except Exception as error:
            self.print_caught(catch["name"], error)
            self.run_block(catch["handler"])
            if catch["rethrows"]:
                raise

    def run_race(self, race):
        # A `with` block would wait for the loser, because a thread cannot be cancelled.
        pool = concurrent.futures.ThreadPoolExecutor()
        futures = [pool.submit(self.run_block, branch) for branch in race["branches"]]
        pool.shutdown(wait=False)
        done, _ = concurrent.futures.wait(futures, return_when=concurrent.futures.FIRST_COMPLETED)
        first = done.pop()
        first.result()
        self.print("winner", name=race["name"], value=futures.index(first))
        self.run_block(race["sequels"][futures.index(first)])

    def call_leaf(self, leaf):
        match leaf["op"]:
            case "step":
                return self.steps_with(leaf).step(leaf["name"], self.run_function, leaf)
            case "sleep":
                return self.job.sleep(leaf["name"], leaf["ms"] / 1000)
            case "wait":
                return self.job.wait_for(leaf["name"], leaf["ms"] / 1000)
            case "next":
                return name_of_message(self.job.next(leaf["name"], leaf["ms"] / 1000))
            case "call" | "callEach":
                return self.call_children(leaf)
            case "report":
                return self.job.report(SLOW_REPORT if leaf["isSlow"] else leaf["name"])
            case "pause":
                return time.sleep(leaf["ms"] / 1000)
        raise ValueError(f"unknown instruction {leaf!r}")

    def call_children(self, call):
        jobs = [self.job_of(child) for child in call["children"]]
        if call["op"] == "callEach":
            return ", ".join(map(describe_end, self.job.call_each(call["name"], self.child_queue, jobs)))
        try:
            return self.job.call(call["name"], self.child_queue, jobs[0].value, id=jobs[0].id)
        except JobError as error:
            return describe_end(error)

    def run_function(self, step):
        self.print("run", name=step["name"], attempt=self.job.attempt)
        self.run_block(step.get("inner", []))
        for seconds in pauses_of(step):
            time.sleep(seconds)
            if step.get("reports"):
                self.job.report(step["name"])
        return self.end_function(step)


class AsyncDelivery(Delivery):
    def __init__(self, job, child_queue):
        super().__init__(job, child_queue)
        # The program chooses its idioms, so that a seed always has the same.
        checksum = zlib.crc32(job.body)
        self.cancels_losers = checksum % 2 == 0
        self.uses_task_groups = checksum % 3 == 0 and sys.version_info >= (3, 11)

    async def handle(self):
        with self.handling():
            await self.run_block(self.job.json() or [])
        return self.receipt

    async def run_block(self, block):
        for instruction in block:
            await self.run_instruction(instruction)

    async def run_instruction(self, instruction):
        match instruction["op"]:
            case "all" if self.uses_task_groups:
                async with asyncio.TaskGroup() as group:
                    for branch in instruction["branches"]:
                        group.create_task(self.run_block(branch))
            case "all":
                await asyncio.gather(*map(self.run_block, instruction["branches"]))
            case "race":
                await self.run_race(instruction)
            case "start":
                started = asyncio.create_task(self.run_block(instruction["started"]))
                await self.run_block(instruction["meanwhile"])
                await started
            case "try":
                try:
                    await self.run_block(instruction["body"])
                except BaseException as error:
                    if not instruction["swallows"] or isinstance(error, asyncio.CancelledError):
                        raise
                finally:
                    await self.run_block(instruction["cleanup"])
            case "catch":
                await self.run_catch(instruction)
            case "step" if instruction.get("isForgotten"):
                self.forgotten_task = asyncio.create_task(self.call_leaf(instruction))
            case _:
                with self.calling(instruction["name"]):
                    self.print("result", name=instruction["name"], value=await self.call_leaf(instruction))

    async def run_catch(self, catch):
        try:
            await self.run_block(catch["body"])
            self.print("passed", name=catch["name"])
        except Exception as error:
            self.print_caught(catch["name"], error)
            await self.run_block(catch["handler"])
            if catch["rethrows"]:
                raise

    async def run_race(self, race):
        tasks = [asyncio.create_task(self.run_block(branch)) for branch in race["branches"]]
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        if self.cancels_losers:
            for task in pending:
                task.cancel()
        # If both are done, the race has two winners.
        for task in done:
            task.result()
            self.print("winner", name=race["name"], value=tasks.index(task))
        await self.run_block(race["sequels"][tasks.index(done.pop())])

    def call_leaf(self, leaf):
        match leaf["op"]:
            case "step" if "endedBy" in leaf:
                return self.abandon_if_hanging(leaf)
            case "step":
                return self.steps_with(leaf).step_async(leaf["name"], self.run_function, leaf)
            case "sleep":
                return self.job.sleep_async(leaf["name"], leaf["ms"] / 1000)
            case "wait":
                return self.job.wait_for_async(leaf["name"], leaf["ms"] / 1000)
            case "next":
                return self.take_message(leaf)
            case "call" | "callEach":
                return self.call_children(leaf)
            case "report":
                return self.job.report_async(SLOW_REPORT if leaf["isSlow"] else leaf["name"])
            case "pause":
                return asyncio.sleep(leaf["ms"] / 1000)
        raise ValueError(f"unknown instruction {leaf!r}")

    async def take_message(self, leaf):
        return name_of_message(await self.job.next_async(leaf["name"], leaf["ms"] / 1000))

    async def call_children(self, call):
        jobs = [self.job_of(child) for child in call["children"]]
        if call["op"] == "callEach":
            return ", ".join(map(describe_end, await self.job.call_each_async(call["name"], self.child_queue, jobs)))
        try:
            return await self.job.call_async(call["name"], self.child_queue, jobs[0].value, id=jobs[0].id)
        except JobError as error:
            return describe_end(error)

    async def abandon_if_hanging(self, step):
        hanging = asyncio.get_running_loop().create_future()

        async def hang_instead_of_failing():
            with contextlib.suppress(ValueError):
                return await self.run_function(step)
            hanging.set_result(None)
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(CLEANUP_SECONDS)

        task = asyncio.create_task(self.job.step_async(step["name"], hang_instead_of_failing))
        await asyncio.wait([task, hanging], return_when=asyncio.FIRST_COMPLETED)
        if task.done() or step["endedBy"] == "timeout":
            return await asyncio.wait_for(task, 0.001)
        task.cancel()
        raise TimeoutError(f"{step['name']} was cancelled")

    async def run_function(self, step):
        self.print("run", name=step["name"], attempt=self.job.attempt)
        await self.run_block(step.get("inner", []))
        for seconds in pauses_of(step):
            await asyncio.sleep(seconds)
            if step.get("reports"):
                await self.job.report_async(step["name"])
        return self.end_function(step)


def is_step_error(error):
    return isinstance(error, picomq_client.StepError)


def describe_failure(error):
    return f"{error.attempts} attempts, {error}"


def name_of_message(program):
    return None if program is None else program[0]["name"]


def describe_end(end):
    return f"{end.reason}: {end.outcome or end}" if isinstance(end, JobError) else end


def pauses_of(step):
    """Yields the pauses that make up the step's duration."""
    deadline = time.monotonic() + step["ms"] / 1000
    while (left := deadline - time.monotonic()) > 0:
        yield min(left, REPORT_INTERVAL_SECONDS) if step.get("reports") else left


class WarningPrinter(logging.Handler):
    def emit(self, record):
        text = record.getMessage()
        if ref := re.search(r"job (\w+-[\d-]+)", text):
            print_event("warning", job=ref[1], text=f"{text} {record.exc_info[1]!r}" if record.exc_info else text)


def expose_receipts():
    """A `Job` does not show its receipt, which the test needs to take a lease away."""
    initialize = Job.__init__

    def initialize_with_receipt(job, *arguments):
        initialize(job, *arguments)
        # The position of the message differs between releases.
        job.receipt = inspect.signature(initialize).bind(job, *arguments).arguments["message"]["receipt"]

    Job.__init__ = initialize_with_receipt


def exit_with_test():
    sys.stdin.read()
    os._exit(0)


def main(mode, url, queue_name):
    expose_receipts()
    logging.getLogger().addHandler(WarningPrinter())
    threading.excepthook = lambda failure: print_event("exit", text=repr(failure.exc_value))
    threading.Thread(target=exit_with_test, daemon=True).start()

    own = threading.local()

    def get_token():
        """Each thread begins with the token that expires, and has another for its next request."""
        own.count = getattr(own, "count", 0) + 1
        return f"{os.getpid()}-{own.count}"

    delivery_class = {"threads": ThreadDelivery, "asyncio": AsyncDelivery}[mode]
    # By default a job sleeps at once if its handler's own thread waits. That breaks law 7 for a thread which has not yet used the job.
    options = {"sleep_after": 0.25} if mode == "threads" else {}
    client = Client(url, token=get_token)
    child_queue = client.queue(f"{queue_name}-children")
    print_event("ready")
    try:
        client.queue(queue_name).work(lambda job: delivery_class(job, child_queue).handle(), concurrency=1000, **options)
    except BaseException:
        traceback.print_exc()
    os._exit(1)


main(*sys.argv[1:])
