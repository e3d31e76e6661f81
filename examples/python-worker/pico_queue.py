"""The requests of one PicoMQ queue, over plain HTTP."""

import http.client
import json
import logging
import math
import os
import time
import urllib.error
import urllib.parse
import urllib.request

# After a restart, the node waits 3 s before it ends a lease, so a worker must try again sooner than that.
RETRY_SECONDS = 0.5
# Longer than any request of ours waits on the node.
TIMEOUT_SECONDS = 15

log = logging.getLogger("queue")


class PicoError(Exception):
    """The node rejected a request, or could not be reached in time."""


class Rejected(PicoError):
    """Repeating the request would not help."""


def is_final(status, body):
    """A gateway can respond with 404 while the node restarts. The node's own errors are JSON."""
    if status >= 500 or status in (408, 429):
        return False
    return status != 404 or body.startswith('{"error"')


class Queue:
    def __init__(self, name, url, token=None):
        self.url = f"{url.rstrip('/')}/_sys/queues/{urllib.parse.quote(name, safe='')}"
        self.headers = {"Content-Type": "application/json"}
        if token:
            self.headers["Authorization"] = f"Bearer {token}"
        # How long a request is repeated while the node is down.
        self.patience_seconds = math.inf

    @classmethod
    def from_environment(cls, name):
        return cls(name, os.environ.get("PICO_ENDPOINT", "http://127.0.0.1:4437"), os.environ.get("PICO_TOKEN"))

    def send(self, value, job_id):
        """Returns the job's reference. With the id, a repeated request adds no second job."""
        return self.request("POST", "/messages", {"body": json.dumps(value), "id": job_id, "output": True})["ref"]

    def receive(self, wait_ms, is_cancelled):
        """Returns a list of at most one message."""
        page = self.request("POST", "/receive", {"max": 1, "waitMs": wait_ms}, is_cancelled)
        return [] if page is None else page["messages"]

    def settle(self, **receipts):
        """Takes lists such as `ack`, `retry` and `extend`. Returns False if the lease was already over."""
        return not self.request("POST", "/settle", receipts)["stale"]

    def report(self, ref, **output):
        """Returns "running", "finished" if the job has a result, or "stale" if the lease is over."""
        return self.request("POST", f"/messages/{ref}/output", output)["status"]

    def follow(self, ref):
        """Yields the events of a job's output. The last has the type "result", "dead" or "removed"."""
        position = 0
        while True:
            page = self.request("GET", f"/messages/{ref}/output?from={position}&waitMs=10000")
            yield from page["events"]
            position = page["next"]
            if "end" in page:
                if page["events"][-1:] != [page["end"]]:
                    yield page["end"]
                return

    def request(self, method, path, body=None, is_cancelled=lambda: False):
        """Repeats the request until the node serves or rejects it, or returns None once it is cancelled.

        All the requests above are safe to repeat.
        """
        data = None if body is None else json.dumps(body, allow_nan=False).encode()
        request = urllib.request.Request(self.url + path, data, self.headers, method=method)
        started = time.monotonic()
        has_warned = False
        while not is_cancelled():
            try:
                with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                text = error.read().decode(errors="replace")
                problem = f"{error.code} {text}"
                if is_final(error.code, text):
                    raise Rejected(f"{method} {request.full_url}: {problem}") from None
            except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
                problem = str(error)

            if time.monotonic() - started > self.patience_seconds:
                raise PicoError(f"{method} {request.full_url}: {problem}")
            if not has_warned:
                log.warning("%s %s failed, retrying: %s", method, request.full_url, problem)
                has_warned = True
            time.sleep(RETRY_SECONDS)
        return None
