"""Reads each target that its arguments name, and writes to a target for each line of stdin. `python-client.ts` has its events."""

import json
import os
import sys
import threading
import traceback

from picomq_client import Client, PicoError

KEY_COUNT = 8

settings = json.loads(sys.argv[1])
names = settings["names"]
client = Client(settings["url"], settings.get("token"), ca_file=settings.get("authorityPath"))


def report(target, event, **fields):
    """One unbuffered write keeps the lines of threads apart."""
    os.write(sys.stdout.fileno(), (json.dumps({"target": target, "event": event, **fields}) + "\n").encode())


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Stream:
    def __init__(self, name):
        self.stream = client.stream(name)

    def write(self, number):
        self.stream.append(number)

    def read(self):
        for record in self.stream.read(follow=True):
            report("stream", "delivered", number=int(record.text), place=str(record.seq))


class Group:
    def __init__(self, name):
        self.name = name
        self.topic = client.stream(name)

    def write(self, number):
        self.topic.append(number, key=f"key {number % KEY_COUNT}")

    def read(self):
        with client.group("python-readers").consume(self.name) as consumer:
            for record in consumer:
                report("group", "delivered", number=int(record.text), place=f"{record.segment} {record.seq}")


class Jobs:
    def __init__(self, name):
        self.queue = client.queue(name)

    def write(self, number):
        self.queue.send(number)

    def read(self):
        self.queue.work(lambda job: report("queue", "delivered", number=job.json(), place=job.ref), concurrency=4, handle_signals=False)


class Results:
    """A number counts as delivered once its sender has it back as the job's result."""

    def __init__(self, name):
        self.queue = client.queue(name)

    def write(self, number):
        in_background(self.wait, self.queue.send(number, output=True))

    def wait(self, ref):
        report("results", "delivered", number=self.queue.job(ref).result(), place=ref)

    def read(self):
        self.queue.work(lambda job: job.json(), concurrency=4, handle_signals=False)


def write(target, number):
    try:
        targets[target].write(int(number))
    except PicoError as error:
        report(target, "failed", error=str(error), isOutcomeUnknown=error.outcome_unknown)
    else:
        report(target, "written")


def exit_with(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = exit_with
KINDS = {"stream": Stream, "group": Group, "queue": Jobs, "results": Results}
targets = {target: KINDS[target](name) for target, name in names.items()}
for each in targets.values():
    in_background(each.read)
for line in sys.stdin:
    in_background(write, *line.split())
