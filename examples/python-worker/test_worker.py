"""Runs worker.py against a real node. PICO_COMMAND names the `pico` command, if that is not on the PATH."""

import datetime
import http.server
import os
import random
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import uuid
from pathlib import Path

from pico_queue import Queue
from worker import Worker

HERE = Path(__file__).parent
PICO_COMMAND = shlex.split(os.environ.get("PICO_COMMAND", "pico"))
# Only a broken test waits this long.
WAIT_SECONDS_MAX = 90


def wait_until(what, condition):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {what}")
        time.sleep(0.05)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def free_port():
    """Below the ports of outgoing connections, one of which could otherwise take it during a restart."""
    while True:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", random.randrange(10_000, 18_000)))
            except OSError:
                continue
            return probe.getsockname()[1]


class Node:
    """A node that keeps its port and its data across restarts."""

    def __init__(self, data_directory):
        self.data_directory = data_directory
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def start(self):
        listeners = ["--listen", f"127.0.0.1:{self.port}", "--no-ds", "--no-kafka", "--no-admin"]
        command = [*PICO_COMMAND, "serve", "--data-dir", self.data_directory, "--log-level", "error", *listeners]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True)
        wait_until("the node listens", lambda: is_listening(self.port) or self.process.poll() is not None)
        if self.process.poll() is not None:
            raise RuntimeError(f"the node exited with code {self.process.returncode}")

    def stop(self, signal_number):
        if self.process.poll() is not None:
            return
        # The command of the npm package is a launcher, so the signal goes to its whole process group.
        os.killpg(self.process.pid, signal_number)
        self.process.wait(WAIT_SECONDS_MAX)
        wait_until("the node is gone", lambda: not is_listening(self.port))


class WorkerTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        cls.directory = Path(directory.name)
        cls.node = Node(str(cls.directory / "data"))
        cls.node.start()
        cls.addClassCleanup(cls.node.stop, signal.SIGKILL)
        cls.environment = {**os.environ, "PICO_ENDPOINT": cls.node.url, "PICO_TOKEN": ""}

    def setUp(self):
        self.queue = Queue("reports", self.node.url)
        self.queue.patience_seconds = WAIT_SECONDS_MAX
        self.queue.request("PUT", "?update=true", {"leaseMs": 60_000, "attemptsMax": 2, "backoffMs": 100})
        self.queue.request("POST", "/purge")
        self.log_path = self.directory / f"{self.id()}.log"

    def start_worker(self):
        with self.log_path.open("a") as log:
            worker = subprocess.Popen([sys.executable, HERE / "worker.py"], env=self.environment, stderr=log)
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return worker

    def wait_for_log(self, text):
        wait_until(f"the worker logs {text!r}", lambda: text in self.log_path.read_text())

    def send(self, **order):
        return self.queue.send(order, job_id=str(uuid.uuid4()))

    def job(self, ref):
        return self.queue.request("GET", f"/messages/{ref}")

    def events(self, ref):
        return self.queue.request("GET", f"/messages/{ref}/output?from=0")["events"]

    def wait_for_progress(self, ref):
        wait_until("the job reports progress", lambda: any(event["type"] == "progress" for event in self.events(ref)))

    def wait_for_state(self, ref, state):
        wait_until(f"the job is {state}", lambda: self.job(ref)["state"] == state)
        return self.job(ref)

    def assert_four_pages_rendered_once(self, ref):
        self.assertEqual(self.wait_for_state(ref, "done")["outcome"], "succeeded")
        started = {"type": "started", "attempt": 1}
        progress = [{"type": "progress", "value": {"percent": percent}} for percent in (25, 50, 75, 100)]
        result = {"type": "result", "value": {"file": "report-4.pdf"}}
        self.assertEqual(list(self.queue.follow(ref)), [started, *progress, result])

    def test_the_sender_prints_the_progress_and_the_result(self):
        self.start_worker()
        command = [sys.executable, HERE / "send.py", "1"]
        printed = subprocess.check_output(command, env=self.environment, text=True, timeout=WAIT_SECONDS_MAX)
        self.assertEqual(printed, "progress {'percent': 100}\nresult {'file': 'report-1.pdf'}\n")

    def test_a_job_that_was_sent_without_output_stores_none(self):
        self.start_worker()
        ref = self.queue.request("POST", "/messages", {"body": '{"pages": 1, "secondsPerPage": 0}'})["ref"]
        self.assertEqual(self.wait_for_state(ref, "done")["outcome"], "succeeded")
        self.assertNotIn("result", [event["type"] for event in self.events(ref)])

    def test_a_job_succeeds_once_although_its_output_cannot_be_stored(self):
        for value in (float("nan"), datetime.date.today(), "x" * 5_000_000):

            def handler(_body, report_progress, value=value):
                report_progress(value)
                return value

            ref = self.send()
            [message] = self.queue.receive(10_000, lambda: False)
            with self.assertLogs("worker", "WARNING"):
                Worker(self.queue, handler).work_on(message)
            job = self.job(ref)
            self.assertEqual((job["state"], job.get("outcome"), job["attempts"]), ("done", "succeeded", 1))

    def test_an_error_of_a_gateway_is_retried(self):
        responses = [(404, b"404 page not found"), (200, b"<html>Back soon</html>"), (200, b'{"messages": []}')]

        class Gateway(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                status, body = responses.pop(0)
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(body)

        gateway = http.server.HTTPServer(("127.0.0.1", 0), Gateway)
        self.addCleanup(gateway.server_close)
        threading.Thread(target=gateway.serve_forever, daemon=True).start()
        self.addCleanup(gateway.shutdown)
        with self.assertLogs("queue", "WARNING"):
            page = Queue("reports", f"http://127.0.0.1:{gateway.server_port}").request("GET", "")
        self.assertEqual(page, {"messages": []})

    def test_a_failure_is_retried_and_an_invalid_job_is_not(self):
        self.start_worker()
        failing = self.send(pages=1, secondsPerPage=-1)
        invalid = self.send(title="no pages")
        self.assertEqual(self.wait_for_state(failing, "dead")["attempts"], 2)
        self.assertEqual(self.wait_for_state(invalid, "dead")["attempts"], 1)

    def test_the_lease_is_extended_while_a_job_reports_nothing(self):
        self.queue.request("PATCH", "", {"leaseMs": 9000})
        self.start_worker()
        ref = self.send(pages=1, secondsPerPage=3600)
        first_end = self.wait_for_state(ref, "leased")["dueAt"]
        wait_until("the lease is extended", lambda: self.job(ref).get("dueAt", 0) > first_end + 2000)
        job = self.job(ref)
        self.assertEqual((job["state"], job["attempts"]), ("leased", 1))

    def test_a_cancelled_job_is_abandoned_for_the_next(self):
        self.start_worker()
        endless = self.send(pages=100_000, secondsPerPage=0.1)
        self.wait_for_progress(endless)
        self.queue.request("DELETE", f"/messages/{endless}")
        self.assert_four_pages_rendered_once(self.send(pages=4, secondsPerPage=0))

    def test_sigterm_finishes_the_running_job_and_takes_no_other(self):
        worker = self.start_worker()
        running = self.send(pages=4, secondsPerPage=0.3)
        self.wait_for_progress(running)
        worker.terminate()
        waiting = self.send(pages=4, secondsPerPage=0)
        self.assertEqual(worker.wait(WAIT_SECONDS_MAX), 0)
        self.assert_four_pages_rendered_once(running)
        self.assertEqual((self.job(waiting)["state"], self.job(waiting)["attempts"]), ("ready", 0))

    def test_an_idle_worker_survives_a_restart_of_the_node(self):
        self.start_worker()
        self.wait_for_log("waiting for jobs")
        self.node.stop(signal.SIGTERM)
        self.wait_for_log("retrying")
        self.node.start()
        self.assert_four_pages_rendered_once(self.send(pages=4, secondsPerPage=0))

    def test_an_idle_worker_stops_cleanly_while_the_node_is_down(self):
        self.node.stop(signal.SIGTERM)
        self.addCleanup(self.node.start)
        worker = self.start_worker()
        self.wait_for_log("retrying")
        worker.terminate()
        self.assertEqual(worker.wait(WAIT_SECONDS_MAX), 0)

    def test_a_job_survives_kill_9_of_the_node(self):
        worker = self.start_worker()
        ref = self.send(pages=4, secondsPerPage=0.5)
        self.wait_for_progress(ref)
        self.node.stop(signal.SIGKILL)
        self.wait_for_log("retrying")
        self.node.start()
        self.assert_four_pages_rendered_once(ref)
        self.assertIsNone(worker.poll())


if __name__ == "__main__":
    unittest.main()
