"""The Python side of `run.ts`. Its arguments are the node's URL and the prefix of the streams."""

import sys
import threading
import time

from picomq_client import Client

url, prefix = sys.argv[1:]
client = Client(url)
here = client.stream(f"/{prefix}/append")
elsewhere = client.stream(f"/{prefix}/append-elsewhere")
short = client.stream(f"/{prefix}/read")
queue = client.queue(f"{prefix}-jobs")
handled = threading.Semaphore(0)
worker = threading.Thread(target=lambda: queue.work(lambda job: handled.release(), handle_signals=False), daemon=True)


def run_job():
    if worker.ident is None:
        worker.start()
    queue.send("a job")
    handled.acquire()


CALLS = {
    "append": lambda: here.append("a record"),
    "append-elsewhere": lambda: elsewhere.append("a record"),
    "read": lambda: list(short.read()),
    "job": run_job,
}

for line in sys.stdin:
    name, count = line.split()
    before = time.process_time()
    for _ in range(int(count)):
        CALLS[name]()
    print(time.process_time() - before, flush=True)
