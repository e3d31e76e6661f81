"""Works on the jobs of the queue "reports", one at a time, until SIGTERM or Ctrl-C."""

import contextlib
import json
import logging
import signal
import sys
import threading
import time

from pico_queue import PicoError, Queue, Rejected

# An idle worker notices a signal when its receive returns.
RECEIVE_WAIT_MS = 2000
STOP_PATIENCE_SECONDS = 10

log = logging.getLogger("worker")


class PermanentError(Exception):
    """Another attempt would not help, so the job becomes a dead letter at once."""


class LeaseLost(Exception):
    """The job was cancelled, or may be with another worker by now."""


def render_report(body, report_progress):
    """The work itself; put yours here. It may run more than once for a job, if a worker dies."""
    try:
        order = json.loads(body)
        pages = int(order["pages"])
        seconds_per_page = float(order.get("secondsPerPage", 1))
    except (KeyError, TypeError, ValueError) as error:
        raise PermanentError(f'expected a body such as {{"pages": 3}}: {error!r}') from error

    for page in range(1, pages + 1):
        time.sleep(seconds_per_page)
        report_progress({"percent": 100 * page // pages})
    return {"file": f"report-{pages}.pdf"}


class Output:
    """Stores the progress and the result of one attempt, if the job's sender asked for them."""

    def __init__(self, queue, message):
        self.queue = queue
        self.message = message
        self.is_wanted = {"name": "pico-output", "value": "true"} in message.get("headers", [])
        self.seq = 0

    def write(self, **output):
        """Without arguments, reports that the attempt has started. Returns whether the job has a result."""
        if not self.is_wanted:
            return False
        # The number lets the node drop a report that is repeated because its response was lost.
        self.seq += 1
        ref = self.message["ref"]
        try:
            status = self.queue.report(ref, receipt=self.message["receipt"], seq=self.seq, **output)
        except (Rejected, TypeError, ValueError) as error:
            # The token lacks the right, or the value is too large or not JSON. Doing the work again would not change that.
            log.warning("job %s: its output was not stored: %s", ref, error)
            return False
        if status == "stale":
            raise LeaseLost
        return status == "finished"


@contextlib.contextmanager
def keep_lease(queue, message):
    """Extends the lease from a thread, so that a job may take longer than its lease, even without reporting."""
    done = threading.Event()
    extension = {"receipt": message["receipt"], "leaseMs": message["leaseMs"]}

    def extend():
        while not done.wait(message["leaseMs"] / 1000 / 3):
            try:
                if not queue.settle(extend=[extension]):
                    return
            except PicoError as error:
                log.warning("failed to extend the lease of job %s: %s", message["ref"], error)

    threading.Thread(target=extend, daemon=True).start()
    try:
        yield
    finally:
        done.set()


class Worker:
    def __init__(self, queue, handler):
        self.queue = queue
        self.handler = handler
        self.is_stopping = False

    def run(self):
        log.info("waiting for jobs")
        while not self.is_stopping:
            for message in self.queue.receive(RECEIVE_WAIT_MS, lambda: self.is_stopping):
                if self.is_stopping:
                    self.queue.settle(release=[message["receipt"]])
                else:
                    self.work_on(message)
        log.info("stopped")

    def stop(self, signal_number, _frame):
        """Lets the running job finish. A second signal ends the process at once."""
        self.is_stopping = True
        self.queue.patience_seconds = STOP_PATIENCE_SECONDS
        signal.signal(signal_number, signal.SIG_DFL)

    def work_on(self, message):
        ref = message["ref"]
        receipt = message["receipt"]
        log.info("job %s: attempt %d started", ref, message["attempt"])
        with keep_lease(self.queue, message):
            try:
                self.attempt(message)
            except LeaseLost:
                log.warning("job %s: abandoned, because its lease is over", ref)
            except PermanentError as error:
                log.error("job %s: rejected: %s", ref, error)
                self.queue.settle(reject=[{"receipt": receipt, "error": str(error)}])
            except Exception as error:
                log.exception("job %s: attempt failed", ref)
                self.queue.settle(retry=[{"receipt": receipt, "error": repr(error)}])
            else:
                self.queue.settle(ack=[receipt])
                log.info("job %s: done", ref)

    def attempt(self, message):
        output = Output(self.queue, message)
        # An earlier attempt may have stored the result, and died before its acknowledgement.
        has_result = output.write()
        if not has_result:
            result = self.handler(message.get("body"), lambda value: output.write(progress=[value]))
            output.write(result=result)


def main():
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    worker = Worker(Queue.from_environment("reports"), render_report)
    signal.signal(signal.SIGTERM, worker.stop)
    signal.signal(signal.SIGINT, worker.stop)
    try:
        worker.run()
    except PicoError as error:
        sys.exit(f"worker: {error}")


if __name__ == "__main__":
    main()
