"""The sender of the chaos test. It sends jobs, signals those that wait, and reads the results of those with output.

Usage: chaos_sender.py QUEUE SEED JOBS_PER_SECOND URL...

Each line of stdin is a number of further jobs to send. After the last line, it exits once all of its calls have returned.
"""

import logging
import os
import random
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from chaos_events import record

from picomq_client import Client, NewJob

SEND_THREADS = 8
FOLLOW_UP_THREADS = 16
#: A call with one job is a `send`, and any other a `send_many`.
CALL_SIZES = (1, 1, 1, 4)
SIGNAL_DELAY_SECONDS_MAX = 0.6

Plan = dict[str, Any]


class Sender:
    def __init__(self, queue: str, seed: int, jobs_per_second: float, urls: list[str]) -> None:
        self._queues = [Client(url, retry_for=None).queue(queue) for url in urls]
        self._random = random.Random(seed)
        self._pause_per_job = SEND_THREADS / jobs_per_second
        self._planned_count = 0
        self._sends = ThreadPoolExecutor(SEND_THREADS)
        # A result waits for its job's signals, so the two must not compete for threads.
        self._signals = ThreadPoolExecutor(FOLLOW_UP_THREADS)
        self._results = ThreadPoolExecutor(FOLLOW_UP_THREADS)

    def add_jobs(self, count: int) -> None:
        while count > 0:
            size = min(count, self._random.choice(CALL_SIZES))
            self._sends.submit(exit_on_error, self._send, [self._plan_job() for _ in range(size)])
            count -= size

    def finish(self) -> None:
        for pool in (self._sends, self._signals, self._results):
            pool.shutdown()

    def _plan_job(self) -> Plan:
        self._planned_count += 1
        shares = {"fails": 0.1, "sleeps": 0.25, "waits": 0.2, "output": 0.3}
        return {"job": str(self._planned_count), **{trait: self._random.random() < share for trait, share in shares.items()}}

    def _send(self, plans: list[Plan]) -> None:
        time.sleep(random.uniform(0, 2 * self._pause_per_job * len(plans)))
        queue = random.choice(self._queues)
        # The jobs have no `id`, which would hide it if the client's own retries stored one twice.
        if len(plans) == 1:
            refs = [queue.send(plans[0], output=plans[0]["output"])]
        else:
            refs = queue.send_many([NewJob(plan, output=plan["output"]) for plan in plans])
        for plan, ref in zip(plans, refs, strict=True):
            job = plan["job"]
            record(job, "sent", ref=ref, hasOutput=plan["output"])
            if plan["waits"]:
                # The two approvals compete.
                for name, value in (("review", "seen"), ("approval", "yes"), ("approval", "no")):
                    self._signals.submit(exit_on_error, self._signal, job, ref, name, value)
            if plan["output"]:
                self._results.submit(exit_on_error, self._read_result, job, ref)

    def _signal(self, job: str, ref: str, name: str, value: str) -> None:
        time.sleep(random.uniform(0, SIGNAL_DELAY_SECONDS_MAX))
        if random.choice(self._queues).job(ref).signal(name, value):
            record(job, "accepted", name=name, value=repr(value))

    def _read_result(self, job: str, ref: str) -> None:
        values = random.choice(self._queues).job(ref).result()
        record(job, "result", values={name: repr(value) for name, value in values.items()})


def exit_on_error(task: Callable[..., None], *args: object) -> None:
    """A pool would keep the error to itself, and `sys.exit` would end only this thread."""
    try:
        task(*args)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


def main(queue: str, seed: str, jobs_per_second: str, *urls: str) -> None:
    logging.getLogger("picomq_client").setLevel(logging.ERROR)
    sender = Sender(queue, int(seed), float(jobs_per_second), list(urls))
    for line in sys.stdin:
        sender.add_jobs(int(line))
    sender.finish()


if __name__ == "__main__":
    main(*sys.argv[1:])
