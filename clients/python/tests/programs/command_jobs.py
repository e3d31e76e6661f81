"""What the tests give to `picomq-worker`. A job's body names its action, and its handler first prints that with its process's id."""

import asyncio
import os
import re
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from picomq_client import Client
from picomq_client._worker import lease_hold, supervisor_link
from picomq_client._worker.handling import Handling

lease_hold.TERM_SECONDS_MAX = float(os.environ.get("TERM_SECONDS", "60"))
supervisor_link.EXIT_SECONDS_MAX = float(os.environ.get("EXIT_SECONDS", "60"))
hung_refs = set()
if "ONLY_HANGS_TIME_OUT" in os.environ:
    Handling._has_timed_out = lambda handling: handling._lease.ref in hung_refs
if "MAY_BE_SILENT" in os.environ:
    # With a short timeout, the supervisor would take a stall of the machine for a handler that holds the GIL.
    running_worker = supervisor_link.SupervisorLink.running_worker
    supervisor_link.SupervisorLink.running_worker = lambda link, _: running_worker(link, 600)

queue = Client(os.environ["PICO_ENDPOINT"]).queue(os.environ["QUEUE"])


def announce(action, process_id):
    os.write(1, f"{action} {process_id}\n".encode())


def handle(job):
    action = job.json()["do"]
    announce(action, os.getpid())
    if job.json().get("with a program"):
        announce("program", subprocess.Popen(["sleep", "600"]).pid)
    if action == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    elif action == "exit":
        os._exit(0)
    elif action == "hang":
        hung_refs.add(job.ref)
        time.sleep(600)
    elif action == "hang-in-pool":
        ThreadPoolExecutor().submit(time.sleep, 600).result()
    elif action == "hang-in-coroutine":
        return asyncio.to_thread(time.sleep, 600)
    elif action == "hold-gil":
        re.match("(a+)+$", "a" * 34 + "b")
    elif action == "wait":
        while not Path(job.json()["for"]).exists():
            time.sleep(0.02)
    return os.getpid()


def main():
    queue.work(handle, until_empty=True)


async def main_async():
    await queue.work_async(handle, until_empty=True)


def on_a_thread():
    threading.Thread(target=queue.work, args=(handle,)).start()


def with_own_signal_handler():
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    queue.work(handle, stop=stop)


def make_handlers():
    return handlers


handlers = {queue: handle}
by_name = {queue.name: handle}
of_two_clients = {queue: handle, Client(os.environ["PICO_ENDPOINT"]).queue("other"): handle}
