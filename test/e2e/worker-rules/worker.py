"""Runs a Python worker for each `Assignment` on its input, and prints a `WorkerReport` when that has ended. See `scenario.ts`."""

import asyncio
import contextlib
import json
import logging
import sys
import threading
import time
import uuid
from concurrent import futures

import urllib3
from batches.batch_worker import BatchScenarioWorker

from picomq_client import Client, JobError, JobWarning, NewJob, PicoError, Snooze

output_lock = threading.Lock()


class ScenarioWorker:
    def __init__(self, assignment):
        token = (lambda: uuid.uuid4().hex) if assignment["hasTokenFunction"] else "fixed"
        self.assignment = assignment
        self.options = assignment["options"]
        self.client = Client(assignment["url"], token=token)
        self.queue = self.client.queue(assignment["queue"])
        self.urgent = self.client.queue(f"{self.queue.name}-urgent")
        self.notes = []
        self.reported = []
        self.stop = threading.Event()
        self.result = "done"
        self.deliveries = 0
        self.effects = 0
        self.caught = ""

    def run(self):
        ending = "returns"
        try:
            self.work()
        except (PicoError, ValueError):
            ending = "throws"
        report = {
            "queue": self.queue.name,
            "worker": ending,
            "deliveries": self.deliveries,
            "effects": self.effects,
            "caught": self.caught,
            "notes": ", ".join(self.notes),
            "reported": ", ".join(sorted(self.reported)),
        }
        print_report(report)

    def work(self):
        queues = [self.urgent, self.queue] if self.options.get("hasUrgentQueue") else [self.queue]
        self.client.work(
            dict.fromkeys(self.assignment.get("queues", [queue.name for queue in queues]), self.handle),
            fair=self.options.get("fair", False),
            concurrency=self.options.get("concurrency", 1),
            timeout=to_seconds(self.options.get("timeoutMs")),
            sleep_after=to_seconds(self.options.get("sleepAfterMs")),
            cancel_coroutines=self.options.get("cancelsCoroutines", False),
            around=self.hook if "hook" in self.options else None,
            on_error=self.on_error,
            until_empty="queues" not in self.assignment or self.options.get("untilEmpty", False),
            until_idle=self.options.get("untilIdle", False),
            stop=self.stop,
        )

    def on_error(self, error, job):
        if job is None:
            self.reported.append("outage")
        else:
            self.reported.append("warning" if isinstance(error, JobWarning) else "failure")
        if self.options.get("onErrorThrows"):
            raise error

    @contextlib.contextmanager
    def hook(self, job):
        if self.options["hook"] == "throws before":
            raise RuntimeError("in the hook")
        try:
            yield
        except BaseException:
            self.notes.append("the hook saw an error")
        if self.options["hook"] == "throws after":
            raise RuntimeError("in the hook")

    def handle(self, job):
        self.deliveries += 1
        own_handler = job.json()
        self.perform_all(job, self.assignment["handler"] if own_handler is None else own_handler)
        return self.result

    def perform_all(self, job, actions):
        for action in actions:
            self.perform(job, action)

    def perform(self, job, action):
        match action["do"]:
            case "step":
                job.step(action["name"], self.run_step, job, action)
            case "time out":
                self.time_out(job, action)
            case "await the result":
                self.queue.job(job.ref).result()
            case "concurrent steps":
                asyncio.run(self.gather_steps(job, action["count"]))
            case "sleep":
                job.sleep(action["name"], action["ms"] / 1000)
            case "next":
                timeout = action["ms"] if isinstance(action["ms"], str) else action["ms"] / 1000
                parse = (lambda body: check_message(body, action["rejects"])) if "rejects" in action else None
                message = job.next(action["name"], timeout, parse=parse)
                self.notes.append("timeout" if message is None else f"took {message[0]['text']}")
            case "misuse next":
                asyncio.run(misuse_next(job, action["beside"]))
            case "leave a loser":
                self.leave_loser(job, action)
            case "report":
                job.report(build(action.get("value")))
            case "throw":
                raise ValueError("declined")
            case "snooze once":
                if self.deliveries == 1:
                    raise Snooze(0.1)
            case "pause the key":
                self.client.queue(job.queue).pause_key(job.key, action["ms"] / 1000)
            case "note the paused keys":
                self.notes.append(f"paused: [{' '.join(paused.key for paused in self.queue.keys().paused)}]")
            case "cancel the job":
                self.queue.job(job.ref).cancel()
            case "stop the worker":
                self.stop.set()
            case "set the result":
                self.result = build(action["value"])
            case "await extensions":
                urllib3.request("GET", f"{self.assignment['url']}/extensions", timeout=None)
            case "await the runner":
                urllib3.request("GET", f"{self.assignment['url']}/running/{job.ref}", timeout=None)
            case "pause":
                time.sleep(action["ms"] / 1000)
            case "end with a cancellable call":
                self.result = asyncio.sleep(3600)
            case "await a failure":
                while "failure" not in self.reported:
                    time.sleep(0.01)
            case "note":
                self.notes.append(action["text"])
            case "await a note":
                while not self.notes:
                    time.sleep(0.01)
            case "send":
                (self.urgent if action["to"] == "urgent" else self.queue).send(action["handler"])
            case "call":
                queue = self.urgent if action.get("isUrgent") else self.client.queue(action.get("queue", self.queue.name))
                options = {name: action.get(name) for name in ("key", "id", "priority")}
                self.notes.append(job.call(action["name"], queue, action["handler"], **options))
            case "change":
                self.perform_all(job, [action["before" if self.deliveries == 1 else "after"]])
            case "call each":
                children = action["lists"][0 if self.deliveries == 1 else -1]
                ends = job.call_each(action["name"], self.queue, [NewJob(**child) for child in children])
                self.notes.append(f"[{' '.join(end.reason if isinstance(end, JobError) else end for end in ends)}]")
            case "note the id":
                self.notes.append(job.headers["pico-message-id"].replace(job.headers["pico-parent"], "PARENT"))
            case "note the priority":
                self.notes.append(f"{job.priority} (header {job.headers.get('pico-priority', 'none')})")
            case "note the digests":
                calls = [step for step in self.queue.job(job.ref).steps(calls=True) if step.type == "call"]
                self.notes.extend(" ".join([call.name, *call.value.get("digests", [])]) for call in calls)
            case "catch and rethrow":
                try:
                    self.perform_all(job, action["body"])
                except BaseException as error:
                    self.caught = str(error)
                    raise
            case "swallow":
                with contextlib.suppress(BaseException):
                    self.perform_all(job, action["body"])
            case "retry until stopped":
                while not job.cancelled:
                    try:
                        self.perform_all(job, action["body"])
                        break
                    except BaseException:
                        time.sleep(0.01)
            case unknown:
                raise ValueError(f"unknown action {unknown!r}")

    def run_step(self, job, action):
        self.effects += 1
        self.perform_all(job, action.get("body", []))
        return build(action.get("value"))

    def time_out(self, job, action):
        pool = futures.ThreadPoolExecutor()
        step = pool.submit(job.step, action["name"], self.run_step, job, action)
        pool.shutdown(wait=False)
        while self.effects == 0:
            time.sleep(0.01)
        try:
            step.result(0.01 if self.deliveries == 1 else None)
        except futures.TimeoutError:
            self.perform_all(job, action["fallback"])

    def leave_loser(self, job, action):
        seconds = action["ms"] / 1000
        losers = {
            "sleep": lambda: job.sleep("loser", seconds),
            "wait": lambda: job.wait_for("loser", seconds),
            "call": lambda: job.call("loser", self.queue, [], delay=seconds),
        }
        pool = futures.ThreadPoolExecutor()
        loser = pool.submit(losers[action["loser"]])
        # A thread that began only after the winner's result would start together with the sequel.
        while not loser.done() and all(step.name != "loser" for step in self.queue.job(job.ref).steps(calls=True)):
            time.sleep(0.01)
        branches = [loser, pool.submit(job.sleep, "winner", 0)]
        pool.shutdown(wait=False)
        futures.wait(branches, return_when=futures.FIRST_COMPLETED).done.pop().result()
        self.perform_all(job, action["sequel"])

    async def gather_steps(self, job, count):
        steps = [job.step_async(f"item {index}", self.run_step, job, {}) for index in range(count)]
        await asyncio.gather(*steps, return_exceptions=True)


def check_message(message, rejected_text):
    if message[0]["text"] == rejected_text:
        raise ValueError("invalid message")
    return message


async def misuse_next(job, beside):
    rivals = {
        "step": lambda: job.step_async("rival", lambda: 1),
        "sleep": lambda: job.sleep_async("rival", 3600),
        "timer": lambda: asyncio.sleep(0.01),
    }
    taking = asyncio.create_task(job.next_async("message", 3600))
    if beside == "nothing":
        await asyncio.sleep(0)
    else:
        await asyncio.wait([taking, asyncio.create_task(rivals[beside]())], return_when=asyncio.FIRST_COMPLETED)


def print_report(report):
    with output_lock:
        print(json.dumps(report), flush=True)


def to_seconds(milliseconds):
    return None if milliseconds is None else milliseconds / 1000


def build(value):
    match value:
        case None:
            return 1
        case {"kind": "text", "bytes": size}:
            return "x" * (size - 2)
        case {"kind": "nested", "levels": levels}:
            nested = []
            for _ in range(levels - 1):
                nested = [nested]
            return nested
        case {"kind": "nothings"}:
            return [None, None]
        case {"kind": "cycle"}:
            cycle = []
            cycle.append(cycle)
            return cycle
    raise ValueError(f"unknown value {value!r}")


logging.disable()
workers = {}
for line in sys.stdin.buffer:
    request = json.loads(line)
    if "stop" in request:
        workers[request["stop"]].stop.set()
    else:
        workers[request["queue"]] = BatchScenarioWorker(request, print_report) if "batch" in request else ScenarioWorker(request)
        threading.Thread(target=workers[request["queue"]].run, daemon=True).start()
