"""Follows a stream, works off a queue, and writes to either for each line of stdin. `python.ts` has the events that it prints."""

import json
import os
import sys
import threading
import traceback

from picomq_client import Client, PicoError

url, stream_name, queue_name = sys.argv[1:]
client = Client(url)
stream = client.stream(stream_name)
queue = client.queue(queue_name)


def report(target, event, **fields):
    """One unbuffered write keeps the lines of threads apart."""
    os.write(sys.stdout.fileno(), (json.dumps({"target": target, "event": event, **fields}) + "\n").encode())


def write(target, number):
    send = stream.append if target == "stream" else queue.send
    try:
        send(int(number))
    except PicoError as error:
        report(target, "failed", error=str(error), isOutcomeUnknown=error.outcome_unknown)
    else:
        report(target, "written")


def follow():
    for record in stream.read(follow=True):
        report("stream", "delivered", number=int(record.text), place=str(record.seq))


def work():
    queue.work(lambda job: report("queue", "delivered", number=job.json(), place=job.ref), concurrency=4, handle_signals=False)


def exit_with(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = exit_with
for reader in (follow, work):
    threading.Thread(target=reader, daemon=True).start()
for line in sys.stdin:
    threading.Thread(target=write, args=line.split(), daemon=True).start()
