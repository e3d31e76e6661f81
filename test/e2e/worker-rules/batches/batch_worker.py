"""The Python worker for an `Assignment` with `batch`."""

import threading

from picomq_client import Client, JobWarning, PermanentError, PicoError, RetryLater, Snooze


class BatchScenarioWorker:
    def __init__(self, assignment, print_report):
        self.options = assignment["batch"]
        self.print_report = print_report
        self.queue = Client(assignment["url"]).queue(assignment["queue"])
        self.notes = []
        self.reported = []
        self.reused_list = []
        self.stop = threading.Event()
        self.has_reported = threading.Event()
        self.first_job = None
        self.first_batch = None
        self.has_snoozed = False
        self.caught = ""

    def run(self):
        ending = "returns"
        try:
            self.work()
        except PicoError:
            ending = "throws"
        report = {
            "queue": self.queue.name,
            "worker": ending,
            "deliveries": len(self.notes),
            "effects": 0,
            "caught": self.caught,
            "notes": ", ".join(self.notes),
            "reported": ", ".join(sorted(self.reported)),
        }
        self.print_report(report)

    def work(self):
        options = {name: self.options[name] for name in ("size", "concurrency") if name in self.options}
        options |= {name: self.options[f"{name}Ms"] / 1000 for name in ("wait", "timeout") if f"{name}Ms" in self.options}
        self.queue.work_batch(self.handle, until_empty=self.options["untilEmpty"], on_error=self.on_error, stop=self.stop, **options)

    def on_error(self, error, job):
        self.reported.append("warning" if isinstance(error, JobWarning) else "failure")
        self.has_reported.set()

    def handle(self, jobs, batch):
        self.notes.append(" ".join(job.json()["name"] for job in jobs))
        for job in jobs:
            self.perform(job, batch)
        returns_value = any(job.json()["action"] == "return a value" for job in jobs)
        return [ValueError("this is ignored") for _ in jobs] if returns_value else None

    def perform(self, job, batch):
        if self.first_job is None:
            self.first_job = job
            self.first_batch = batch
        name = job.json()["name"]
        match job.json()["action"]:
            case "nothing" | "return a value":
                pass
            case "succeed":
                batch.succeed(job, name)
            case "count the leases":
                batch.succeed(job, self.queue.describe().leased)
            case "succeed with a reused list":
                self.reused_list[:] = [name]
                batch.succeed(job, self.reused_list)
            case "report":
                job.report(name)
            case "throw":
                raise ValueError("declined")
            case "throw permanent":
                raise PermanentError("declined")
            case "fail":
                batch.fail(job, ValueError("declined"))
            case "fail permanently":
                batch.fail(job, PermanentError("declined"))
            case "retry in an hour":
                batch.fail(job, RetryLater("declined", 3600))
            case "snooze once":
                if not self.has_snoozed:
                    self.has_snoozed = True
                    batch.fail(job, Snooze(0.01))
            case "cancel":
                self.queue.job(job.ref).cancel()
            case "await the timeout":
                batch.cancelled.wait()
            case "outlast the timeout":
                self.has_reported.wait()
            case "outlast the timeout and check the job":
                self.has_reported.wait()
                job.cancelled.wait()
            case "step":
                job.step("step", lambda: 1)
            case "fail and succeed":
                batch.fail(job, ValueError("declined"))
                try:
                    batch.succeed(job)
                except ValueError as error:
                    self.caught = str(error)
            case "fail the first job":
                batch.fail(self.first_job, ValueError("declined"))
            case "use the first batch":
                self.first_batch.succeed(self.first_job)
            case unknown:
                raise ValueError(f"unknown action {unknown!r}")
