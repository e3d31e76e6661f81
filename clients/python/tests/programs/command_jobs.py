"""What the tests give to `picomq-worker`. A job's body names its action, and its handler first prints that with its process's id."""

import asyncio
import atexit
import contextlib
import os
import re
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from signal_library import announce, install_if_due

from picomq_client import Client
from picomq_client._worker import lease_hold, retry_rules, signals, supervisor_link
from picomq_client._worker.handling import Handling

lease_hold.TERM_SECONDS_MAX = float(os.environ.get("TERM_SECONDS", "60"))
supervisor_link.EXIT_SECONDS_MAX = float(os.environ.get("EXIT_SECONDS", "60"))
signals.EXIT_SECONDS_MAX = supervisor_link.EXIT_SECONDS_MAX
retry_rules.STOP_RETRY_SECONDS = float(os.environ.get("STOP_RETRY_SECONDS", "60"))
hung_refs = set()
if "ONLY_HANGS_TIME_OUT" in os.environ:
    Handling._has_timed_out = lambda handling: handling._lease.ref in hung_refs
if "MAY_BE_SILENT" in os.environ:
    # With a short timeout, the supervisor would take a stall of the machine for a handler that holds the GIL.
    running_worker = supervisor_link.SupervisorLink.running_worker
    supervisor_link.SupervisorLink.running_worker = lambda link, _: running_worker(link, 600)

queue = Client(os.environ["PICO_ENDPOINT"]).queue(os.environ["QUEUE"])
install_if_due("import")
if "ANNOUNCES_EXIT" in os.environ:
    atexit.register(announce, "atexit", os.getpid())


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
        announce("finished", os.getpid())
    elif action == "await-redirect":
        while not os.path.samestat(os.fstat(1), os.stat(os.devnull)):
            time.sleep(0.02)
        print("the terminal has closed")
    elif action == "install":
        install_if_due("job")
    elif action == "leave-orphan":
        return leave_orphan()
    return os.getpid()


def leave_orphan():
    """Returns the exit code of a child that has ended before the orphan did, once the orphan has been reaped."""
    child = subprocess.Popen(["sh", "-c", "exit 7"])
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
    orphan = int(subprocess.check_output(["sh", "-c", "sleep 600 >/dev/null & echo $!"]))
    with contextlib.suppress(ProcessLookupError):
        # A zombie still takes signals.
        while True:
            os.kill(orphan, signal.SIGKILL)
            time.sleep(0.02)
    return child.wait()


def main():
    queue.work(handle, until_empty=True)


async def main_async():
    await queue.work_async(handle, until_empty=True)


async def forever_async():
    await queue.work_async(handle)


def in_a_loop():
    while True:
        queue.work(handle)
        time.sleep(0.05)


async def on_two_workers():
    await asyncio.gather(*(queue.work_async(handle, concurrency=2, until_empty=True) for _ in range(2)))


def on_a_thread():
    threading.Thread(target=queue.work, args=(handle,)).start()


def beside_a_server():
    on_a_thread()
    time.sleep(600)


async def beside_an_async_server():
    await asyncio.gather(queue.work_async(handle), asyncio.sleep(600))


def on_a_thread_until_stop():
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    threading.Thread(target=queue.work, args=(handle,), kwargs={"stop": stop}).start()
    stop.wait()


def with_own_signal_handler():
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    queue.work(handle, stop=stop)


def with_job_that_watches_the_stop():
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    queue.work(lambda job: (announce("wait", os.getpid()), stop.wait()), stop=stop)


def with_unused_stop():
    queue.work(handle, stop=threading.Event())


def until_own_signal_handler():
    received = []
    signal.signal(signal.SIGTERM, lambda number, _: received.append(number))
    while not received:
        queue.work(handle)


def without_handling_signals():
    queue.work(handle, handle_signals=False)


def make_handlers():
    return handlers


handlers = {queue: handle}
by_name = {queue.name: handle}
of_two_clients = {queue: handle, Client(os.environ["PICO_ENDPOINT"]).queue("other"): handle}
